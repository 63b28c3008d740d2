//! Compresses the blocks of a pack, and ends it with its catalog and its trailer.

use std::collections::HashSet;
use std::io::{self, BufWriter, Write};

use common::file_backups::{CatalogEntry, EarlierPack, PackId, PackTrailer};
use zstd::bulk::Compressor;

use super::index::{StoredBlock, StoredBlocks};
use crate::directory::moment::Block;
use crate::directory::moment::stream::new_id;

/// The library's default. It recognizes compressed data, such as pictures, at once, and stores it as it is.
const LEVEL: i32 = 3;
/// The disk space that a file takes is a multiple of this.
const DISK_BLOCK_BYTES: u64 = 4_096;

/// A pack that is being written.
pub(super) struct PackWriter {
    id: PackId,
    /// The bytes that were written so far.
    position: u64,
    compressor: Compressor<'static>,
}

impl PackWriter {
    pub(super) fn new() -> io::Result<Self> {
        let mut compressor = Compressor::new(LEVEL)?;
        // A restore of one file reads only its frames, so the digest of the whole pack cannot protect it.
        compressor.include_checksum(true)?;
        Ok(Self { id: PackId(new_id()), position: 0, compressor })
    }

    /// A receiver of changed blocks, which writes them to `output`, and records their positions in `blocks`.
    pub(super) fn writer<'a>(
        &'a mut self,
        blocks: &'a mut StoredBlocks,
        output: &'a mut dyn Write,
    ) -> impl FnMut(Block, &[u8]) -> io::Result<()> + 'a {
        move |block, bytes| {
            let key = (block.file, block.offset);
            if bytes.iter().all(|byte| *byte == 0) {
                blocks.remove(&key);
                return Ok(());
            }

            let frame = self.compressor.compress(bytes)?;
            output.write_all(&frame)?;

            let length = frame.len() as u64;
            let size = bytes.len() as u64;
            blocks.insert(key, StoredBlock { pack: self.id, position: self.position, length, size });
            self.position += length;
            Ok(())
        }
    }

    /// Writes the catalog and the trailer.
    pub(super) fn finish(
        self,
        entries: impl Iterator<Item = CatalogEntry>,
        earlier: &[EarlierPack],
        output: &mut impl Write,
    ) -> io::Result<()> {
        let mut usage = CatalogUsage::default();
        let catalog = compress_catalog(entries.inspect(|entry| usage.add(entry)))?;
        output.write_all(&catalog)?;

        let catalog_length = catalog.len() as u64;
        let trailer = PackTrailer {
            id: self.id,
            catalog_position: self.position,
            catalog_length,
            earlier: earlier.iter().filter(|pack| usage.packs.contains(&pack.id)).cloned().collect(),
            restored_bytes: usage.restored_bytes,
            stored_bytes: catalog_length + usage.stored_bytes,
        };
        output.write_all(&trailer.to_frame())
    }
}

/// The packs and the space that the files of a catalog use.
#[derive(Default)]
struct CatalogUsage {
    packs: HashSet<PackId>,
    restored_bytes: u64,
    stored_bytes: u64,
}

impl CatalogUsage {
    fn add(&mut self, entry: &CatalogEntry) {
        let is_further_name = entry.hard_link.as_ref().is_some_and(|first| *first != entry.path);
        if is_further_name {
            return;
        }

        for extent in &entry.extents {
            self.packs.insert(extent.pack);
            self.restored_bytes += extent.size.next_multiple_of(DISK_BLOCK_BYTES);
            self.stored_bytes += extent.length;
        }
    }
}

fn compress_catalog(entries: impl Iterator<Item = CatalogEntry>) -> io::Result<Vec<u8>> {
    let mut encoder = zstd::Encoder::new(Vec::new(), LEVEL)?;
    encoder.include_checksum(true)?;

    let mut lines = BufWriter::new(encoder);
    for entry in entries {
        serde_json::to_writer(&mut lines, &entry)?;
        lines.write_all(b"\n")?;
    }
    lines.into_inner().map_err(io::IntoInnerError::into_error)?.finish()
}
