//! Checks the head of an HTTP/1 request before hyper reads it. Pure.
//!
//! hyper is strict, and answers a request that it rejects with a bare status, which is not counted, logged or
//! explained. A head that hyper accepts passes unchanged. Any other head is replaced by a [`SubstituteHead`], which
//! hyper accepts, and the request handler gets the original: the path as the client wrote it, or the reason for the
//! refusal.
//!
//! **Invariant:** the fields that frame a body pass unchanged, and each of them only in the one form that all parsers
//! interpret alike.

use std::mem::MaybeUninit;

use bytes::Bytes;
use http::Uri;
use httparse::{EMPTY_HEADER, Error, Header, Request, Status};

use crate::http::bypass::OriginalHead;
use crate::http::refusal::Refusal;

/// The longest head of a request or response.
pub(crate) const HEAD_MAX_BYTES: usize = 64 * 1024;
/// The most header lines of a head. hyper clears memory for all of them for each head: a limit of 2,000 cost a fifth
/// of the router's processor time.
pub(crate) const LINES_MAX: usize = 256;
/// Nearly every head has fewer lines than this, and they fit on the stack.
const TYPICAL_LINES: usize = 100;
/// The `http` crate stores lengths in 16 bits.
const TARGET_MAX_BYTES: usize = 65_534;
/// How much of a refused request's target is logged.
const TARGET_LOGGED_BYTES: usize = 1_024;
/// Anything longer is not a method.
const METHOD_MAX_BYTES: usize = 64;

/// The result of parsing the start of a stream.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ParseOutcome {
    /// The head is incomplete.
    Partial,
    /// hyper accepts the head, which has this length.
    Plain(usize),
    /// hyper would reject the head.
    Other(SubstituteHead),
}

/// The replacement for a head that hyper would reject.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SubstituteHead {
    /// The length of the original head.
    pub(super) length: usize,
    pub(super) head: Vec<u8>,
    pub(super) original: Option<OriginalHead>,
}

/// Parses a stream that starts with a head.
pub(super) fn parse(bytes: &[u8]) -> ParseOutcome {
    let mut lines = [const { MaybeUninit::uninit() }; TYPICAL_LINES];
    let mut request = Request::new(&mut []);
    match request.parse_with_uninit_headers(bytes, &mut lines) {
        Ok(Status::Complete(length))
            if length <= HEAD_MAX_BYTES
                && request.path.is_some_and(|path| is_plain(path.as_bytes()))
                && check_framing(&request).is_ok() =>
        {
            ParseOutcome::Plain(length)
        }
        Ok(Status::Partial) if bytes.len() < HEAD_MAX_BYTES => ParseOutcome::Partial,
        Ok(_) | Err(_) => parse_slow(bytes),
    }
}

/// True if `bytes` may contain the empty line that ends a head. The bytes before `seen` have already been searched.
pub(crate) fn may_have_ended(bytes: &[u8], seen: usize) -> bool {
    let unsearched = bytes.get(seen.saturating_sub(3)..).unwrap_or_default();
    unsearched.windows(2).any(|pair| pair == b"\n\n") || unsearched.windows(3).any(|triple| triple == b"\n\r\n")
}

/// True if the first line ends after `seen`. An invalid first line is refused immediately, because its client may be
/// waiting.
pub(super) fn has_first_line(bytes: &[u8], seen: usize) -> bool {
    if !bytes.iter().skip(seen).any(|byte| *byte == b'\n') {
        return false;
    }
    !bytes.iter().take(seen).skip_while(|byte| matches!(byte, b'\r' | b'\n')).any(|byte| *byte == b'\n')
}

/// True for a path that the `http` crate keeps unchanged.
fn is_plain(target: &[u8]) -> bool {
    target.starts_with(b"/") && target.len() <= TARGET_MAX_BYTES && target.iter().copied().all(is_plain_byte)
}

fn is_plain_byte(byte: u8) -> bool {
    matches!(byte, b'!' | b'$'..=b';' | b'=' | b'?'..=b'_' | b'a'..=b'~')
}

