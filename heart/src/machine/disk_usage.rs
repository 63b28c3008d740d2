//! Measures what applications take in the heart's data directory.

use std::path::{Path, PathBuf};

use common::api::disks::{DiskFill, DiskPart};
use common::id::{ApplicationId, InstanceId, VersionId};
use host::directory_size;
use serde_json::Value;

use super::directories::{Directories, WorkDirectory};
use crate::records;

/// The usage of a directory's disk; empty if the system does not say.
pub fn disk_fill(directory: &Path) -> DiskFill {
    let used_and_free = host::used_bytes(directory).zip(host::free_bytes(directory));
    used_and_free.map_or_else(DiskFill::default, |(used, free)| DiskFill { used, free })
}

/// The parts of a heart's data directory that belong to applications, with their bytes. Blocks.
pub fn disk_parts(data_dir: &Path) -> Vec<(DiskPart, u64)> {
    let directories = Directories::new(data_dir.to_owned());
    let mut parts = Vec::new();
    let mut add = |parent: PathBuf, part: &dyn Fn(&str) -> Option<DiskPart>| {
        let paths = entries(&parent).filter_map(|(name, path)| Some((part(&name)?, path)));
        parts.extend(paths.map(|(part, path)| (part, directory_size(&path))));
    };
    let application = |name: &str| name.parse().ok().map(ApplicationId);

    add(directories.all_data(), &|name| application(name).map(DiskPart::Data));
    for caches in [directories.caches(), directories.all_layers()] {
        add(caches, &|name| application(name).map(DiskPart::Cache));
    }
    add(directories.logs(), &|name| application(name).map(DiskPart::OldLogs));
    add(directories.packages(), &|name| name.parse().ok().map(DiskPart::Package));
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

    for (name, path) in entries(&directories.instances()) {
        if let Ok(id) = name.parse().map(InstanceId) {
            let directory = WorkDirectory::at(path);
            let size = |path: PathBuf| directory_size(&path);
            let temporary = directory.temporary_size();
            let written = size(directory.layer()) + size(directory.temporary());
            parts.extend([
                (DiskPart::Log(id), size(directory.log())),
                (DiskPart::Temporary(id), temporary),
                (DiskPart::Written(id), written.saturating_sub(temporary)),
                (DiskPart::Files(id), size(directory.code())),
            ]);
        }
    }

    parts
}

/// The names and paths in a directory. One that does not exist yet has none.
pub(crate) fn entries(directory: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    std::fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()))
}
