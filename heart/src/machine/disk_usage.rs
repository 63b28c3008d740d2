//! Measures what applications take in the heart's data directory.

use std::path::{Path, PathBuf};

use common::api::disks::{DiskFill, DiskPart};
use common::id::{ApplicationId, InstanceId, VersionId};
use host::SizeCounter;
use serde_json::Value;

use super::directories::{Directories, WorkDirectory};
use crate::records;

/// The usage of a directory's disk by its bytes or by its inodes, whichever is fuller; empty if the system does not say.
pub fn disk_fill(directory: &Path) -> DiskFill {
    let disk = host::disk_space(directory).unwrap_or_default();
    DiskFill { used: disk.used, free: disk.free }
}

/// The bytes of a directory's disk, as `df` shows them; empty if the system does not say.
pub fn byte_fill(directory: &Path) -> DiskFill {
    let disk = host::byte_space(directory).unwrap_or_default();
    DiskFill { used: disk.used, free: disk.free }
}

/// The parts of a heart's data directory that belong to applications, with their bytes. Blocks.
///
/// A file that several parts share counts for the first. Caches come last, because deleting them would not free it.
pub fn disk_parts(data_dir: &Path, counter: &mut SizeCounter) -> Vec<(DiskPart, u64)> {
    let directories = Directories::new(data_dir.to_owned());
    let has_room = host::check_mounted(&directories.all_copies()).is_ok();
    if has_room {
        // Its files share blocks, and take no more of this disk than its image, which counts as an ordinary file.
        counter.skip(&directories.all_copies());
    }

    let mut parts = Vec::new();
    let mut add = |parent: PathBuf, part: &dyn Fn(&str) -> Option<DiskPart>| {
        let paths = entries(&parent).filter_map(|(name, path)| Some((part(&name)?, path)));
        parts.extend(paths.map(|(part, path)| (part, counter.add(&path))));
    };
    let application = |name: &str| name.parse().ok().map(ApplicationId);

    add(directories.all_data(), &|name| application(name).map(DiskPart::Data));
    add(directories.logs(), &|name| application(name).map(DiskPart::OldLogs));
    add(directories.packages(), &|name| package_part(&directories.packages(), name));
    add(directories.trees(), &|name| {
        let (version, _) = name.split_once('-')?;
        Some(DiskPart::Tree(VersionId(version.parse().ok()?)))
    });
    add(directories.retained(), &|name| {
        let record = WorkDirectory::at(directories.retained().join(name)).retention_record();
        let record: Value = records::read(&record).ok()?;
        let application = ApplicationId(record["application"].as_u64()?);
        Some(DiskPart::Retained(application))
    });
    for caches in directories.cache_stores() {
        add(caches, &|name| application(name).map(DiskPart::Cache));
    }
    if !has_room {
        add(directories.all_copies(), &|name| application(name).map(DiskPart::Cache));
    }

    for (name, path) in entries(&directories.instances()) {
        if let Ok(id) = name.parse().map(InstanceId) {
            let directory = WorkDirectory::at(path);
            let temporary = directory.all_temporary().iter().map(|path| counter.add(path)).sum();
            parts.extend([
                (DiskPart::Log(id), counter.add(&directory.log())),
                (DiskPart::Temporary(id), temporary),
                (DiskPart::Written(id), counter.add(&directory.layer())),
                (DiskPart::Files(id), counter.add(&directory.code())),
            ]);
        }
    }

    parts
}

/// Classifies a directory of unpacked files. Pacemakers know the digests of packages, but not the names of parts.
fn package_part(packages: &Path, name: &str) -> Option<DiskPart> {
    let directory = packages.join(name);
    if !directory.join("part").exists() {
        return name.parse().ok().map(DiskPart::Package);
    }

    let application = records::read(&directory.join("application")).ok()?;
    Some(DiskPart::ReleasePart(ApplicationId(application)))
}

/// The names and paths in a directory. One that does not exist yet has none.
pub(crate) fn entries(directory: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    std::fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_on_the_ordinary_disk_counts_as_a_cache() {
        let data = tempfile::tempdir().unwrap();
        let base = data.path().join("copies/7/base");
        std::fs::create_dir_all(&base).unwrap();
        std::fs::write(base.join("table"), vec![1; 1 << 20]).unwrap();

        let parts = disk_parts(data.path(), &mut SizeCounter::default());

        assert!(matches!(parts[..], [(DiskPart::Cache(ApplicationId(7)), bytes)] if bytes >= 1 << 20), "{parts:?}");
    }
}
