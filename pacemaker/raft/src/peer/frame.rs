//! Frames: how requests and answers are encoded on the wire.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The version of the layout. A frame of any other version ends the connection.
const LAYOUT_VERSION: u8 = 1;
/// Length, version, number.
const HEADER_BYTES: usize = 4 + 1 + 8;
/// The largest frame. A node's report may have 32 MiB, a batch of entries less.
pub(super) const FRAME_MAX_BYTES: usize = 48 * 1024 * 1024;
/// How many bytes to read from the connection at once.
const READ_BYTES: usize = 64 * 1024;

/// How many bytes to combine into one write.
const WRITE_BYTES: usize = 256 * 1024;

/// Combines the first frame and the frames that wait behind it into one write. A single frame is not copied.
pub fn coalesce(first: Bytes, mut next: impl FnMut() -> Option<Bytes>) -> Bytes {
    let Some(second) = next() else {
        return first;
    };

    let mut combined = BytesMut::with_capacity(first.len() + second.len());
    combined.extend_from_slice(&first);
    combined.extend_from_slice(&second);
    while combined.len() < WRITE_BYTES
        && let Some(frame) = next()
    {
        combined.extend_from_slice(&frame);
    }
    combined.freeze()
}

/// Appends a frame to `buffer`.
pub(super) fn put<T: Serialize>(number: u64, body: &T, buffer: &mut BytesMut) -> io::Result<()> {
    let start = buffer.len();
    buffer.put_u32(0);
    buffer.put_u8(LAYOUT_VERSION);
    buffer.put_u64(number);
    crate::encoding::write_named(body, &mut buffer.writer())?;

    let length = buffer.len() - start - 4;
    if length > FRAME_MAX_BYTES {
        buffer.truncate(start);
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("a frame of {length} bytes is too large: the limit is {FRAME_MAX_BYTES}"),
        ));
    }

    let length = u32::try_from(length).map_err(io::Error::other)?;
    buffer[start..start + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

/// Reads the next frame: its number and the bytes of its body, or `None` at the end.
pub async fn next(reader: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut) -> io::Result<Option<(u64, Bytes)>> {
    loop {
        if let Some(frame) = take(buffer)? {
            return Ok(Some(frame));
        }
        buffer.reserve(READ_BYTES);
        if reader.read_buf(buffer).await? == 0 {
            return if buffer.is_empty() { Ok(None) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
        }
    }
}

/// Removes the next frame from the buffer, if all of the frame has arrived.
fn take(buffer: &mut BytesMut) -> io::Result<Option<(u64, Bytes)>> {
    let Some(length) = buffer.first_chunk::<4>() else {
        return Ok(None);
    };

    let length = usize::try_from(u32::from_be_bytes(*length)).map_err(io::Error::other)?;
    if !(HEADER_BYTES - 4..=FRAME_MAX_BYTES).contains(&length) {
        return Err(invalid_data(format!("{length} bytes is not a valid length for a frame")));
    }
    if let Some(version) = buffer.get(4)
        && *version != LAYOUT_VERSION
    {
        return Err(invalid_data(format!("a frame has version {version} instead of {LAYOUT_VERSION}")));
    }

    if buffer.len() < 4 + length {
        buffer.reserve(4 + length - buffer.len());
        return Ok(None);
    }
    let mut frame = buffer.split_to(4 + length).freeze();
    frame.advance(5);
    let number = frame.get_u64();
    Ok(Some((number, frame)))
}

/// Decodes the body of a frame.
pub fn body<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    rmp_serde::from_slice(bytes).map_err(|error| invalid_data(error.to_string()))
}

fn invalid_data(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_survive_any_split_and_garbage_is_rejected() {
        let mut wire = BytesMut::new();
        put(7, &"seven", &mut wire).unwrap();
        put(8, &"eight", &mut wire).unwrap();
        let wire = wire.freeze();

        for cut in 0..wire.len() {
            let mut reader = tokio::io::AsyncReadExt::chain(&wire[..cut], &wire[cut..]);
            let mut buffer = BytesMut::new();
            for (number, text) in [(7, "seven"), (8, "eight")] {
                let (read_number, bytes) = next(&mut reader, &mut buffer).await.unwrap().unwrap();
                assert_eq!((read_number, &*body::<String>(&bytes).unwrap()), (number, text));
            }
            assert!(next(&mut reader, &mut buffer).await.unwrap().is_none());
        }

        let mut truncated = &wire[..wire.len() - 1];
        let mut buffer = BytesMut::new();
        assert!(next(&mut truncated, &mut buffer).await.is_ok());
        assert!(next(&mut truncated, &mut buffer).await.is_err());

        for garbage in [&[0xff; 32][..], &[0, 0, 0, 9, 2, 0][..], &[0, 0, 0, 1, 1][..]] {
            let mut reader = garbage;
            let result = next(&mut reader, &mut BytesMut::new()).await;
            assert!(result.is_err(), "{garbage:?}");
        }
    }
}
