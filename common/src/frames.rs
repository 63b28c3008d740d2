//! Frames, which combine several streams into one. Each has a kind and a length.

/// The bytes before the content: the kind, and the length in big-endian order.
const HEADER_BYTES: usize = 5;
/// The longest content. The first frame is the largest, because it has all variables of an application.
const CONTENT_MAX_BYTES: usize = 4 * 1024 * 1024;

/// The content of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameKind {
    /// JSON that says what to do.
    Begin,
    /// Data for standard input.
    Input,
    /// The end of standard input.
    InputEnd,
    /// JSON of a [`TerminalSize`](crate::api::runs::TerminalSize).
    Size,
    /// Data from standard output.
    Output,
    /// Data from standard error.
    Errors,
    /// JSON of a [`RunEnd`](crate::api::runs::RunEnd): the last frame.
    End,
}

const KINDS: [FrameKind; 7] = [
    FrameKind::Begin,
    FrameKind::Input,
    FrameKind::InputEnd,
    FrameKind::Size,
    FrameKind::Output,
    FrameKind::Errors,
    FrameKind::End,
];

/// The received data does not consist of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the received data is not a valid frame")]
pub struct InvalidFrame;

/// Encodes a frame.
pub fn frame(kind: FrameKind, content: &[u8]) -> Vec<u8> {
    let number = KINDS.iter().position(|listed| *listed == kind).and_then(|index| u8::try_from(index).ok());
    let length = u32::try_from(content.len()).unwrap_or(u32::MAX);
    let head = [number.unwrap_or_default()];
    [&head[..], &length.to_be_bytes(), content].concat()
}

/// Decodes frames from a stream that arrives in pieces.
#[derive(Debug, Default)]
pub struct Frames {
    buffer: Vec<u8>,
}

impl Frames {
    /// Adds the next piece of the stream.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next complete frame.
    ///
    /// # Errors
    /// If the data does not consist of frames.
    pub fn next_frame(&mut self) -> Result<Option<(FrameKind, Vec<u8>)>, InvalidFrame> {
        let Some((&[number, a, b, c, d], rest)) = self.buffer.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };

        let kind = KINDS.get(usize::from(number)).copied().ok_or(InvalidFrame)?;
        let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).map_err(|_| InvalidFrame)?;
        if length > CONTENT_MAX_BYTES {
            return Err(InvalidFrame);
        }

        let Some((content, _)) = rest.split_at_checked(length) else {
            return Ok(None);
        };
        let content = content.to_vec();
        self.buffer.drain(..length.saturating_add(HEADER_BYTES));
        Ok(Some((kind, content)))
    }

    /// The received part of the following frames.
    pub fn into_rest(self) -> Vec<u8> {
        self.buffer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_decoded_however_the_stream_is_split() {
        let sent = [
            (FrameKind::Begin, b"{}".to_vec()),
            (FrameKind::InputEnd, Vec::new()),
            (FrameKind::Output, vec![0; 1_000]),
        ];
        let stream = sent.iter().flat_map(|(kind, content)| frame(*kind, content));
        let mut frames = Frames::default();
        let mut decoded = Vec::new();

        for byte in stream {
            frames.push(&[byte]);
            decoded.extend(frames.next_frame().unwrap());
        }

        assert_eq!(decoded, sent);
        assert!(frames.into_rest().is_empty());
    }

    #[test]
    fn invalid_frames_are_refused() {
        for invalid in [&b"GET / HTTP/1.1"[..], &[1, 255, 255, 255, 255]] {
            let mut frames = Frames::default();
            frames.push(invalid);
            assert_eq!(frames.next_frame(), Err(InvalidFrame));
        }
    }
}
