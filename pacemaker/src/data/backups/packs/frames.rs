//! Decodes the frames of packs. If this pacemaker's copy of a pack is damaged, it continues with that of a peer.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom, Write};

use common::file_backups::{Extent, PackId};
use zstd::zstd_safe::{DCtx, ResetDirective};

use crate::data::seekable::ReadSeek;

/// The most bytes that one frame may decode to, which is 16 times the size of a block.
const BLOCK_MAX_BYTES: u64 = 1 << 20;

/// One of the copies of a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PackCopy {
    /// In its bucket, on this disk, or else on a peer.
    Nearest,
    /// On another pacemaker. A pack in a bucket has no such copy.
    OnPeer,
}

/// Reads from the nearest copy of a pack, and from a peer if that copy is damaged.
pub(super) fn with_fallback<T>(mut read: impl FnMut(PackCopy) -> io::Result<T>) -> io::Result<T> {
    let damage = match read(PackCopy::Nearest) {
        Err(error) if is_damage(&error) => error,
        outcome => return outcome,
    };

    read(PackCopy::OnPeer).map_err(|error| {
        // The reader of the output may have ended meanwhile.
        if error.kind() == io::ErrorKind::BrokenPipe {
            return error;
        }
        tracing::debug!(%error, "could not read a damaged pack from a peer");
        damage
    })
}

/// The packs from which files have been read.
pub(super) struct OpenPacks<F> {
    open_pack: F,
    open: BTreeMap<(PackId, PackCopy), Box<dyn ReadSeek>>,
    /// Creating this for each small file would take longer than reading the file.
    decoder: DCtx<'static>,
    /// The content of one frame, which is only passed on once its checksum is verified.
    block: Vec<u8>,
}

impl<F: Fn(PackId, PackCopy) -> io::Result<Box<dyn ReadSeek>>> OpenPacks<F> {
    pub(super) fn new(open_pack: F) -> Self {
        Self { open_pack, open: BTreeMap::new(), decoder: DCtx::create(), block: Vec::new() }
    }

    /// Writes exactly the bytes of an extent, or fails.
    pub(super) fn copy(&mut self, extent: &Extent, output: &mut dyn Write) -> io::Result<()> {
        let mut written = 0;
        with_fallback(|copy| self.copy_rest(extent, copy, &mut written, output))
    }

    /// Writes the blocks of an extent that follow the `written` bytes, and adds their sizes to that count.
    fn copy_rest(
        &mut self,
        extent: &Extent,
        copy: PackCopy,
        written: &mut u64,
        output: &mut dyn Write,
    ) -> io::Result<()> {
        let pack = match self.open.entry((extent.pack, copy)) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(vacant) => vacant.insert((self.open_pack)(extent.pack, copy)?),
        };
        pack.seek(SeekFrom::Start(extent.position))?;

        let mut frames = BufReader::new(Frames { bytes: pack.take(extent.length), has_failed: false });
        let mut size = 0;
        while !frames.fill_buf()?.is_empty() {
            self.decoder.reset(ResetDirective::SessionOnly).map_err(|_| io::Error::other("could not reset zstd"))?;
            self.block.clear();
            let frame = zstd::Decoder::with_context(&mut frames, &mut self.decoder).single_frame();
            let length = match frame.take(BLOCK_MAX_BYTES).read_to_end(&mut self.block) {
                Ok(length) => length as u64,
                Err(error) if frames.get_ref().has_failed => return Err(error),
                Err(_) => return Err(damaged()),
            };

            size += length;
            if size > extent.size || length == BLOCK_MAX_BYTES {
                return Err(damaged());
            }
            if size > *written {
                output.write_all(&self.block)?;
                *written = size;
            }
        }
        if size == extent.size { Ok(()) } else { Err(damaged()) }
    }
}

/// The frames of an extent. The errors of zstd look like those of a download, so a failed download is recorded here.
struct Frames<R> {
    bytes: R,
    has_failed: bool,
}

impl<R: Read> Read for Frames<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.bytes.read(buffer);
        self.has_failed = count.is_err();
        count
    }
}

/// True for a complaint about the bytes, as opposed to a failed download.
pub(super) fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

pub(super) fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the backup cannot be read: one of its packs was changed or damaged")
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use zstd::bulk::Compressor;

    use super::*;

    /// Reads a file of three blocks. One byte of its second frame is wrong in the copies that are `damaged`.
    fn read_with_damage(damaged: &[PackCopy]) -> (io::Result<()>, String) {
        let mut compressor = Compressor::new(0).unwrap();
        compressor.include_checksum(true).unwrap();
        let pack = ["first ", "middle", " last"].map(|block| compressor.compress(block.as_bytes()).unwrap()).concat();
        let middle = pack.windows(6).position(|bytes| bytes == b"middle").unwrap();
        let extent = Extent { offset: 0, size: 17, pack: PackId(1), position: 0, length: pack.len() as u64 };

        let mut packs = OpenPacks::new(|_, copy| {
            let mut bytes = pack.clone();
            bytes[middle] ^= u8::from(damaged.contains(&copy));
            Ok(Box::new(Cursor::new(bytes)) as Box<dyn ReadSeek>)
        });
        let mut output = Vec::new();
        let outcome = packs.copy(&extent, &mut output);
        (outcome, String::from_utf8(output).unwrap())
    }

    #[test]
    fn file_in_a_damaged_pack_is_completed_from_a_peer() {
        let (outcome, content) = read_with_damage(&[PackCopy::Nearest]);

        outcome.unwrap();
        assert_eq!(content, "first middle last");
    }

    #[test]
    fn damage_in_every_copy_is_reported_before_a_wrong_byte_is_written() {
        let (outcome, content) = read_with_damage(&[PackCopy::Nearest, PackCopy::OnPeer]);

        assert_eq!(outcome.unwrap_err().to_string(), damaged().to_string());
        assert_eq!(content, "first ");
    }
}
