//! The `tf` header that Twinfeed adds to every record, with a fixed binary layout. Pure; `producer` writes it, and
//! `tail`, consumers and audits read it (`docs/records.md`).
//!
//! It is one header instead of seven because librdkafka allocates per header, which matters at 60,000 records/s.

use twinfeed_model::ids::{ClusterId, Epoch};
pub use twinfeed_writer::record::OutRecord;
use xxhash_rust::xxh3::xxh3_64;

/// Key of the header that every record of Twinfeed carries. Persisted: never rename.
pub const HEADER_KEY: &str = "tf";
/// First byte of the header. A later version only appends fields, so that older readers still find theirs.
const VERSION: u8 = 2;
/// The version of a header with [`LedgerFields`].
const LEDGER_HEADER_VERSION: u8 = 3;
/// The bit of the flags that marks a partition's first record after a gap.
pub(crate) const AFTER_GAP_FLAG: u8 = 1;
/// The same for a gap of single symbols.
pub(crate) const AFTER_SYMBOL_GAP_FLAG: u8 = 2;
/// The `stream` of a version 1 header, which has no such field.
pub(crate) const NO_STREAM: u64 = 0;
/// Length of a version 2 header in bytes.
pub const STAMP_BYTES: usize = 82;
/// Length of a version 3 header in bytes.
pub(crate) const LEDGER_STAMP_BYTES: usize = 103;
/// A bound on a record's framing: librdkafka's 36 bytes (rd_kafka_msg_max_wire_size), 61 for the batch header, and 10 for
/// the lengths of the header. Raising it would refuse messages that earlier releases wrote.
pub(crate) const FRAMING_BYTES_MAX: usize = 36 + 61 + 10 + HEADER_KEY.len() + LEDGER_STAMP_BYTES;

/// The content of the header, up to version 2.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    pub epoch: u64,
    pub sequence: u64,
    pub fingerprint: u128,
    pub subscription: u64,
    pub index: u64,
    pub received_at_ns: u64,
    /// `cluster_tag` of the cluster that wrote the record.
    pub cluster: u32,
    /// `stream_id` of the stream. Epochs, sequences and occurrences are counted per stream.
    pub stream: u64,
    /// Index among the records produced from one message, from 0; they share a sequence.
    pub sub_index: u32,
    /// The first sequence that this record accounts for: messages from there up to `sequence` were filtered on purpose
    /// and are not a gap. It points backwards because a filtered message need not have a later one in its batch.
    pub accounts_from: u64,
    /// How `fingerprint` was computed: `twinfeed_dedup::MessageIdentity::mode`.
    pub mode: u8,
}

/// The fields that version 3 appends to a [`Stamp`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LedgerFields {
    /// See [`BatchCompleteness`](twinfeed_writer::completeness::BatchCompleteness).
    pub(crate) complete_through_ms: u64,
    /// The highest sequence among the stream's records in the transaction. Filtered messages do not count.
    pub(crate) last_sequence: u64,
    pub(crate) gap_count: u32,
    /// It is 0 unless this is the stream's first record in its partition since a gap was reported.
    pub(crate) gap_flags: u8,
}

impl LedgerFields {
    /// Returns a version 3 header. Persisted: never reorder, never renumber.
    pub(crate) fn encode(&self, stamp: &Stamp) -> [u8; LEDGER_STAMP_BYTES] {
        let mut bytes = [0; LEDGER_STAMP_BYTES];
        bytes[..STAMP_BYTES].copy_from_slice(&stamp.encode());
        bytes[0] = LEDGER_HEADER_VERSION;
        bytes[82..90].copy_from_slice(&self.complete_through_ms.to_be_bytes());
        bytes[90..98].copy_from_slice(&self.last_sequence.to_be_bytes());
        bytes[98..102].copy_from_slice(&self.gap_count.to_be_bytes());
        bytes[102] = self.gap_flags;
        bytes
    }

    /// Decodes the fields of a header, or returns `None` if its version has none.
    pub(crate) fn decode(header: &[u8]) -> Option<Self> {
        let mut rest = header.get(STAMP_BYTES..).filter(|_| header[0] >= LEDGER_HEADER_VERSION)?;
        Some(Self {
            complete_through_ms: u64::from_be_bytes(take(&mut rest)?),
            last_sequence: u64::from_be_bytes(take(&mut rest)?),
            gap_count: u32::from_be_bytes(take(&mut rest)?),
            gap_flags: u8::from_be_bytes(take(&mut rest)?) & (AFTER_GAP_FLAG | AFTER_SYMBOL_GAP_FLAG),
        })
    }
}

/// Returns the "complete through" time of a header, if it has one.
#[doc(hidden)]
pub fn complete_through_ms(header: &[u8]) -> Option<u64> {
    Some(LedgerFields::decode(header)?.complete_through_ms).filter(|at_ms| *at_ms > 0)
}

