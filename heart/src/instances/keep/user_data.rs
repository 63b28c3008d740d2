//! Finds the settings, uploads and records among the files that an instance has written, and the paths that keep them.
//!
//! ```text
//! written file ─► kind_of: settings, data, an add-on, or nothing of value ─► target_of: a path, and if it is safe
//! ```
//! A path is safe to keep if it hides no file of the release. A file needs evidence to count at all: its name, the
//! project's `.gitignore`, or that the instance wrote it after it had started. The next instance makes the files of a
//! start again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::path::{Path, PathBuf};

use common::application::keep::KeptPath;
use common::application::written::WrittenData;
use package::GitIgnoreFiles;

use super::advice::{Ancestor, has_only_data, is_meant_for_data, kept_path, ships_code};
use super::contents::{is_placeholder_page, is_record_in_php, read_start, uses_own_path};
use super::databases::{has_room_for, knows_release};
use super::first_start::FirstStart;
use super::generated::{is_disposable, is_generated};
use super::names::{self, is_code, is_one_of, strip_sidecar_suffix};
use super::record::KeepRecord;
use super::written::{ENTRIES_MAX, is_new, is_written, list_entries, start_of};
use crate::machine::directories::WorkDirectory;

/// The most paths in each list of the result: a quarter of the paths that can be kept.
const LISTED_MAX: usize = 16;

/// The most files of one directory that are kept one by one. More files are a collection, which will grow.
const SINGLE_FILES_MAX: usize = 4;

/// Extensions of the files that applications render from their data.
const RENDERED_EXTENSIONS: [&str; 6] = ["br", "css", "gz", "htm", "html", "xml"];

/// Extensions of the scripts that users upload. Applications rarely generate such files.
const SCRIPT_EXTENSIONS: [&str; 4] = ["lua", "py", "rb", "sh"];

/// The data that an instance has written outside its kept paths. `data_paths` keep its databases and keys. Blocks.
pub(crate) fn written_data(directory: &WorkDirectory, data_paths: &[KeptPath]) -> WrittenData {
    if !knows_release(directory) {
        return WrittenData::default();
    }

    let entries = list_entries(directory, ENTRIES_MAX, |path| !is_disposable(directory, path));
    let mut search = DataSearch::new(directory, data_paths, &entries);
    let first_start = FirstStart::read(directory);
    let start = start_of(directory);
    for (path, metadata) in &entries {
        // A reader of a database also writes to its shared memory.
        if !metadata.is_file() || path.to_string_lossy().ends_with("-shm") {
            continue;
        }
        if is_placeholder_page(&directory.written(), path) {
            continue;
        }

        // Startup commands may have run again since a late file was written.
        let is_late = first_start.as_ref().is_some_and(|first_start| first_start.is_late(directory, path, metadata));
        if is_late || is_written(directory, path, metadata, start) {
            let path = strip_sidecar_suffix(path);
            search.add(WrittenFile { is_new: is_new(directory, &path), is_empty: metadata.len() == 0, is_late, path });
        }
    }

    let has_room = has_room_for(directory, &entries);
    let too_large = if has_room { Vec::new() } else { super::databases::too_large_paths(directory) };
    WrittenData { too_large, ..search.finish(has_room) }
}

/// A file that an instance has created or changed.
struct WrittenFile {
    path: PathBuf,
    is_new: bool,
    is_empty: bool,
    /// True if it was written after the instance had started.
    is_late: bool,
}

impl WrittenFile {
    /// True if dropping it needs a decision. A file that may be a cache is only kept where that is safe.
    fn is_irreplaceable(&self) -> bool {
        self.is_late && !names::may_be_cache_entry(&self.path)
    }

    /// True if nothing suggests that a program can make it again.
    fn may_be_data(&self) -> bool {
        let path = self.path.as_path();
        let is_rendered = is_code(path) || is_one_of(path.extension(), &RENDERED_EXTENSIONS);
        let is_replaceable = is_rendered || is_generated(path) || names::is_transient(path);
        self.is_irreplaceable() && self.is_new && !self.is_empty && !is_replaceable
    }
}

