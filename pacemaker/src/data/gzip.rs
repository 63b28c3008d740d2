//! Compresses backups, and finds their unpacked size without unpacking them: the last four bytes of a gzip file have
//! the size modulo 4 GB.

use std::io::{self, Read as _, Write as _};
use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use crate::services::Content;

/// The first bytes of gzip files.
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
/// The compressed size of the part of a dump that names its extensions. They follow one line for each of its objects.
const HEAD_COMPRESSED_BYTES: usize = 1 << 20;
/// The data in one member of a stream that is compressed in parallel: far more than gzip can refer back to.
const MEMBER_BYTES: usize = 1 << 20;
/// The size of the head of a dump as text.
const HEAD_TEXT_BYTES: u64 = 8 << 20;

/// The beginning of a compressed dump, up to its first rows, and the whole stream again. Errors are left for the reader
/// of that stream to report.
pub(super) async fn peek_dump(content: Content) -> (String, Content) {
    let mut content = content.fuse();
    let mut packed = Vec::new();
    let mut chunks = Vec::new();
    while packed.len() < HEAD_COMPRESSED_BYTES
        && chunks.last().is_none_or(io::Result::is_ok)
        && let Some(chunk) = content.next().await
    {
        packed.extend_from_slice(chunk.as_deref().unwrap_or_default());
        chunks.push(chunk);
    }

    let mut text = Vec::new();
    // Decoding fails where the compressed part is cut off, but the text up to there is kept.
    MultiGzDecoder::new(&packed[..]).take(HEAD_TEXT_BYTES).read_to_end(&mut text).unwrap_or_default();
    let head = String::from_utf8_lossy(&text).split("\nCOPY ").next().unwrap_or_default().to_owned();

    (head, stream::iter(chunks).chain(content).boxed())
}

/// Compresses a stream.
pub(crate) fn compress(content: Content) -> Content {
    encode(content, Compression::fast())
}

/// Gives a stream the format and the checksum of gzip, for a reader that is close by.
pub(super) fn wrap_uncompressed(content: Content) -> Content {
    encode(content, Compression::none())
}

/// Compresses a stream on all cores, as a series of gzip members. Its [`Trailer`] says nothing about its size.
pub(super) fn compress_in_parallel(content: Content) -> Content {
    let blocks = stream::try_unfold(content.fuse(), |mut content| async move {
        let mut block = Vec::new();
        while block.len() < MEMBER_BYTES
            && let Some(chunk) = content.try_next().await?
        {
            block.extend_from_slice(&chunk);
        }
        io::Result::Ok((!block.is_empty()).then_some((block, content)))
    });

    let members = blocks.map_ok(|block| {
        host::blocking(move || {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(&block)?;
            encoder.finish().map(Bytes::from)
        })
    });
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    members.try_buffered(cores).boxed()
}

fn encode(content: Content, level: Compression) -> Content {
    let encoder = GzEncoder::new(Vec::new(), level);
    let compressed = stream::try_unfold(Some((content, encoder)), |state| async move {
        let Some((mut content, mut encoder)) = state else {
            return Ok(None);
        };

        while let Some(chunk) = content.next().await {
            encoder.write_all(&chunk?)?;
            if !encoder.get_ref().is_empty() {
                let ready = Bytes::from(std::mem::take(encoder.get_mut()));
                return Ok(Some((ready, Some((content, encoder)))));
            }
        }
        Ok(Some((Bytes::from(encoder.finish()?), None)))
    });
    compressed.boxed()
}

/// Compresses a stream, unless it already is compressed.
pub(super) async fn ensure_compressed(content: Content) -> io::Result<Content> {
    let (is_compressed, content) = peek_is_gzip(content).await?;
    Ok(if is_compressed { content } else { compress(content) })
}

/// Whether a stream begins like gzip, and the whole stream again. Fails if it is empty.
pub(super) async fn peek_is_gzip(mut content: Content) -> io::Result<(bool, Content)> {
    let mut prefix = Vec::new();
    while prefix.len() < GZIP_MAGIC.len()
        && let Some(chunk) = content.try_next().await?
    {
        prefix.extend_from_slice(&chunk);
    }
    if prefix.is_empty() {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the file is empty"));
    }

    let is_gzip = prefix.starts_with(GZIP_MAGIC);
    let content = stream::iter([Ok(prefix.into())]).chain(content).boxed();
    Ok((is_gzip, content))
}

/// The last four bytes of a stream.
pub(super) struct Trailer(Arc<AtomicU32>);

impl Trailer {
    /// Remembers the last bytes of a stream as it passes through.
    pub(crate) fn of(bytes: Content) -> (Content, Self) {
        let trailer = Arc::new(AtomicU32::new(0));
        let shared_trailer = Arc::clone(&trailer);
        let bytes = bytes.inspect_ok(move |chunk| {
            let last = &chunk[chunk.len().saturating_sub(4)..];
            let previous = shared_trailer.load(Ordering::Relaxed);
            let updated = last.iter().fold(previous, |value, byte| value >> 8 | u32::from(*byte) << 24);
            shared_trailer.store(updated, Ordering::Relaxed);
        });
        (bytes.boxed(), Self(trailer))
    }

    /// The smallest size that is possible for this many packed bytes.
    pub(super) fn unpacked_size(&self, compressed: u64) -> u64 {
        let size = u64::from(self.0.load(Ordering::Relaxed));
        // Data that cannot be compressed becomes slightly longer.
        let minimum = compressed.saturating_sub(compressed / 64 + 1_024);
        let missing = minimum.saturating_sub(size).div_ceil(1 << 32);
        size.saturating_add(missing << 32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn length_is_read_from_the_trailer_however_the_stream_is_split() {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&[7; 100_000]).unwrap();
        let compressed = encoder.finish().unwrap();
        for length in [1, 3, compressed.len()] {
            let chunks: Vec<_> = compressed.chunks(length).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
            let (bytes, trailer) = Trailer::of(stream::iter(chunks).boxed());

            bytes.try_collect::<Vec<Bytes>>().await.unwrap();

            assert_eq!(trailer.unpacked_size(compressed.len() as u64), 100_000);
        }
    }

    #[test]
    fn size_above_four_gigabytes_is_estimated_from_the_compressed_size() {
        let trailer = Trailer(Arc::new(AtomicU32::new(5)));

        assert_eq!(trailer.unpacked_size(30), 5);
        assert_eq!(trailer.unpacked_size(9 << 30), (3 << 32) + 5);
    }
}
