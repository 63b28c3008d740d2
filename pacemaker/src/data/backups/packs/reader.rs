//! Reads the catalog of a backup of files, and the bytes of its files from their packs.

use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::sync::Arc;

use common::assignment::PackageReference;
use common::file_backups::{CatalogEntry, PackId, PackTrailer, TRAILER_LENGTH_BYTES};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use pacemaker_core::records::backups::packs::StoredPack;
use pacemaker_core::records::backups::{Backup, BackupLocation};
use tokio_util::io::{ReaderStream, SyncIoBridge};

use super::archive::TarWriter;
use super::frames::{OpenPacks, PackCopy, damaged, is_damage, with_fallback};
use crate::context::ClusterContext;
use crate::data::bucket::open_known;
use crate::data::seekable::{ReadSeek, SeekableStream};
use crate::data::{BackupRunner, StoredObject};
use crate::services::Content;
use crate::storage::blobs::Packages;

/// The most bytes that are read or passed on at once.
const CHUNK_BYTES: usize = 256 * 1024;

/// A backup of files whose catalog can be read.
#[derive(Clone, Debug)]
pub(crate) struct PackedBackup {
    storage: PackStorage,
    /// The pack with the catalog.
    own: PackId,
    packs: Vec<StoredPack>,
    /// The packs are opened one by one, so they must stay even if the backup expires meanwhile.
    _in_use: Arc<[Backup]>,
}

/// The pacemakers and the buckets.
#[derive(Clone, Debug)]
struct PackStorage {
    context: ClusterContext,
    packages: Packages,
}

impl PackStorage {
    /// Blocks.
    fn open(
        &self,
        content: &PackageReference,
        place: &BackupLocation,
        copy: PackCopy,
    ) -> io::Result<Box<dyn ReadSeek>> {
        if let BackupLocation::Bucket { number, key } = place {
            return match copy {
                PackCopy::Nearest => open_known(&self.context, *number)?.open_seekable(key),
                PackCopy::OnPeer => Err(io::ErrorKind::NotFound.into()),
            };
        }

        let packages = self.packages.clone();
        let package = content.clone();
        Ok(Box::new(SeekableStream::new(content.size, move |offset| {
            let packages = packages.clone();
            let package = package.clone();
            let download = async move {
                match copy {
                    PackCopy::Nearest => packages.bytes_from(&package, offset).await,
                    PackCopy::OnPeer => Ok(packages.fetches.stream(&package, offset).boxed()),
                }
            };
            download.boxed()
        })))
    }
}

impl PackedBackup {
    /// None for a backup that is a whole archive or a dump.
    pub(crate) fn of(context: &ClusterContext, packages: &Packages, backup: &Backup) -> Option<Self> {
        let storage = PackStorage { context: context.clone(), packages: packages.clone() };
        let own = backup.packs.as_ref()?.id;
        let in_use = packages.in_use.keep(std::slice::from_ref(backup));
        Some(Self { storage, own, packs: backup.all_packs(), _in_use: in_use })
    }