/// Returns the id of a connector's stream, which distinguishes its records from those of other streams in a topic.
/// `created` is the epoch at which the connector was created, so a connector that is deleted and recreated under the
/// same name is a different stream and inherits nothing.
///
/// 64 bits suffice: they only distinguish streams of one cluster in one topic, and among a million of these the odds of
/// any collision are 3 in 100,000,000. xxh3 can be forged, but anyone who may create connectors can write the topic
/// anyway.
pub fn stream_id(cluster: &ClusterId, connector: &str, created: Epoch) -> u64 {
    // A cluster id has no line break and the number comes last, so the input is unambiguous. Persisted in every record.
    let hash = xxh3_64(format!("{cluster}\n{connector}\n{created}").as_bytes());
    if created == Epoch(0) { hash >> 32 } else { hash }
}

/// Returns whether the stream may have version 1 headers. Its connector then predates cluster versions and has
/// `created` 0.
pub(crate) fn has_version_1_records(stream: u64) -> bool {
    stream >> 32 == 0
}

/// Returns the 32-bit tag that identifies a cluster in its records.
pub fn cluster_tag(cluster: &ClusterId) -> u32 {
    // The low half of xxh3-64; persisted in every record.
    xxh3_64(cluster.0.as_bytes()) as u32
}

impl Stamp {
    pub(crate) fn of(record: &OutRecord, cluster: u32) -> Self {
        Self {
            epoch: record.epoch,
            sequence: record.sequence,
            fingerprint: record.fingerprint,
            subscription: record.subscription,
            index: record.index,
            received_at_ns: record.received_at_ns,
            cluster,
            stream: record.stream,
            sub_index: record.sub_index,
            accounts_from: record.converted.as_ref().map_or(record.sequence, |converted| converted.accounts_from),
            mode: record.mode,
        }
    }

    /// Returns the header's bytes, integers big-endian. Persisted: never reorder, never renumber.
    pub fn encode(&self) -> [u8; STAMP_BYTES] {
        let mut bytes = [0; STAMP_BYTES];
        bytes[0] = VERSION;
        bytes[1..9].copy_from_slice(&self.epoch.to_be_bytes());
        bytes[9..17].copy_from_slice(&self.sequence.to_be_bytes());
        bytes[17..33].copy_from_slice(&self.fingerprint.to_be_bytes());
        bytes[33..41].copy_from_slice(&self.subscription.to_be_bytes());
        bytes[41..49].copy_from_slice(&self.index.to_be_bytes());
        bytes[49..57].copy_from_slice(&self.received_at_ns.to_be_bytes());
        bytes[57..61].copy_from_slice(&self.cluster.to_be_bytes());
        bytes[61..69].copy_from_slice(&self.stream.to_be_bytes());
        bytes[69..73].copy_from_slice(&self.sub_index.to_be_bytes());
        bytes[73..81].copy_from_slice(&self.accounts_from.to_be_bytes());
        bytes[81] = self.mode;
        bytes
    }

    /// Decodes a header of any version, or returns `None` if it is not Twinfeed's. `stream` is 0 in version 1.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (&version, mut rest) = bytes.split_first().filter(|(version, _)| **version > 0)?;
        let epoch = u64::from_be_bytes(take(&mut rest)?);
        let sequence = u64::from_be_bytes(take(&mut rest)?);
        let version_1 = Self {
            epoch,
            sequence,
            fingerprint: u128::from_be_bytes(take(&mut rest)?),
            subscription: u64::from_be_bytes(take(&mut rest)?),
            index: u64::from_be_bytes(take(&mut rest)?),
            received_at_ns: u64::from_be_bytes(take(&mut rest)?),
            cluster: u32::from_be_bytes(take(&mut rest)?),
            stream: NO_STREAM,
            sub_index: 0,
            accounts_from: sequence,
            mode: 0,
        };
        if version == 1 {
            return Some(version_1);
        }
        Some(Self {
            stream: u64::from_be_bytes(take(&mut rest)?),
            sub_index: u32::from_be_bytes(take(&mut rest)?),
            accounts_from: u64::from_be_bytes(take(&mut rest)?),
            mode: u8::from_be_bytes(take(&mut rest)?),
            ..version_1
        })
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (field, after) = rest.split_first_chunk::<N>()?;
    *rest = after;
    Some(*field)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const STAMP: Stamp = Stamp {
        epoch: 0x0102_0304_0506_0708,
        sequence: 0x1112_1314_1516_1718,
        fingerprint: 0x2122_2324_2526_2728_292a_2b2c_2d2e_2f30,
        subscription: 0x3132_3334_3536_3738,
        index: 0x4142_4344_4546_4748,
        received_at_ns: 0x5152_5354_5556_5758,
        cluster: 0x6162_6364,
        stream: 0x7172_7374_7576_7778,
        sub_index: 0x8182_8384,
        accounts_from: 0x9192_9394_9596_9798,
        mode: 0xa1,
    };