/// The reason why a file is of value.
enum FileKind {
    Settings,
    /// An upload, or the application's records.
    Data,
    /// A part of the plugin or theme in this directory.
    AddOn(PathBuf),
}

/// The path that would keep a file.
#[derive(Clone)]
enum KeepTarget {
    Safe(PathBuf),
    /// Keeping it would freeze code, hide files of the release, or change what the file means.
    Unsafe(PathBuf),
}

/// The state of [`written_data`].
struct DataSearch<'a> {
    directory: &'a WorkDirectory,
    data_paths: &'a [KeptPath],
    gitignore: GitIgnoreFiles,
    /// The directories that are not kept as a whole, because they contain a cache, or a kept file of an image.
    mixed_directories: BTreeSet<PathBuf>,
    /// The directories above the paths that are kept, or have databases or keys. Other files there count one by one.
    shared_directories: BTreeSet<PathBuf>,
    /// The results of [`target_at`], which searches a whole directory.
    checked: BTreeMap<Ancestor, Option<KeepTarget>>,
    /// The files without a directory to keep, by their directory.
    single_files: BTreeMap<PathBuf, Vec<WrittenFile>>,
    keepable: BTreeSet<PathBuf>,
    irreplaceable: BTreeSet<PathBuf>,
    unlinkable: BTreeSet<PathBuf>,
    /// The files that make paths irreplaceable.
    irreplaceable_files: BTreeSet<PathBuf>,
    unrecognized: BTreeSet<PathBuf>,
}

impl<'a> DataSearch<'a> {
    fn new(directory: &'a WorkDirectory, data_paths: &'a [KeptPath], entries: &[(PathBuf, Metadata)]) -> Self {
        let is_cache = |path: &Path| names::is_transient_directory(path) || is_disposable(directory, path);
        let caches = entries
            .iter()
            .filter(|(path, metadata)| metadata.is_dir() && is_cache(path) && !names::is_in_uploads(path))
            .map(|(path, _)| path.as_path())
            .filter(|path| !names::is_thumbnail_directory(path));

        // Listing the entries has logged a damaged record.
        let kept_paths = KeepRecord::read(directory).map(|record| record.paths).unwrap_or_default();
        let image_files = kept_paths.iter().filter(|path| path.is_in_image()).map(KeptPath::relative);
        let data_files = kept_paths.iter().chain(data_paths).map(KeptPath::relative);

        Self {
            directory,
            data_paths,
            gitignore: GitIgnoreFiles::default(),
            mixed_directories: caches.chain(image_files).flat_map(Path::ancestors).map(Path::to_owned).collect(),
            shared_directories: data_files.flat_map(Path::ancestors).map(Path::to_owned).collect(),
            checked: BTreeMap::new(),
            single_files: BTreeMap::new(),
            keepable: BTreeSet::new(),
            irreplaceable: BTreeSet::new(),
            unlinkable: BTreeSet::new(),
            irreplaceable_files: BTreeSet::new(),
            unrecognized: BTreeSet::new(),
        }
    }

    fn add(&mut self, file: WrittenFile) {
        let data_paths = self.data_paths;
        if let Some(data_path) = data_paths.iter().find(|data_path| file.path.starts_with(data_path.relative())) {
            if file.is_late && !file.is_empty && !names::is_transient(&file.path) {
                self.irreplaceable.insert(data_path.relative().to_owned());
                self.irreplaceable_files.insert(file.path);
            }
            return;
        }

        let Some(kind) = self.kind_of(&file) else {
            if file.may_be_data() {
                self.unrecognized.insert(file.path);
            }
            return;
        };
        if file.is_irreplaceable() {
            self.irreplaceable_files.insert(file.path.clone());
        }

        let path = match self.target_of(&file, kind) {
            Some(KeepTarget::Safe(path)) => {
                self.keepable.insert(path.clone());
                path
            }
            Some(KeepTarget::Unsafe(path)) => path,
            None => {
                self.single_files.entry(parent_of(&file.path).to_owned()).or_default().push(file);
                return;
            }
        };
        if file.is_irreplaceable() {
            self.irreplaceable.insert(path);
        }
    }

