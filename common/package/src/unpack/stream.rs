//! The uncompressed bytes of a package, counted while they are read.

use std::io::{self, BufReader, Chain, Cursor, Read};

use flate2::read::MultiGzDecoder;

use super::{Limits, UnpackError};

const ZSTD_MAGIC: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];

/// 128 MiB, the default limit of the zstd tool. It bounds the decoder's memory.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;

/// The size of the input buffer, whatever the caller's reader returns.
const INPUT_BUFFER_BYTES: usize = 64 << 10;

/// The bytes of a package, including the first bytes, which were read to detect its format.
type Input<Package> = Chain<Cursor<Vec<u8>>, Package>;

/// The uncompressed bytes of a package.
pub(super) struct Stream<Package: Read> {
    decoder: Decoder<Package>,
    uncompressed_bytes: u64,
    limits: Limits,
}

enum Decoder<Package: Read> {
    Zstd(Box<zstd::Decoder<'static, BufReader<Input<Package>>>>),
    Gzip(Box<MultiGzDecoder<BufReader<Input<Package>>>>),
    Plain(Box<BufReader<Input<Package>>>),
}

/// Detects the format of `package` by its first bytes.
pub(super) fn open<Package: Read>(mut package: Package, limits: &Limits) -> Result<Stream<Package>, UnpackError> {
    let mut magic = Vec::new();
    (&mut package).take(ZSTD_MAGIC.len() as u64).read_to_end(&mut magic).map_err(damaged)?;
    let is_zstd = magic.starts_with(ZSTD_MAGIC);
    let is_gzip = magic.starts_with(GZIP_MAGIC);

    let input = BufReader::with_capacity(INPUT_BUFFER_BYTES, Cursor::new(magic).chain(package));
    let decoder = if is_zstd {
        let mut decoder = zstd::Decoder::with_buffer(input).map_err(damaged)?;
        decoder.window_log_max(ZSTD_WINDOW_LOG_MAX).map_err(damaged)?;
        Decoder::Zstd(Box::new(decoder))
    } else if is_gzip {
        Decoder::Gzip(Box::new(MultiGzDecoder::new(input)))
    } else {
        Decoder::Plain(Box::new(input))
    };

    Ok(Stream { decoder, uncompressed_bytes: 0, limits: *limits })
}

fn damaged(source: io::Error) -> UnpackError {
    UnpackError::Damaged { reason: "it could not be read or decompressed", source: Some(source) }
}

impl<Package: Read> Stream<Package> {
    /// Reads some bytes; returns 0 at the end.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> Result<usize, UnpackError> {
        let count = loop {
            let result = match &mut self.decoder {
                Decoder::Zstd(decoder) => decoder.read(buffer),
                Decoder::Gzip(decoder) => decoder.read(buffer),
                Decoder::Plain(input) => input.read(buffer),
            };
            match result {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => break result.map_err(damaged)?,
            }
        };

        self.uncompressed_bytes += count as u64;
        self.check(0)?;
        Ok(count)
    }

    /// Checks early whether `more` bytes would exceed a limit.
    pub(super) fn check(&self, more: u64) -> Result<(), UnpackError> {
        if self.uncompressed_bytes.saturating_add(more) > self.limits.total_bytes {
            return Err(UnpackError::LimitExceeded { what: "uncompressed bytes", limit: self.limits.total_bytes });
        }
        Ok(())
    }

    /// Fills `buffer`.
    pub(super) fn read_exact(&mut self, buffer: &mut [u8]) -> Result<(), UnpackError> {
        let mut filled = 0;
        while filled < buffer.len() {
            let count = self.read(&mut buffer[filled..])?;
            if count == 0 {
                return Err(UnpackError::Damaged {
                    reason: "it ends in the middle of an entry or without its end mark",
                    source: None,
                });
            }
            filled += count;
        }
        Ok(())
    }
}