    /// Persisted: a change of these bytes makes every record already written unreadable.
    #[test]
    fn golden_bytes() {
        let hex: String = STAMP.encode().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            hex,
            "02\
             0102030405060708\
             1112131415161718\
             2122232425262728292a2b2c2d2e2f30\
             3132333435363738\
             4142434445464748\
             5152535455565758\
             61626364\
             7172737475767778\
             81828384\
             9192939495969798\
             a1"
        );
        assert_eq!(Stamp::decode(&STAMP.encode()), Some(STAMP));
    }

    /// Persisted, like the bytes of version 2.
    #[test]
    fn golden_bytes_of_version_3() {
        let fields = LedgerFields {
            complete_through_ms: 0xb1b2_b3b4_b5b6_b7b8,
            last_sequence: 0xc1c2_c3c4_c5c6_c7c8,
            gap_count: 0xd1d2_d3d4,
            gap_flags: AFTER_GAP_FLAG,
        };
        let header = fields.encode(&STAMP);
        let appended: String = header[STAMP_BYTES..].iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!((header[0], appended.as_str()), (3, "b1b2b3b4b5b6b7b8c1c2c3c4c5c6c7c8d1d2d3d401"));
        assert_eq!((Stamp::decode(&header), LedgerFields::decode(&header)), (Some(STAMP), Some(fields)));
        assert_eq!(LedgerFields::decode(&STAMP.encode()), None);
        assert_eq!(LedgerFields::decode(&header[..LEDGER_STAMP_BYTES - 1]), None);
        assert_eq!(FRAMING_BYTES_MAX, 212, "the largest message that a topic accepts is as with version 2");
    }

    /// Persisted: a change makes a cluster mistake its own records for another cluster's.
    #[test]
    fn golden_cluster_tag() {
        assert_eq!(cluster_tag(&ClusterId("6f1c2b9e-0000-4000-8000-000000000001".to_owned())), 0xc0f8a8e0);
    }

    /// Persisted: a change makes a connector mistake its own records for another connector's.
    #[test]
    fn golden_stream_id() {
        let cluster = ClusterId("6f1c2b9e-0000-4000-8000-000000000001".to_owned());
        assert_eq!(format!("{:016x}", stream_id(&cluster, "trades", Epoch(17))), "2c10469c28199599");
        let has_version_1 = |created| has_version_1_records(stream_id(&cluster, "trades", Epoch(created)));
        assert!(has_version_1(0) && !has_version_1(17));
    }

    #[test]
    fn a_different_name_cluster_or_creation_epoch_gives_a_different_stream() {
        let cluster = |name: &str| ClusterId(name.to_owned());
        let ids = [
            stream_id(&cluster("a"), "trades", Epoch(17)),
            stream_id(&cluster("b"), "trades", Epoch(17)),
            stream_id(&cluster("a"), "books", Epoch(17)),
            stream_id(&cluster("a"), "trades", Epoch(18)),
            stream_id(&cluster("a"), "trades\n1", Epoch(7)),
        ];
        assert_eq!(std::collections::BTreeSet::from(ids).len(), ids.len());
    }

    #[test]
    fn earlier_and_later_versions_stay_readable() {
        let mut bytes = STAMP.encode().to_vec();
        bytes[0] = 1;
        let version_1 = Stamp { stream: NO_STREAM, sub_index: 0, accounts_from: STAMP.sequence, mode: 0, ..STAMP };
        assert_eq!(Stamp::decode(&bytes[..61]), Some(version_1));
        bytes[0] = 3;
        bytes.extend_from_slice(b"a field of version 3");
        assert_eq!(Stamp::decode(&bytes), Some(STAMP));
    }

    #[test]
    fn foreign_headers_are_not_decoded() {
        let bytes = STAMP.encode();
        assert_eq!(Stamp::decode(&[]), None);
        assert_eq!(Stamp::decode(&bytes[..STAMP_BYTES - 1]), None);
        assert_eq!(Stamp::decode(&[0; STAMP_BYTES]), None);
    }

    proptest! {
        #[test]
        fn any_bytes_decode_or_not_but_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            prop_assert!(LedgerFields::decode(&bytes).is_none() || Stamp::decode(&bytes).is_some());
            if let Some(stamp) = Stamp::decode(&bytes) {
                let end = if bytes[0] == 1 { 61 } else { STAMP_BYTES };
                prop_assert_eq!(&stamp.encode()[1..end], &bytes[1..end]);
            }
        }
    }
}
