//! A byte stream that fails when the peer keeps sending without completing a message. Tungstenite loops inside one read
//! until it has a whole message, so endless empty fragments or a flood of pings would keep a core busy. The guard
//! counts the bytes since the last complete message, which `scan` finds, and fails the read above a limit.

use std::{
    fmt, io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use twinfeed_model::frame::FrameKind;

use super::{read_ahead::ReadAhead, scan::FrameScanner};

/// Allowance for frame headers and control frames beside the message itself, in bytes.
const OVERHEAD_BYTES: u64 = 64 * 1024;

/// Minimum charge per frame, since even a tiny frame costs work. Limits a message to a few hundred thousand fragments.
const FRAME_BYTES_MIN: u64 = 64;

/// The payload of the `io::Error` with which the guard fails a read.
#[derive(Debug)]
pub(super) struct Flooded {
    bytes: u64,
    frames: u64,
}

impl fmt::Display for Flooded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bytes, frames } = self;
        write!(f, "the server sent {bytes} bytes in {frames} frames without completing a message")
    }
}

impl std::error::Error for Flooded {}

/// A stream that limits the bytes read between complete messages.
#[derive(Debug)]
pub(super) struct FloodGuard<S> {
    stream: ReadAhead<S>,
    scan: FrameScanner,
    bytes: u64,
    bytes_max: u64,
}

impl<S> FloodGuard<S> {
    /// Allows twice `message_bytes_max`: a message may arrive in fragments whose headers are as large as their content.
    pub(super) fn new(stream: ReadAhead<S>, message_bytes_max: usize, allows_deflate: bool) -> Self {
        let bytes_max = 2 * message_bytes_max as u64 + OVERHEAD_BYTES;
        Self { stream, scan: FrameScanner::new(allows_deflate), bytes: 0, bytes_max }
    }

    pub(super) fn transport(&self) -> &S {
        self.stream.get_ref()
    }

    /// Resets the counters at the end of a watch period.
    pub(super) fn reset(&mut self) {
        self.bytes = 0;
        self.scan.reset_frames();
    }

    /// Returns the error if the bytes or frames since the last complete message exceed the allowance.
    fn flooded(&self) -> Option<Flooded> {
        let bytes = self.bytes;
        let frames = self.scan.frames();
        (bytes.max(frames * FRAME_BYTES_MIN) > self.bytes_max).then_some(Flooded { bytes, frames })
    }

    /// Returns the code and reason of the server's close frame, verbatim.
    pub(super) fn closed(&self) -> Option<(u16, String)> {
        self.scan.closed()
    }

    pub(super) fn is_between_messages(&self) -> bool {
        self.scan.is_between_messages()
    }

    /// See [`FrameScanner::take_deflated`].
    pub(super) fn take_deflated(&mut self) -> Option<FrameKind> {
        self.scan.take_deflated()
    }

    fn count(&mut self, read: &mut [u8]) {
        self.bytes = match self.scan.read(read) {
            Some(after) => after as u64,
            None => self.bytes + read.len() as u64,
        };
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FloodGuard<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Some(flooded) = self.flooded() {
            return Poll::Ready(Err(io::Error::other(flooded)));
        }
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.count(&mut buf.filled_mut()[before..]);
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FloodGuard<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(self.stream.get_mut()).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.stream.get_mut()).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.stream.get_mut()).poll_shutdown(cx)
    }
}
