//! Reads the manifest of a directory, with the same checks as the cluster, before anything is sent.

use std::ffi::OsStr;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use common::application::image::is_reference;
use common::id::ApplicationName;
use common::manifest::{self, CheckedManifest, Fault, MANIFEST_MAX_BYTES, Notice};
use common::plan::PlanItem;
use project::{Approach, ComposeSettings, Needs};

use super::recognition::{RecognitionOptions, recognise};
use crate::error::{CommandError, CommandResult, code};

/// The name of a manifest.
pub(crate) const MANIFEST_FILE: &str = "manifest.yml";
/// The other usual ending of YAML files; only read if the first file does not exist.
const OTHER_FILE: &str = "manifest.yaml";

/// A manifest that passed every check, and its origin.
#[derive(Debug)]
pub(crate) struct Manifest {
    /// The file.
    pub(crate) path: PathBuf,
    /// The manifest's text.
    pub(crate) text: String,
    /// The parsed manifest.
    pub(crate) checked: CheckedManifest,
    /// The plan, if the project has no manifest.
    pub(crate) plan: Vec<PlanItem>,
    /// The settings that its compose file needs.
    pub(crate) settings: ComposeSettings,
    /// The variables that must be generated or asked for.
    pub(crate) needs: Needs,
}

impl Manifest {
    /// True if it was concluded from the project's other files.
    pub(crate) const fn is_recognized(&self) -> bool {
        !self.plan.is_empty()
    }

    /// The same manifest for an application with another name.
    pub(crate) fn renamed(self, name: &ApplicationName, action: &str) -> CommandResult<Self> {
        // If the name cannot be replaced, the empty text fails the check below.
        let text = manifest::renamed(&self.text, name).unwrap_or_default();
        let checked =
            manifest::parse(&text).ok().filter(|checked| checked.spec.application == *name).ok_or_else(|| {
                CommandError::new(code::MANIFEST_INVALID, action, "could not replace the name in the manifest")
                    .next("write it there without escapes or aliases")
            })?;
        Ok(Self { text, checked, ..self })
    }
}

/// Reads and checks the manifest at `path`, which is a file or a directory with a `manifest.yml`. `name` is the name
/// that the application must have, if one was given.
pub(crate) fn read(action: &str, path: &Path, name: Option<&ApplicationName>) -> CommandResult<Manifest> {
    let failed = |error: &std::io::Error| {
        let action = format!("{action} ({})", path.display());
        CommandError::file(action, error)
    };
    let is_directory = match fs::metadata(path) {
        Ok(metadata) => metadata.is_dir(),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let text = path.to_string_lossy();
            let error = CommandError::new(code::FILE, action, format!("there is no {text}"));
            return Err(if is_reference(&text) && !text.contains('.') {
                error.next(format!("for an image, add its tag: `pm deploy {text}:latest`"))
            } else {
                error
            });
        }
        Err(error) => return Err(failed(&error)),
    };

    let ManifestFile { path, notice } = if is_directory {
        match find(action, path)? {
            Some(file) => file,
            None => {
                return detect(action, path, name, RecognitionOptions::new(Approach::Best));
            }
        }
    } else {
        ManifestFile { path: path.to_owned(), notice: None }
    };

    let length = fs::metadata(&path).map_err(|error| failed(&error))?.len();
    if length > MANIFEST_MAX_BYTES as u64 {
        let path = path.display();
        let reason = format!("{path} has {length} bytes; a manifest has at most {MANIFEST_MAX_BYTES}");
        return Err(CommandError::new(code::MANIFEST_INVALID, action, reason));
    }
    let bytes = fs::read(&path).map_err(|error| failed(&error))?;

    let refused =
        |text: &str, faults: Vec<Fault>| CommandError::faults(code::MANIFEST_INVALID, action, &path, text, faults);
    let text = common::text::decode(&bytes).map_err(|unread| refused(&unread.readable.clone(), vec![unread.into()]))?;
    let mut checked = manifest::parse(&text).map_err(|faults| refused(&text, faults))?;
    checked.notices.splice(0..0, notice);

    let declared = &checked.spec.application;
    if let Some(name) = name.filter(|name| !name.is_same(declared.as_str())) {
        let reason = format!("{} is the manifest of `{declared}`, not of `{name}`", path.display());
        let next = format!("change the `name` in it, or run `pm deploy --as {name}`");
        return Err(CommandError::new(code::MANIFEST_INVALID, action, reason).next(next));
    }

    Ok(Manifest {
        path,
        text,
        checked,
        plan: Vec::new(),
        settings: ComposeSettings::default(),
        needs: Needs::default(),
    })
}