/// Refuses body framing that two parsers could interpret differently.
fn check_framing(request: &Request<'_, '_>) -> Result<(), Refusal> {
    let mut length: Option<&[u8]> = None;
    let mut is_chunked = false;
    for Header { name, value } in &*request.headers {
        if name.eq_ignore_ascii_case("content-length") {
            let is_number = (1..=18).contains(&value.len()) && value.iter().all(u8::is_ascii_digit);
            if !is_number || length.is_some_and(|earlier| earlier != *value) {
                return Err(Refusal::BadLength);
            }
            length = Some(value);
        } else if name.eq_ignore_ascii_case("transfer-encoding") {
            let is_supported = value.eq_ignore_ascii_case(b"chunked") && request.version == Some(1);
            if !is_supported || is_chunked {
                return Err(Refusal::BadTransferCoding);
            }
            is_chunked = true;
        }
    }
    Ok(())
}

#[cold]
fn parse_slow(bytes: &[u8]) -> ParseOutcome {
    match substitute(bytes) {
        Ok(None) if bytes.len() < HEAD_MAX_BYTES => ParseOutcome::Partial,
        Ok(None) => refuse(bytes, Refusal::HeadTooLarge),
        Ok(Some(replacement)) => ParseOutcome::Other(replacement),
        Err(refusal) => refuse(bytes, refusal),
    }
}

/// Turns a head that hyper would reject into one that it accepts; `None` if the head is incomplete.
fn substitute(bytes: &[u8]) -> Result<Option<SubstituteHead>, Refusal> {
    let mut rest = bytes;
    while let Some(after) = rest.strip_prefix(b"\r\n").or_else(|| rest.strip_prefix(b"\n")) {
        rest = after;
    }

    let Some(end) = rest.iter().position(|byte| *byte == b'\n') else {
        if !is_valid_prefix(rest) {
            return Err(Refusal::BadRequest);
        }
        return if rest.len() < HEAD_MAX_BYTES { Ok(None) } else { Err(Refusal::TargetTooLong) };
    };

    let (line, lines) = rest.split_at(end + 1);
    let line = RequestLine::read(line)?;
    let (target, original) = line.readable_target()?;
    let version: &[u8] = match line.minor_version {
        0 => b" HTTP/1.0\r\n",
        _ => b" HTTP/1.1\r\n",
    };
    let mut head = [line.method, b" ", &target, version].concat();
    let first_line_length = head.len();
    head.extend_from_slice(lines);

    let mut slots = vec![EMPTY_HEADER; LINES_MAX];
    let mut request = Request::new(&mut slots);
    let length = match request.parse(&head) {
        Ok(Status::Partial) => return Ok(None),
        Ok(Status::Complete(length)) if length <= HEAD_MAX_BYTES => length,
        Ok(Status::Complete(_)) | Err(Error::TooManyHeaders) => return Err(Refusal::HeadTooLarge),
        Err(_) => return Err(Refusal::BadHeader),
    };
    check_framing(&request)?;

    head.truncate(length);
    Ok(Some(SubstituteHead {
        length: bytes.len() - lines.len() + length - first_line_length,
        head,
        original: original.map(OriginalHead::Target),
    }))
}

/// True if `bytes` may be the start of a request line.
fn is_valid_prefix(bytes: &[u8]) -> bool {
    let method = bytes.split(|byte| *byte == b' ').next().unwrap_or_default();
    let is_method_only = method.len() == bytes.len();
    let method = method.strip_suffix(b"\r").unwrap_or(method);
    (is_method_only && method.is_empty()) || is_method(method)
}

fn is_method(token: &[u8]) -> bool {
    let is_token = |byte: &u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte);
    (1..=METHOD_MAX_BYTES).contains(&token.len()) && token.iter().all(is_token)
}

/// The first line of a request.
struct RequestLine<'line> {
    method: &'line [u8],
    target: &'line [u8],
    minor_version: u8,
}

impl<'line> RequestLine<'line> {
    /// Parses a line, including its line end.
    fn read(line: &'line [u8]) -> Result<Self, Refusal> {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let mut parts = line.split(|byte| *byte == b' ');
        let method = parts.next().filter(|token| is_method(token));
        let (Some(method), Some(target)) = (method, parts.next()) else {
            return Err(Refusal::BadRequest);
        };
        let version = parts.next().ok_or(Refusal::BadVersion)?;

        let is_visible = |byte: &u8| *byte > b' ' && *byte != 0x7f;
        if parts.next().is_some() || target.is_empty() || !target.iter().all(is_visible) {
            return Err(Refusal::BadTarget);
        }
        Ok(Self { method, target, minor_version: minor_version(version)? })
    }

