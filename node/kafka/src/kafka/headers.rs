//! The headers of a consumed record. Another producer may give a header a name that is not UTF-8, at which rdkafka's own
//! accessors panic, so all readers use these.

use std::{ffi::CStr, ptr, slice};

use rdkafka::{
    bindings::{rd_kafka_header_get_all, rd_kafka_message_headers},
    message::BorrowedMessage,
    types::RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR,
};

use crate::coverage::{ALL_GAPS_HEADER, GAP_HEADER};

/// A header's name, and its value unless that is null.
type Header<'a> = (&'a [u8], Option<&'a [u8]>);

pub(crate) fn headers<'a>(message: &'a BorrowedMessage<'_>) -> impl Iterator<Item = Header<'a>> {
    (0..).map_while(|position| header(message, position))
}

/// Returns the value of one of Twinfeed's headers, which follow those that transforms add.
#[doc(hidden)]
pub fn last_header<'a>(message: &'a BorrowedMessage<'_>, key: &str) -> Option<&'a [u8]> {
    headers(message).filter(|(name, _)| *name == key.as_bytes()).last()?.1
}

/// Returns the JSON list of all gaps before a record, including those of single symbols.
#[doc(hidden)]
pub fn gap_list<'a>(message: &'a BorrowedMessage<'_>) -> Option<&'a [u8]> {
    last_header(message, ALL_GAPS_HEADER).or_else(|| last_header(message, GAP_HEADER))
}

#[allow(unsafe_code, reason = "rdkafka panics at a header name that is not UTF-8")]
fn header<'a>(message: &'a BorrowedMessage<'_>, position: usize) -> Option<Header<'a>> {
    let (mut all, mut name, mut value, mut bytes) = (ptr::null_mut(), ptr::null(), ptr::null(), 0);
    // SAFETY: the message owns its headers, and nothing changes them while it is borrowed. Where both calls succeed, `name`
    // is a C string, and `value` is null or points to `bytes` bytes.
    unsafe {
        let is_found = rd_kafka_message_headers(message.ptr(), &raw mut all) == RD_KAFKA_RESP_ERR_NO_ERROR
            && rd_kafka_header_get_all(all, position, &raw mut name, &raw mut value, &raw mut bytes)
                == RD_KAFKA_RESP_ERR_NO_ERROR;
        let value = || (!value.is_null()).then(|| slice::from_raw_parts(value.cast(), bytes));
        is_found.then(|| (CStr::from_ptr(name).to_bytes(), value()))
    }
}
