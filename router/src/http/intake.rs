//! Passes a client's bytes to hyper, one head at a time. Pure.
//!
//! ```text
//!  socket ──> held ──> look at a whole head ──> hyper ──> request handler
//!                            ^                                 │ what follows the head
//!                            └────────── Bypass <──────────────┘
//! ```
//! hyper reads ahead, so a head can only be replaced if its start is known. Therefore, hyper gets no byte of the next
//! head before the end of the preceding body, whose length hyper itself has reported: nothing here decides what is a
//! head and what is a body. Where that is impossible, because a client keeps sending before its upgrade is answered,
//! everything after that point passes unchanged, and hyper's strict rules apply.

mod chunks;
mod head;

use std::io;

use tokio::io::ReadBuf;

use crate::http::bypass::{BodyFraming, Bypass, OriginalHead};
use chunks::Chunks;
use head::{ParseOutcome, SubstituteHead};

pub(crate) use head::{HEAD_MAX_BYTES, LINES_MAX, may_have_ended};

/// The first bytes of every HTTP/2 client.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Bytes read at a time, where hyper does not set the size.
pub(crate) const BUFFER_BYTES: usize = 4 * 1024;

/// True if a client whose first bytes are these speaks HTTP/2; `None` if more are needed.
pub(crate) fn is_http2_preface(bytes: &[u8]) -> Option<bool> {
    if bytes.starts_with(HTTP2_PREFACE) {
        return Some(true);
    }
    let may_become_preface = HTTP2_PREFACE.starts_with(bytes);
    if may_become_preface { None } else { Some(false) }
}

/// The position of a connection in its client's stream.
#[derive(Debug, PartialEq, Eq)]
enum StreamPosition {
    /// In a head, or before its first byte.
    Head,
    /// After a complete head that was passed to hyper.
    AfterHead,
    /// In a body with this many bytes left.
    Length(u64),
    /// In a chunked body.
    Chunked(Chunks),
    /// Unknown, or not HTTP/1.
    Unknown,
    /// After a refused request: nothing more is read.
    Finished,
}

/// The bytes of one client that have not been passed to hyper yet.
#[derive(Debug)]
pub(crate) struct Intake {
    position: StreamPosition,
    buffered: Vec<u8>,
    /// How many bytes of `buffered` may go to hyper.
    released_bytes: usize,
    /// How many bytes of `buffered` have been searched for the end of the head.
    searched_bytes: usize,
}

impl Intake {
    /// Starts with `buffered`, bytes of the first head that have already been read.
    pub(crate) fn http_1(buffered: Vec<u8>) -> Self {
        Self { position: StreamPosition::Head, buffered, released_bytes: 0, searched_bytes: 0 }
    }

    /// Starts with `buffered`, bytes that have already been read.
    pub(crate) fn http_2(buffered: Vec<u8>) -> Self {
        Self { position: StreamPosition::Unknown, ..Self::http_1(buffered) }
    }

    /// True if the next bytes must be [buffered](Self::buffer) instead of going straight to hyper.
    pub(crate) fn is_buffering(&self) -> bool {
        !self.buffered.is_empty()
    }

    /// True if hyper has received all bytes so far, and a head comes next.
    pub(crate) fn is_between_requests(&mut self, bypass: &Bypass) -> bool {
        self.buffered.is_empty() && self.resolve_framing(bypass).is_ok() && self.position == StreamPosition::Head
    }

    /// True if nothing more should be read.
    pub(crate) fn is_finished(&self) -> bool {
        self.position == StreamPosition::Finished
    }

    /// Stores bytes that were read.
    pub(crate) fn buffer(&mut self, read: &[u8]) {
        self.buffered.extend_from_slice(read);
    }

    /// Copies the buffered bytes that hyper may have into its buffer; false if there are none.
    ///
    /// # Errors
    /// If hyper asks for more after a complete head: it parsed the head differently,
    /// and the connection must end.
    pub(crate) fn drain_into(&mut self, buffer: &mut ReadBuf<'_>, bypass: &Bypass) -> io::Result<bool> {
        if self.released_bytes == 0 && self.buffered.len() > self.searched_bytes {
            let buffered = std::mem::take(&mut self.buffered);
            let admitted = self.admit(&buffered, bypass);
            self.buffered = buffered;
            match admitted? {
                AdmittedBytes::First(0) => self.searched_bytes = self.buffered.len(),
                AdmittedBytes::First(length) => self.release(length),
                AdmittedBytes::Substitute(substitute) => self.replace(substitute),
            }
        }

        let length = self.released_bytes.min(buffer.remaining());
        buffer.put_slice(&self.buffered[..length]);
        self.released_bytes -= length;
        self.buffered.drain(..length);

        if self.buffered.is_empty() {
            // Most connections are idle most of the time, and should not use memory then.
            self.buffered = Vec::new();
        }
        Ok(length > 0)
    }