    /// None for a file that shows no sign of being of value.
    fn kind_of(&mut self, file: &WrittenFile) -> Option<FileKind> {
        let path = file.path.as_path();
        if names::is_transient(path) {
            return None;
        }
        if file.is_new && names::is_installation_marker(path) {
            return Some(FileKind::Settings);
        }
        if file.is_empty || is_generated(path) {
            return None;
        }

        if names::is_in_uploads(path) {
            return Some(FileKind::Data);
        }
        if let Some(add_on) = names::add_on_of(path).filter(|add_on| is_new(self.directory, add_on)) {
            return Some(FileKind::AddOn(add_on.to_owned()));
        }
        if names::is_settings(path) {
            return Some(FileKind::Settings);
        }
        if names::is_in_data_directory(path) {
            return Some(FileKind::Data);
        }

        if !file.is_late || is_one_of(path.extension(), &RENDERED_EXTENSIONS) {
            return None;
        }
        if is_code(path) {
            // A pattern for one file stands for settings.
            let neighbor = path.with_file_name("pm-neighbor").with_extension(path.extension()?);
            if self.is_ignored(path) && !self.is_ignored(&neighbor) {
                return Some(FileKind::Settings);
            }

            // A pattern for all code in a directory stands for scripts of users, or in PHP for compiled templates.
            let is_script = is_one_of(path.extension(), &SCRIPT_EXTENSIONS) && self.is_ignored(path);
            let is_data = is_script || is_record_in_php(&self.directory.written(), path);
            return (file.is_new && is_data).then_some(FileKind::Data);
        }
        (names::is_upload(path) || names::has_records(path) || self.is_ignored(path)).then_some(FileKind::Data)
    }

    /// True if the project's `.gitignore` files match a file.
    fn is_ignored(&mut self, file: &Path) -> bool {
        let tree = self.directory.tree_or_code();
        self.gitignore.is_ignored(file, &|path| read_start(&tree, path))
    }

    /// None for data without a directory of its own. Its neighbors decide how it is kept.
    fn target_of(&mut self, file: &WrittenFile, kind: FileKind) -> Option<KeepTarget> {
        let path = file.path.clone();
        let would_break = is_code(&path) && uses_own_path(&self.directory.written(), &path);

        match (kind, self.target_of_directory(parent_of(&file.path))) {
            (FileKind::AddOn(add_on), _) => Some(KeepTarget::Unsafe(add_on)),
            (_, Some(KeepTarget::Safe(directory))) => Some(KeepTarget::Safe(directory)),
            _ if would_break => {
                self.unlinkable.insert(path.clone());
                Some(KeepTarget::Unsafe(path))
            }
            _ if !file.is_new => Some(KeepTarget::Unsafe(path)),
            (FileKind::Settings, _) => Some(KeepTarget::Safe(path)),
            (FileKind::Data, Some(KeepTarget::Unsafe(directory))) if self.shared_directories.contains(&directory) => {
                None
            }
            (FileKind::Data, directory) => directory,
        }
    }

    /// The directory that would keep the files in `parent`: the outermost safe directory, or else the outermost
    /// directory that is meant for data.
    fn target_of_directory(&mut self, parent: &Path) -> Option<KeepTarget> {
        let directory = self.directory;
        let mut target = None;
        for path in parent.ancestors().take_while(|path| !self.mixed_directories.contains(*path)) {
            let ancestor = Ancestor { path: path.to_owned(), is_parent: path == parent };
            let checked = self.checked.entry(ancestor).or_insert_with_key(|ancestor| target_at(directory, ancestor));
            match (&target, &*checked) {
                (_, None) | (Some(KeepTarget::Safe(_)), Some(KeepTarget::Unsafe(_))) => {}
                (_, Some(outer)) => target = Some(outer.clone()),
            }
        }
        target
    }

