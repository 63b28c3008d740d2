//! Lets the previews of one application copy each other's extracted parts, which are mostly its installed packages.
//!
//! Each preview has its own user, so it cannot link to another's files. With reflinks, a copy takes almost no space.
//! No instance can write to a part, so the copy is as good as a download.

use std::sync::Arc;
use std::{fs, io};

use common::assignment::Subject;
use common::digest::Digest;
use common::id::ApplicationId;
use host::remove_if_present;

use super::{Fetch, Lease, PackageMetadata, Packages};

/// The content of a part's directory, and the original whose previews may have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PreviewPart {
    original: ApplicationId,
    archive: Digest,
}

impl Packages {
    /// Remembers the parts of a release, if it belongs to a preview.
    pub(super) fn note_preview_parts(&self, subject: &Subject, fetches: &[Fetch]) {
        let Some(original) = subject.preview_of else { return };
        // The files of a source have the times of each application's own deployments.
        if !subject.part_times.is_empty() {
            return;
        }

        let parts = fetches
            .iter()
            .map(|fetch| (fetch.name.clone(), PreviewPart { original, archive: fetch.package.digest.clone() }));
        self.preview_parts.lock().extend(parts);
    }

    /// Returns false if the part must be downloaded.
    pub(super) async fn copy_from_other_preview(self: &Arc<Self>, fetch: &Fetch) -> bool {
        let Some(source) = self.part_of_other_preview(fetch) else { return false };

        let packages = Arc::clone(self);
        let fetch = fetch.clone();
        let copied = host::blocking(move || packages.copy_part(&source, &fetch)).await;
        copied.unwrap_or_else(|error| {
            tracing::warn!(%error, "could not copy a part from another preview: downloading it");
            false
        })
    }

    fn part_of_other_preview(self: &Arc<Self>, fetch: &Fetch) -> Option<Lease> {
        let parts = self.preview_parts.lock();
        let wanted = parts.get(&fetch.name)?;
        let names: Vec<Digest> =
            parts.iter().filter(|(_, part)| *part == wanted).map(|(name, _)| name.clone()).collect();
        drop(parts);

        names.iter().map(|name| self.lease(name)).find(|lease| lease.tree().is_dir())
    }

    /// Returns false if the copy may not fit, because only a download makes room. Blocks.
    fn copy_part(&self, source: &Lease, fetch: &Fetch) -> io::Result<bool> {
        let Some(extraction) = &fetch.extraction else { return Ok(false) };
        let directory = self.directories.partial_packages();
        let metadata = PackageMetadata::read(&self.directories.package(&source.digest))?;
        if self.disk_space(&directory).and_then(|space| space.check(metadata.bytes)).is_err() {
            return Ok(false);
        }

        let partial = directory.join(format!("{}.tree", fetch.name));
        remove_if_present(&partial)?;
        fs::create_dir_all(&partial)?;
        let stored = extraction.copy(&source.tree(), &partial).and_then(|()| {
            PackageMetadata { boot_id: self.boot_id.clone(), is_synced: false, ..metadata }.write(&partial)?;
            fs::rename(&partial, self.directories.package(&fetch.name))
        });

        remove_if_present(&partial)?;
        stored.map(|()| true)
    }
}
