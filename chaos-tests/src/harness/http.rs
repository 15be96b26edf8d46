//! A minimal HTTP client: one request per connection, as a script would send it.

pub use crate::deprecated::harness_http::*;
use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

/// Longer than a node waits for an election.
const ANSWER_MAX: Duration = Duration::from_secs(30);

pub struct Request<'a> {
    pub method: &'a str,
    pub path: &'a str,
    pub body: Option<String>,
    /// If empty, the header is omitted.
    pub content_type: &'a str,
    pub accept: &'a str,
    pub headers: &'a [(&'a str, &'a str)],
}

impl<'a> Request<'a> {
    /// Creates a GET request. A body added later is sent as JSON.
    pub fn get(path: &'a str) -> Self {
        Self { method: "GET", path, body: None, content_type: "application/json", accept: "*/*", headers: &[] }
    }
}

#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    pub location: Option<String>,
    /// Null if there is no body; a string if it is not JSON.
    pub body: Value,
}

pub fn send(address: &str, request: &Request<'_>) -> Result<HttpResponse> {
    let Request { method, path, body, content_type, accept, headers } = request;
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(ANSWER_MAX))?;
    let mut head = format!("{method} {path} HTTP/1.1\r\nhost: {address}\r\naccept: {accept}\r\nconnection: close\r\n");
    head.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
    if let Some(body) = body {
        let kind = if content_type.is_empty() { String::new() } else { format!("content-type: {content_type}\r\n") };
        head.push_str(&format!("{kind}content-length: {}\r\n", body.len()));
    }
    stream.write_all(format!("{head}\r\n{}", body.as_deref().unwrap_or_default()).as_bytes())?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let (head, body) = text.split_once("\r\n\r\n").context("no end of the headers")?;
    let status = head.split(' ').nth(1).context("no status")?.parse()?;
    let header = |wanted: &str| {
        let mut headers = head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.to_owned())
    };
    // With `connection: close`, the server does not need chunked encoding.
    ensure!(header("transfer-encoding").is_none(), "unexpected chunked response");
    let location = header("location");
    let body = match body {
        "" => Value::Null,
        body => serde_json::from_str(body).unwrap_or_else(|_| Value::String(body.to_owned())),
    };
    Ok(HttpResponse { status, location, body })
}