    /// Returns how many bytes of `read` hyper may have immediately; the rest is buffered. The buffer must be empty.
    ///
    /// # Errors
    /// Like [`drain_into`](Self::drain_into).
    pub(crate) fn pass(&mut self, read: &[u8], bypass: &Bypass) -> io::Result<usize> {
        match self.admit(read, bypass)? {
            AdmittedBytes::First(length) => {
                self.buffered.extend_from_slice(&read[length..]);
                self.searched_bytes = if length == 0 { self.buffered.len() } else { 0 };
                Ok(length)
            }
            AdmittedBytes::Substitute(substitute) => {
                self.buffered.extend_from_slice(read);
                self.replace(substitute);
                Ok(0)
            }
        }
    }

    /// True until a request's body has arrived completely.
    pub(crate) fn is_in_body(&mut self, bypass: &Bypass) -> bool {
        self.resolve_framing(bypass).is_ok()
            && matches!(self.position, StreamPosition::Length(_) | StreamPosition::Chunked(_))
    }

    /// True if the client may still be sending data that will not be used.
    pub(crate) fn has_unread_input(&mut self, bypass: &Bypass) -> bool {
        self.is_finished() || self.is_in_body(bypass)
    }

    fn release(&mut self, length: usize) {
        self.released_bytes = length;
        self.searched_bytes = 0;
    }

    fn replace(&mut self, substitute: SubstituteHead) {
        self.release(substitute.head.len());
        self.buffered.splice(..substitute.length, substitute.head);
    }

    /// Decides which of the next bytes go to hyper.
    fn admit(&mut self, bytes: &[u8], bypass: &Bypass) -> io::Result<AdmittedBytes> {
        self.resolve_framing(bypass)?;
        let length = match &mut self.position {
            StreamPosition::Head => return Ok(self.admit_head(bytes, bypass)),
            StreamPosition::Length(left) => {
                let length = usize::try_from(*left).map_or(bytes.len(), |left| left.min(bytes.len()));
                *left -= u64::try_from(length).unwrap_or(*left);
                if *left == 0 {
                    self.position = StreamPosition::Head;
                }
                length
            }
            StreamPosition::Chunked(chunks) => {
                let length = chunks.advance(bytes);
                if *chunks == Chunks::Ended {
                    self.position = StreamPosition::Head;
                }
                length
            }
            StreamPosition::Unknown => bytes.len(),
            StreamPosition::AfterHead | StreamPosition::Finished => 0,
        };
        Ok(AdmittedBytes::First(length))
    }

    fn admit_head(&mut self, bytes: &[u8], bypass: &Bypass) -> AdmittedBytes {
        if bypass.may_be_tunnel() {
            self.position = StreamPosition::Unknown;
            return AdmittedBytes::First(bytes.len());
        }

        let is_worth_parsing = self.searched_bytes == 0
            || bytes.len() >= HEAD_MAX_BYTES
            || head::has_first_line(bytes, self.searched_bytes)
            || may_have_ended(bytes, self.searched_bytes);
        if !is_worth_parsing {
            return AdmittedBytes::First(0);
        }

        match head::parse(bytes) {
            ParseOutcome::Partial => AdmittedBytes::First(0),
            ParseOutcome::Plain(length) => {
                self.position = StreamPosition::AfterHead;
                AdmittedBytes::First(length)
            }
            ParseOutcome::Other(mut substitute) => {
                let original = substitute.original.take();
                self.position = match original {
                    Some(OriginalHead::Refused(_)) => StreamPosition::Finished,
                    Some(OriginalHead::Target(_)) | None => StreamPosition::AfterHead,
                };
                bypass.set_original(original);
                AdmittedBytes::Substitute(substitute)
            }
        }
    }

    /// Finds out what follows the head that was passed to hyper.
    fn resolve_framing(&mut self, bypass: &Bypass) -> io::Result<()> {
        if self.position != StreamPosition::AfterHead {
            return Ok(());
        }

        self.position = match bypass.take_framing() {
            Some(BodyFraming::Length(0)) => StreamPosition::Head,
            Some(BodyFraming::Length(length)) => StreamPosition::Length(length),
            Some(BodyFraming::Chunks) => StreamPosition::Chunked(Chunks::START),
            None => return Err(io::Error::from(io::ErrorKind::InvalidData)),
        };
        Ok(())
    }
}

/// What hyper may read next.
#[derive(Debug)]
enum AdmittedBytes {
    /// This many bytes from the start; 0 if more must arrive first.
    First(usize),
    /// A replacement for the head at the start.
    Substitute(SubstituteHead),
}

#[cfg(test)]
mod tests;