    /// Returns the target in a form that the `http` crate accepts, and the original path if it differs.
    fn readable_target(&self) -> Result<(Vec<u8>, Option<Bytes>), Refusal> {
        let (authority, path) = self.split_target().ok_or(Refusal::BadTarget)?;
        let encoded = percent_encode(path);
        let is_same = encoded == path;
        let target = [authority, &encoded].concat();
        if target.len() > TARGET_MAX_BYTES {
            return Err(Refusal::TargetTooLong);
        }
        if Uri::try_from(&target[..]).is_err() {
            return Err(Refusal::BadTarget);
        }

        let original = match path {
            _ if is_same => None,
            [b'/', ..] => Some(Bytes::copy_from_slice(path)),
            _ => Some([&b"/"[..], path].concat().into()),
        };
        Ok((target, original))
    }

    /// Splits the target into its scheme and authority, and the rest from its path on. Either part may be empty.
    fn split_target(&self) -> Option<(&'line [u8], &'line [u8])> {
        let target = self.target;
        if target.starts_with(b"/") || target == b"*" {
            return Some((b"", target));
        }
        if self.method == b"CONNECT" {
            return Some((target, b""));
        }

        let scheme_end = target.windows(3).position(|triple| triple == b"://")?;
        let authority_start = scheme_end + 3;
        let length = target[authority_start..]
            .iter()
            .position(|byte| b"/?#".contains(byte))
            .unwrap_or(target.len() - authority_start);
        Some(target.split_at(authority_start + length))
    }
}

/// The minor version of HTTP/1; later ones are treated as 1.1 (RFC 9110, section 2.5).
fn minor_version(token: &[u8]) -> Result<u8, Refusal> {
    let version = token.strip_prefix(b"HTTP/").ok_or(Refusal::BadRequest)?;
    let dot = version.iter().position(|byte| *byte == b'.');
    let (major, minor) = version.split_at(dot.unwrap_or(version.len()));
    let is_number = |digits: &[u8]| !digits.is_empty() && digits.iter().all(u8::is_ascii_digit);
    match (major, minor) {
        (b"1", b".0") => Ok(0),
        (b"1", [b'.', digits @ ..]) if is_number(digits) => Ok(1),
        _ => Err(Refusal::BadVersion),
    }
}

fn percent_encode(path: &[u8]) -> Vec<u8> {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    let digit = |number: u8| DIGITS[usize::from(number & 15)];

    let mut encoded = Vec::with_capacity(path.len());
    for byte in path.iter().copied() {
        if is_plain_byte(byte) {
            encoded.push(byte);
        } else {
            encoded.extend([b'%', digit(byte >> 4), digit(byte)]);
        }
    }
    encoded
}

/// Refuses a request, and keeps as much of it for the log as is readable.
fn refuse(bytes: &[u8], refusal: Refusal) -> ParseOutcome {
    let mut lines = bytes
        .split(|byte| *byte == b'\n')
        .map(|line| line.strip_suffix(b"\r").unwrap_or(line))
        .skip_while(|line| line.is_empty());
    let mut parts = lines.next().unwrap_or_default().split(|byte| *byte == b' ');
    let method = parts.next().filter(|token| is_method(token));
    let target = parts.next().map(|target| percent_encode(target.get(..TARGET_LOGGED_BYTES).unwrap_or(target)));
    let (method, target) = match (method, target) {
        (Some(method), Some(target)) if is_plain(&target) => (method, target),
        (Some(method), Some(_)) => (method, b"/".to_vec()),
        _ => (&b"-"[..], b"/".to_vec()),
    };

    let host = lines
        .take_while(|line| !line.is_empty())
        .filter(|line| line.len() < TARGET_LOGGED_BYTES)
        .find_map(|line| {
            let (name, value) = line.split_at_checked("host:".len())?;
            name.eq_ignore_ascii_case(b"host:").then(|| value.trim_ascii())
        })
        .filter(|host| host.iter().all(u8::is_ascii_graphic));

    let head =
        [method, b" ", &target, b" HTTP/1.1\r\nconnection: close\r\nhost: ", host.unwrap_or_default(), b"\r\n\r\n"]
            .concat();
    ParseOutcome::Other(SubstituteHead { length: bytes.len(), head, original: Some(OriginalHead::Refused(refusal)) })
}

#[cfg(test)]
mod tests;
