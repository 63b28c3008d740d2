//! Finds the last byte of a chunked body. Pure.
//!
//! hyper decodes the body. If the body is malformed, hyper refuses it and the connection ends, so it does not matter
//! what this parser makes of it.

/// The position in a chunked body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Chunks {
    /// In the digits of a chunk's size.
    Size(u64),
    /// After the size, in the same line.
    Extension(u64),
    /// Before the end of the line with the chunk's size.
    SizeEnd(u64),
    /// In a chunk, with this many bytes left, including its line end.
    Data(u64),
    /// At the start of a line after the last chunk.
    Line,
    /// In a trailer. hyper does not accept a bare line feed as its end.
    Trailer,
    /// Before the end of a trailer's line.
    TrailerEnd,
    /// Before the end of the last, empty line.
    LastEnd,
    /// After the end of the body.
    Ended,
}

impl Chunks {
    pub(super) const START: Self = Self::Size(0);
    /// The line end after a chunk's data.
    const LINE_END_BYTES: u64 = 2;

    /// Returns how many of `bytes` belong to the body.
    pub(super) fn advance(&mut self, bytes: &[u8]) -> usize {
        let mut consumed = 0;
        while *self != Self::Ended {
            if let Self::Data(left) = *self {
                let available = bytes.len() - consumed;
                let skipped = usize::try_from(left).map_or(available, |left| left.min(available));
                consumed += skipped;
                let left = left - u64::try_from(skipped).unwrap_or(left);
                if left > 0 {
                    *self = Self::Data(left);
                    return consumed;
                }
                *self = Self::START;
            }

            let Some(byte) = bytes.get(consumed) else {
                return consumed;
            };
            consumed += 1;
            *self = self.after(*byte);
        }
        consumed
    }

    fn after(self, byte: u8) -> Self {
        match (self, byte) {
            (Self::Size(size) | Self::Extension(size), b'\r') => Self::SizeEnd(size),
            (Self::Size(size), _) => match char::from(byte).to_digit(16) {
                Some(digit) => Self::Size(size.saturating_mul(16).saturating_add(digit.into())),
                None => Self::Extension(size),
            },
            (Self::SizeEnd(0), _) => Self::Line,
            (Self::SizeEnd(size), _) => Self::Data(size.saturating_add(Self::LINE_END_BYTES)),
            (Self::Line, b'\r') => Self::LastEnd,
            (Self::Line, _) => Self::Trailer,
            (Self::Trailer, b'\r') => Self::TrailerEnd,
            (Self::TrailerEnd, _) => Self::Line,
            (Self::LastEnd, _) => Self::Ended,
            (Self::Extension(_) | Self::Trailer | Self::Data(_) | Self::Ended, _) => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(body: &str) {
        let stream = format!("{body}GET / HTTP/1.1\r\n");
        for split in 0..=body.len() {
            let mut chunks = Chunks::START;
            let (first, rest) = stream.as_bytes().split_at(split);
            assert_eq!(chunks.advance(first), first.len(), "{body:?}");
            assert_eq!(chunks.advance(rest), body.len() - split, "{body:?}");
            assert_eq!(chunks, Chunks::Ended, "{body:?}");
        }
    }

    #[test]
    fn end_of_the_body_is_found_however_the_stream_is_split() {
        check("0\r\n\r\n");
        check("5\r\nhello\r\n0\r\n\r\n");
        check("A;name=\"0\"\r\n0\r\n\r\n0\r\n\r\n\r\n0\r\n\r\n");
        check("1 \t\r\nx\r\n00\r\nX-Sum: 1\r\nX-Other: \r\n\r\n");
        check("0\r\nX-Sum: 1\n\r\nX-Other: 2\r\n\r\n");
    }

    #[test]
    fn overflowing_chunk_size_never_ends_the_body() {
        let mut chunks = Chunks::START;
        let body = b"ffffffffffffffffffff\r\n0\r\n\r\nGET / HTTP/1.1\r\n\r\n";
        assert_eq!(chunks.advance(body), body.len());
        assert_ne!(chunks, Chunks::Ended);
    }

    proptest! {
        #[test]
        fn end_of_any_chunked_body_is_found_exactly(
            chunks in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 1..40), 0..6)
        ) {
            let mut body = Vec::new();
            for chunk in &chunks {
                body.extend_from_slice(format!("{:x}\r\n", chunk.len()).as_bytes());
                body.extend_from_slice(chunk);
                body.extend_from_slice(b"\r\n");
            }
            body.extend_from_slice(b"0\r\n\r\n");
            let length = body.len();
            body.extend_from_slice(b"0\r\n\r\n");
            let mut chunks = Chunks::START;
            prop_assert_eq!(chunks.advance(&body), length);
        }
    }
}