/// The manifest that fits a project without one.
pub(crate) fn detect(
    action: &str,
    directory: &Path,
    name: Option<&ApplicationName>,
    options: RecognitionOptions<'_>,
) -> CommandResult<Manifest> {
    let detected = recognise(directory, name, options)
        .map_err(|error| CommandError::new(code::FILE, action, error.to_string()))?;
    let path = directory.join(MANIFEST_FILE);
    let mut checked = manifest::parse(&detected.manifest)
        .map_err(|faults| CommandError::faults(code::MANIFEST_INVALID, action, &path, &detected.manifest, faults))?;
    for message in detected.notices() {
        checked.notices.push(Notice::general("", message));
    }

    Ok(Manifest {
        path: directory.to_owned(),
        text: detected.manifest,
        checked,
        plan: detected.plan,
        settings: detected.settings,
        needs: detected.needs,
    })
}

/// The file that has the manifest of a project.
pub(crate) struct ManifestFile {
    path: PathBuf,
    /// A notice if the directory has a second manifest.
    notice: Option<Notice>,
}

/// Finds the manifest in a directory.
pub(crate) fn find(action: &str, directory: &Path) -> CommandResult<Option<ManifestFile>> {
    let default = directory.join(MANIFEST_FILE);
    let other = directory.join(OTHER_FILE);
    match (may_be_ours(&default), may_be_ours(&other)) {
        (true, false) => Ok(Some(ManifestFile { path: default, notice: None })),
        (false, true) => Ok(Some(ManifestFile { path: other, notice: None })),
        (true, true) => {
            let message = format!("{OTHER_FILE} in the same directory is ignored; remove one of them");
            let notice = Notice::general("", message);
            Ok(Some(ManifestFile { path: default, notice: Some(notice) }))
        }
        (false, false) => {
            let Some(name) = similar_file(directory) else {
                return Ok(None);
            };
            let reason = format!("there is no {}", default.display());
            let next = format!("rename {name} to {MANIFEST_FILE}");
            Err(CommandError::new(code::FILE, action, reason).next(next))
        }
    }
}

/// True if the file exists, unless its keys show that it belongs to another tool, such as Slack. An unreadable file and
/// Cloud Foundry's `applications` count, so that `read` reports them.
pub(crate) fn may_be_ours(path: &Path) -> bool {
    const MANIFEST_KEYS: [&str; 4] = ["manifest", "application", "applications", "instances"];
    let length = fs::metadata(path).map_or(0, |metadata| metadata.len());
    let is_small = (1..=MANIFEST_MAX_BYTES as u64).contains(&length);
    let text = if is_small { fs::read(path).ok().and_then(|bytes| common::text::decode(&bytes).ok()) } else { None };
    let parsed = manifest::parse_foreign(&text.unwrap_or_default());
    let entries = parsed.as_ref().map_or(&[][..], |(root, _)| root.entries());

    let has_our_key = entries.iter().any(|entry| MANIFEST_KEYS.contains(&entry.key.to_lowercase().as_str()));
    path.exists() && (entries.is_empty() || has_our_key)
}

/// The line above the plan of a project that is deployed without a manifest.
pub(crate) fn plan_heading(directory: &Path) -> &'static str {
    let path = directory.join(MANIFEST_FILE);
    if path.exists() && !may_be_ours(&path) {
        return "manifest.yml belongs to another tool, so the settings come from the project's other files:";
    }
    "no manifest.yml, so the settings come from the project's own files (`pm init` writes them to a manifest):"
}

/// A file with a similar name, such as `Manifest.yml` or `manifest.yml.txt`.
fn similar_file(directory: &Path) -> Option<String> {
    let is_similar = |name: &String| {
        let name = name.to_ascii_lowercase();
        let extension = Path::new(&name).extension().and_then(OsStr::to_str);
        name.starts_with("manifest") && matches!(extension, None | Some("yml" | "yaml" | "txt"))
    };
    fs::read_dir(directory)
        .ok()?
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(is_similar)
        .filter(|name| may_be_ours(&directory.join(name)))
        .min()
}