    /// Keeps a few records one by one. For uploads and collections, only their directory also covers the next file.
    fn add_single_files(&mut self, parent: PathBuf, files: Vec<WrittenFile>) {
        let is_collection = files.len() > SINGLE_FILES_MAX || files.iter().any(|file| names::is_upload(&file.path));
        if is_collection && parent.file_name().is_some() && !ships_code(self.directory, &parent) {
            if files.iter().any(WrittenFile::is_irreplaceable) {
                self.irreplaceable.insert(parent);
            }
            return;
        }

        let is_safe = files.len() <= SINGLE_FILES_MAX;
        for file in files {
            if file.is_irreplaceable() {
                self.irreplaceable.insert(file.path.clone());
            }
            if is_safe {
                self.keepable.insert(file.path);
            }
        }
    }

    /// Without room for a copy of the files, nothing can be kept.
    fn finish(mut self, has_room: bool) -> WrittenData {
        for (parent, files) in std::mem::take(&mut self.single_files) {
            self.add_single_files(parent, files);
        }

        let mut keepable = if has_room { outermost_paths(self.directory, &self.keepable) } else { Vec::new() };
        keepable.truncate(LISTED_MAX);

        // The paths that need a decision must not be cut off.
        let mut irreplaceable = outermost_paths(self.directory, &self.irreplaceable);
        irreplaceable.sort_by_key(|path| path.is_in(&keepable));
        irreplaceable.truncate(LISTED_MAX);

        let mut unlinkable = outermost_paths(self.directory, &self.unlinkable);
        unlinkable.truncate(LISTED_MAX);

        let examples = irreplaceable.iter().filter_map(|path| self.example_in(path.relative())).collect();
        let unrecognized = self.unrecognized.iter().filter_map(|file| self.name_of(file)).take(LISTED_MAX).collect();

        WrittenData { keepable, irreplaceable, unlinkable, examples, unrecognized, too_large: Vec::new() }
    }

    /// The first irreplaceable file below a path; none if the path is itself a file.
    fn example_in(&self, path: &Path) -> Option<String> {
        let file = self.irreplaceable_files.iter().find(|file| file.starts_with(path) && file.as_path() != path)?;
        self.name_of(file)
    }

    /// A file as messages name it.
    fn name_of(&self, file: &Path) -> Option<String> {
        kept_path(self.directory, file).map(|path| path.to_string())
    }
}

/// The target that a directory above a file would be; none if the directory is not for data.
fn target_at(directory: &WorkDirectory, Ancestor { path, is_parent }: &Ancestor) -> Option<KeepTarget> {
    // A release may have samples among the uploads. It is more important to keep the uploads than to update those.
    if names::is_upload_directory(path) && !ships_code(directory, path) {
        return Some(KeepTarget::Safe(path.clone()));
    }

    let is_for_data = is_meant_for_data(directory, path);
    let is_candidate = is_for_data || *is_parent || is_new(directory, path);
    if is_candidate && has_only_data(directory, path) {
        return Some(KeepTarget::Safe(path.clone()));
    }
    is_for_data.then(|| KeepTarget::Unsafe(path.clone()))
}

fn parent_of(file: &Path) -> &Path {
    file.parent().unwrap_or(file)
}

/// The paths that no other path covers, as `pm keep` takes them.
fn outermost_paths(directory: &WorkDirectory, paths: &BTreeSet<PathBuf>) -> Vec<KeptPath> {
    paths
        .iter()
        .filter(|path| path.ancestors().skip(1).all(|ancestor| !paths.contains(ancestor)))
        .filter_map(|path| kept_path(directory, path))
        .collect()
}
