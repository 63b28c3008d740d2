//! Compresses backups, and finds their unpacked size without unpacking them: the last four bytes of a gzip file have the
//! size modulo 4 GB.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use crate::services::Content;

/// The first bytes of gzip files.
const MAGIC: &[u8] = &[0x1f, 0x8b];

/// Compresses a stream.
pub(super) fn packed(content: Content) -> Content {
    let packer = GzEncoder::new(Vec::new(), Compression::fast());
    let packed = stream::try_unfold(Some((content, packer)), |state| async move {
        let Some((mut content, mut packer)) = state else {
            return Ok(None);
        };
        while let Some(piece) = content.next().await {
            packer.write_all(&piece?)?;
            if !packer.get_ref().is_empty() {
                let ready = Bytes::from(std::mem::take(packer.get_mut()));
                return Ok(Some((ready, Some((content, packer)))));
            }
        }
        Ok(Some((Bytes::from(packer.finish()?), None)))
    });
    packed.boxed()
}

/// Compresses a stream, unless it already is compressed.
pub(super) async fn packed_once(mut content: Content) -> io::Result<Content> {
    let mut beginning = Vec::new();
    while beginning.len() < MAGIC.len()
        && let Some(piece) = content.try_next().await?
    {
        beginning.extend_from_slice(&piece);
    }
    if beginning.is_empty() {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "the file is empty",
        ));
    }
    let is_packed = beginning.starts_with(MAGIC);
    let content = stream::iter([Ok(beginning.into())]).chain(content).boxed();
    Ok(if is_packed { content } else { packed(content) })
}

/// The last four bytes of a stream.
pub(super) struct Trailer(Arc<AtomicU32>);

impl Trailer {
    /// Remembers the last bytes of a stream as it passes through.
    pub(super) fn of(bytes: Content) -> (Content, Self) {
        let trailer = Arc::new(AtomicU32::new(0));
        let seen = Arc::clone(&trailer);
        let bytes = bytes.inspect_ok(move |piece| {
            let last = &piece[piece.len().saturating_sub(4)..];
            let known = seen.load(Ordering::Relaxed);
            let known = last
                .iter()
                .fold(known, |known, byte| known >> 8 | u32::from(*byte) << 24);
            seen.store(known, Ordering::Relaxed);
        });
        (bytes.boxed(), Self(trailer))
    }

    /// The smallest size that is possible for this many packed bytes.
    pub(super) fn unpacked_size(&self, packed: u64) -> u64 {
        let size = u64::from(self.0.load(Ordering::Relaxed));
        // Data that cannot be compressed becomes slightly longer.
        let least = packed.saturating_sub(packed / 64 + 1_024);
        let missing = least.saturating_sub(size).div_ceil(1 << 32);
        size.saturating_add(missing << 32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn length_is_read_from_the_end_in_whatever_pieces_it_comes() {
        let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
        packer.write_all(&[7; 100_000]).unwrap();
        let packed = packer.finish().unwrap();
        for length in [1, 3, packed.len()] {
            let pieces: Vec<_> = packed
                .chunks(length)
                .map(|piece| Ok(Bytes::copy_from_slice(piece)))
                .collect();
            let (bytes, trailer) = Trailer::of(stream::iter(pieces).boxed());

            bytes.try_collect::<Vec<Bytes>>().await.unwrap();

            assert_eq!(trailer.unpacked_size(packed.len() as u64), 100_000);
        }
    }

    #[test]
    fn packed_bytes_show_how_many_times_four_gigabytes_are_missing() {
        let trailer = Trailer(Arc::new(AtomicU32::new(5)));

        assert_eq!(trailer.unpacked_size(30), 5);
        assert_eq!(trailer.unpacked_size(9 << 30), (3 << 32) + 5);
    }
}