/// A notice about the manifest at `path`, with its place.
pub(crate) fn notice_item(path: &Path, notice: &Notice) -> PlanItem {
    let mut item = PlanItem::notice(&notice.message);
    if !notice.path.is_empty() {
        item.line = Some(notice.line);
        item.text = format!("{}: {}", notice.path, notice.message);
    }
    if item.line.is_some() || !path.is_dir() {
        item.file = Some(path.display().to_string());
    }
    item
}

/// Formats a notice for people.
pub(crate) fn notice_line(path: &Path, notice: &Notice) -> String {
    notice_item(path, notice).labeled()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
manifest: {format: 1}
application: {name: a}
instances: []
";

    /// Creates a directory with these files.
    fn directory(names: &[&str]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for name in names {
            fs::write(directory.path().join(name), TEXT).unwrap();
        }
        directory
    }

    #[test]
    fn both_extensions_work_and_a_second_manifest_gets_a_notice() {
        let read_in = |names: &[&str]| {
            let directory = directory(names);
            let manifest = read("test", directory.path(), None).unwrap();
            let name = manifest.path.file_name().unwrap().to_str().unwrap();
            (name.to_owned(), manifest.checked.notices)
        };

        assert_eq!(read_in(&[MANIFEST_FILE]), (MANIFEST_FILE.to_owned(), vec![]));
        assert_eq!(read_in(&[OTHER_FILE]), (OTHER_FILE.to_owned(), vec![]));
        let (name, notices) = read_in(&[MANIFEST_FILE, OTHER_FILE]);
        assert_eq!((name.as_str(), notices.len()), (MANIFEST_FILE, 1));
        let line = notice_line(Path::new(MANIFEST_FILE), &notices[0]);
        assert!(line.starts_with("notice: manifest.yml: manifest.yaml in the same directory is ignored"), "{line}");
    }

    #[test]
    fn misnamed_manifest_gets_a_hint_to_rename_it() {
        for name in ["Manifest.yml", "manifest.yml.txt", "manifest"] {
            let project = directory(&[name]);
            // The file system of a Mac ignores case.
            if project.path().join(MANIFEST_FILE).exists() {
                continue;
            }
            let error = read("test", project.path(), None).unwrap_err();
            let next = error.next.clone().unwrap();
            assert!(next.starts_with(&format!("rename {name} to")), "{next}");
        }
        let error = read("test", directory(&["manifest.json", "app.py"]).path(), None).unwrap_err();
        assert!(error.reason.contains("write a Procfile"), "{}", error.reason);
    }

    #[test]
    fn manifest_of_another_tool_is_skipped_but_a_broken_manifest_is_refused() {
        let is_recognized = |name: &str, text: &str| {
            let directory = directory(&[]);
            fs::write(directory.path().join("Procfile"), "web: ./serve\n").unwrap();
            fs::write(directory.path().join(name), text).unwrap();
            read("test", directory.path(), None).is_ok_and(|manifest| manifest.is_recognized())
        };

        for name in [MANIFEST_FILE, OTHER_FILE, "manifest.chat.yml"] {
            assert!(is_recognized(name, "\u{feff}bot: {name: a}\r\n"), "{name}");
        }
        for text in ["", "a: [", "Instances: []", "applications: []"] {
            assert!(!is_recognized(MANIFEST_FILE, text), "{text}");
        }
    }

    #[test]
    fn heading_of_the_plan_names_a_skipped_manifest() {
        let directory = directory(&[]);
        assert!(plan_heading(directory.path()).starts_with("no manifest.yml"));

        fs::write(directory.path().join(MANIFEST_FILE), "bot: a\n").unwrap();

        assert!(plan_heading(directory.path()).contains("another tool"));
    }

    #[test]
    fn image_without_a_tag_gets_a_hint() {
        let error = read("test", Path::new("nginx"), None).unwrap_err();

        assert!(error.human().contains("`pm deploy nginx:latest`"));
    }

    #[test]
    fn legacy_encoding_is_reported_with_its_line() {
        let directory = directory(&[]);
        let path = directory.path().join(MANIFEST_FILE);
        fs::write(&path, b"manifest: {format: 1}\r\n# Gr\xfc\xdfe\r\n").unwrap();

        let error = read("test", directory.path(), None).unwrap_err();

        assert!(error.human().contains("manifest.yml:2:5: this line has a character"));
        assert!(error.human().contains("2 | # Gr\u{fffd}\u{fffd}e\n"), "{}", error.human());
    }
}