    /// Passes each entry of the catalog to `visit`, together with `summary`.
    pub(crate) async fn summarize<T: Send + 'static>(
        &self,
        mut summary: T,
        mut visit: impl FnMut(&mut T, CatalogEntry) + Send + 'static,
    ) -> io::Result<T> {
        let backup = self.clone();
        host::blocking(move || {
            for entry in backup.catalog().map_err(read_error)? {
                visit(&mut summary, entry?);
            }
            Ok(summary)
        })
        .await
    }

    /// An uncompressed tar archive of the entries for which `is_wanted` is true.
    pub(crate) fn archive(self, is_wanted: impl Fn(&CatalogEntry) -> bool + Send + 'static) -> Content {
        stream_of(move |output| {
            let mut packs = OpenPacks::new(|id, copy| self.open(id, copy));
            let mut archive = TarWriter::new(output);
            for entry in self.catalog()? {
                let entry = entry?;
                if is_wanted(&entry) {
                    archive.append(&entry, |extent, output| packs.copy(extent, output))?;
                }
            }
            archive.finish()
        })
    }

    /// The bytes of a regular file.
    pub(crate) fn file(self, entry: CatalogEntry) -> Content {
        stream_of(move |output| {
            let mut packs = OpenPacks::new(|id, copy| self.open(id, copy));
            let mut end = 0;
            for extent in &entry.extents {
                io::copy(&mut io::repeat(0).take(extent.offset.saturating_sub(end)), output)?;
                packs.copy(extent, output)?;
                end = extent.offset.saturating_add(extent.size);
            }
            io::copy(&mut io::repeat(0).take(entry.size.saturating_sub(end)), output).map(drop)
        })
    }

    fn open(&self, id: PackId, copy: PackCopy) -> io::Result<Box<dyn ReadSeek>> {
        let pack = self.packs.iter().find(|pack| pack.id == id).ok_or_else(damaged)?;
        self.storage.open(&pack.content, &pack.place, copy)
    }

    fn catalog(&self) -> io::Result<impl Iterator<Item = io::Result<CatalogEntry>>> {
        let catalog = with_fallback(|copy| read_catalog(&mut self.open(self.own, copy)?))?;
        let lines = BufReader::new(zstd::Decoder::with_buffer(io::Cursor::new(catalog))?).lines();
        Ok(lines.map(|line| {
            let entry = line.ok().and_then(|line| serde_json::from_str(&line).ok());
            entry.ok_or_else(damaged)
        }))
    }
}

/// The compressed catalog. It is small, and a restore must not keep a download of it waiting for hours. Blocks.
fn read_catalog(pack: &mut (impl Read + Seek)) -> io::Result<Vec<u8>> {
    let trailer = read_trailer(pack)?;
    let mut catalog = Vec::new();
    pack.seek(SeekFrom::Start(trailer.catalog_position))?;
    pack.take(trailer.catalog_length).read_to_end(&mut catalog)?;

    // Damage must show before the first entry is used, while another copy can still take over.
    let is_intact = catalog.len() as u64 == trailer.catalog_length
        && zstd::stream::copy_decode(catalog.as_slice(), io::sink()).is_ok();
    if is_intact { Ok(catalog) } else { Err(damaged()) }
}

/// The trailer of a pack that was just stored.
pub(super) async fn read_stored_trailer(runner: &BackupRunner, stored: &StoredObject) -> io::Result<PackTrailer> {
    let storage = PackStorage { context: runner.context.clone(), packages: runner.packages.clone() };
    let content = stored.content.clone();
    let place = stored.location.clone();
    host::blocking(move || read_trailer(&mut storage.open(&content, &place, PackCopy::Nearest)?)).await
}

/// Blocks.
pub(super) fn read_trailer(pack: &mut (impl Read + Seek)) -> io::Result<PackTrailer> {
    let mut length = [0; TRAILER_LENGTH_BYTES];
    let end = pack.seek(SeekFrom::End(0))?.checked_sub(TRAILER_LENGTH_BYTES as u64).ok_or_else(damaged)?;
    pack.seek(SeekFrom::Start(end))?;
    pack.read_exact(&mut length)?;
    let length = u64::from(u32::from_le_bytes(length));
    if length > CHUNK_BYTES as u64 {
        return Err(damaged());
    }

    let mut json = Vec::new();
    pack.seek(SeekFrom::Start(end.checked_sub(length).ok_or_else(damaged)?))?;
    pack.take(length).read_to_end(&mut json)?;
    serde_json::from_slice(&json).map_err(|_| damaged())
}

/// The bytes that blocking work writes, followed by its error.
fn stream_of(work: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Content {
    let (writer, reader) = tokio::io::duplex(CHUNK_BYTES);
    let task = host::spawn_blocking(move || {
        let mut output = BufWriter::with_capacity(CHUNK_BYTES, SyncIoBridge::new(writer));
        work(&mut output).map_err(read_error)?;
        output.flush()
    });

    let outcome = stream::once(async { task.await.map_err(io::Error::other)? });
    ReaderStream::with_capacity(reader, CHUNK_BYTES).chain(outcome.try_filter_map(async |()| Ok(None))).boxed()
}

/// Replaces the complaints of the libraries about the bytes. A failed download may succeed if it is repeated.
fn read_error(error: io::Error) -> io::Error {
    if is_damage(&error) { damaged() } else { error }
}
