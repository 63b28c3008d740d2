//! Decompresses a package, whichever of the accepted formats it has.

use std::io::{self, BufReader, Cursor, Read};

use flate2::read::MultiGzDecoder;

pub(crate) const ZSTD_MAGIC: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
pub(crate) const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];

/// 128 MiB, the default limit of the zstd tool. It bounds the decoder's memory.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;

/// The size of the input buffer, whatever the caller's reader returns.
const INPUT_BUFFER_BYTES: usize = 64 << 10;

/// The bytes of a package, including the first bytes, which were read to detect its format.
type Input<Package> = BufReader<io::Chain<Cursor<Vec<u8>>, Package>>;

/// The uncompressed bytes of a package.
pub(crate) enum Decoder<Package: Read> {
    Zstd(Box<zstd::Decoder<'static, Input<Package>>>),
    Gzip(Box<MultiGzDecoder<Input<Package>>>),
    Plain(Box<Input<Package>>),
}

impl<Package: Read> Decoder<Package> {
    /// Detects the format of `package` by its first bytes.
    pub(crate) fn open(mut package: Package) -> io::Result<Self> {
        let mut magic = Vec::new();
        (&mut package).take(ZSTD_MAGIC.len() as u64).read_to_end(&mut magic)?;
        let is_zstd = magic.starts_with(ZSTD_MAGIC);
        let is_gzip = magic.starts_with(GZIP_MAGIC);

        let input = BufReader::with_capacity(INPUT_BUFFER_BYTES, Cursor::new(magic).chain(package));
        if is_zstd {
            let mut decoder = zstd::Decoder::with_buffer(input)?;
            decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
            Ok(Self::Zstd(Box::new(decoder)))
        } else if is_gzip {
            Ok(Self::Gzip(Box::new(MultiGzDecoder::new(input))))
        } else {
            Ok(Self::Plain(Box::new(input)))
        }
    }
}

impl<Package: Read> Read for Decoder<Package> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Zstd(decoder) => decoder.read(buffer),
            Self::Gzip(decoder) => decoder.read(buffer),
            Self::Plain(input) => input.read(buffer),
        }
    }
}
