//! The uncompressed bytes of a package, counted while they are read.

use std::io::{self, Read};

use super::{Limits, UnpackError};
use crate::decompress::Decoder;

/// The uncompressed bytes of a package.
pub(super) struct Stream<Package: Read> {
    decoder: Decoder<Package>,
    uncompressed_bytes: u64,
    limits: Limits,
}

/// Begins to decompress a package.
pub(super) fn open<Package: Read>(package: Package, limits: &Limits) -> Result<Stream<Package>, UnpackError> {
    let decoder = Decoder::open(package).map_err(damaged)?;
    Ok(Stream { decoder, uncompressed_bytes: 0, limits: *limits })
}

fn damaged(source: io::Error) -> UnpackError {
    UnpackError::Damaged { reason: "it could not be read or decompressed", source: Some(source) }
}

impl<Package: Read> Stream<Package> {
    /// Reads some bytes; returns 0 at the end.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> Result<usize, UnpackError> {
        let count = loop {
            match self.decoder.read(buffer) {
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
