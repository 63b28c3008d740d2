//! The manifest: reads `manifest.yml`, checks it, and returns the parts of a version.
//!
//! [`parse`] works in stages, each in its own file:
//!
//! ```text
//! text ── tree ──> values with places ── check, cross ──> faults, notices ── read ──> VersionSpec
//!                                              │
//!                            format (the tables) ── schema ──> JSON Schema
//! ```
//!
//! All faults of a file are reported together, in the order of their positions. Work and memory are bounded before
//! anything is evaluated. Nothing here reads files or the clock.

pub mod added_cron;
pub mod overrides;
pub mod runtime;
pub mod service;
pub mod tree;

mod check;
mod cross_checks;
mod document;
mod excerpt;
pub mod extensions;
mod fault;
mod format;
mod limits;
mod mistake;
mod path;
pub mod quantity;
mod read;
mod render;
mod rule;
mod scalar;
mod schema;
mod settings;
mod shape;
mod suggest;
mod yaml;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::application::VersionSpec;
use crate::id::InstanceTypeName;
use crate::recipe::Recipe;
use crate::secret::SecretFormat;
use crate::text::EncodingError;

pub use check::{is_reserved_variable, variable_name};
pub use document::read_document;
pub use render::render_faults;
pub use schema::schema;
pub use settings::{Setting, SettingValue, settings};
pub use suggest::nearest;

use fault::Faults;
use path::Path;
use tree::Position;

/// The largest manifest in bytes. Every pacemaker stores the text of every version; the largest manifests that people
/// have written are a tenth of this.
pub const MANIFEST_MAX_BYTES: usize = 256 * 1024;

/// A manifest that passed every check.
#[derive(Clone, Debug, PartialEq)]
pub struct CheckedManifest {
    /// The specification of the version.
    pub spec: VersionSpec,
    /// Notices, for example about parts that have no effect yet.
    pub notices: Vec<Notice>,
    /// Instance types whose quantity is missing or 0. `pm scale` sets it, and later deployments keep it.
    pub scaled: BTreeSet<InstanceTypeName>,
    /// The secret settings to generate, unless they are set.
    pub secrets: BTreeMap<String, SecretFormat>,
    /// The manifest's questions and first steps, if it is a recipe.
    pub recipe: Option<Recipe>,
}

/// A fault in a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fault {
    /// The line, from 1.
    pub line: u32,
    /// The column in characters, from 1.
    pub column: u32,
    /// The dotted path, such as `instances[0].crons[1].runspec`; empty for the whole document.
    pub path: String,
    /// What was found, what is allowed, and what was probably meant.
    pub message: String,
}

/// Something that the user should know, although it is not a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Notice {
    /// The line, from 1.
    pub line: u32,
    /// The dotted path.
    pub path: String,
    /// The notice: one sentence.
    pub message: String,
}

impl Notice {
    /// A notice that belongs to no particular line.
    pub fn general(path: &str, message: String) -> Self {
        Self { line: 1, path: path.to_owned(), message }
    }
}

/// Reads and checks a manifest.
///
/// # Errors
/// All faults, in the order of their positions; never an empty list. Text that is not YAML has one fault.
pub fn parse(text: &str) -> Result<CheckedManifest, Vec<Fault>> {
    parse_with(text, &overrides::Overrides::new())
}

/// Reads and checks a manifest with the values of `pm set`.
///
/// # Errors
/// As [`parse`].
pub fn parse_with(text: &str, overrides: &overrides::Overrides) -> Result<CheckedManifest, Vec<Fault>> {
    let mut faults = Faults::default();
    if text.len() > MANIFEST_MAX_BYTES {
        let message = format!("the manifest has {} bytes; at most {MANIFEST_MAX_BYTES} are allowed", text.len());
        faults.push(Position::START, &Path::root(), message);
        return refuse(faults);
    }

    let Some(root) = yaml::build(text, &mut faults) else {
        if faults.is_empty() {
            let message = "the document is empty; expected a mapping with `manifest`, `application`, and `instances`";
            faults.push(Position::START, &Path::root(), message);
        }
        return refuse(faults);
    };
    if let Some(entry) = root.entry("applications") {
        let message = "this is a Cloud Foundry manifest: rename it, and `pm deploy` uses the project's other files; \
             `pm init` writes a Paasmaker manifest.yml, to which you can copy `env` and `instances`";
        faults.push(entry.position, &Path::root().key("applications"), message);
        return refuse(faults);
    }

    let root = overrides::apply(root, overrides);
    check::check(&root, &format::ROOT, &mut faults);
    cross_checks::check(&root, &mut faults);
    let notices = faults.into_result()?;

    let checked = read::read(&root).and_then(|spec| {
        Ok(CheckedManifest {
            scaled: read::scaled(&root),
            secrets: read::recipe::secrets(&root)?,
            recipe: read::recipe::recipe(&root)?,
            spec,
            notices,
        })
    });
    checked.or_else(|misread| {
        let mut faults = Faults::default();
        let message = format!("expected {}", misread.expected);
        faults.push(misread.position, &Path::root(), message);
        refuse(faults)
    })
}

/// True if the file declares itself a manifest, even if it has faults.
pub fn is_manifest(bytes: &[u8]) -> bool {
    let text = crate::text::decode_lossy(bytes);
    // Most files are not manifests, and need not be parsed.
    if !text.contains("manifest") {
        return false;
    }

    yaml::build(&text, &mut Faults::default()).is_some_and(|root| {
        let header = root.get("manifest");
        header.is_some_and(|header| header.entry("format").is_some()) && root.entry("instances").is_some()
    })
}

/// True if the manifest sets `backup_first: false`, which also turns off the backup before release commands.
pub fn declines_backups(text: &str) -> bool {
    let root = yaml::build(text, &mut Faults::default());
    let Some(application) = root.as_ref().and_then(|root| root.get("application")) else { return false };
    matches!(read::is_turned_off(application, "backup_first"), Ok(true))
}

/// The manifest with the application's name replaced, and everything else as it was written. None if it has no name.
pub fn renamed(text: &str, name: &crate::id::ApplicationName) -> Option<String> {
    let (root, _) = parse_foreign(text).ok()?;
    replace_text(text, root.get("application")?.get("name")?, name.as_str())
}

/// The manifest with a type's image replaced, and everything else as it was written. None if the type has no image.
pub fn with_image(text: &str, instance_type: &InstanceTypeName, image: &str) -> Option<String> {
    let (root, _) = parse_foreign(text).ok()?;
    let node = root
        .get("instances")?
        .items()
        .iter()
        .find(|node| node.get("name").and_then(tree::Node::text) == Some(instance_type.as_str()))?;
    replace_text(text, node.get("runtime")?.get("parameters")?.get("image")?, image)
}

/// True if a manifest, or a value of `pm set`, gives a type its `stop.grace`.
pub fn sets_grace(text: &str, overrides: &overrides::Overrides, instance_type: &InstanceTypeName) -> bool {
    if let Some(value) = overrides.get(instance_type).and_then(|values| values.get("stop.grace")) {
        return !value.eq_ignore_ascii_case(overrides::OFF);
    }
    has_key(text, instance_type, ["stop", "grace"])
}

/// True if a manifest, or a value of `pm set`, gives a type its `https.redirect`. The value `off` counts as false.
pub fn sets_https_redirect(text: &str, overrides: &overrides::Overrides, instance_type: &InstanceTypeName) -> bool {
    let is_overridden = overrides.get(instance_type).is_some_and(|values| values.contains_key("https.redirect"));
    is_overridden || has_key(text, instance_type, ["https", "redirect"])
}

/// True if a type in a manifest has a value for a key of one of its sections.
fn has_key(text: &str, instance_type: &InstanceTypeName, [section, key]: [&str; 2]) -> bool {
    // Most manifests need not be parsed.
    if !text.contains(section) || !text.contains(key) {
        return false;
    }

    let Some(root) = yaml::build(text, &mut Faults::default()) else { return false };
    root.get("instances")
        .into_iter()
        .flat_map(tree::Node::items)
        .filter(|node| node.get("name").and_then(tree::Node::text) == Some(instance_type.as_str()))
        .filter_map(|node| node.get(section)?.get(key))
        .any(|value| !value.is_null())
}

/// The `image_template` of each type that has one.
pub fn image_templates(text: &str) -> BTreeMap<InstanceTypeName, String> {
    let root = parse_foreign(text).ok().map(|(root, _)| root);
    root.iter()
        .flat_map(|root| root.get("instances"))
        .flat_map(tree::Node::items)
        .filter_map(|node| {
            let template = node.get("runtime")?.get("parameters")?.get("image_template")?.text()?;
            Some((node.get("name")?.text()?.parse().ok()?, template.to_owned()))
        })
        .collect()
}

fn replace_text(text: &str, node: &tree::Node, replacement: &str) -> Option<String> {
    // Positions count from 1.
    let line = node.position.line.saturating_sub(1) as usize;
    let column = node.position.column.saturating_sub(1) as usize;

    let line_start: usize = text.split_inclusive('\n').take(line).map(str::len).sum();
    let (offset, _) = text.get(line_start..)?.char_indices().nth(column)?;
    let (before, rest) = text.split_at_checked(line_start.checked_add(offset)?)?;
    Some(format!("{before}{}", rest.replacen(node.text()?, replacement, 1)))
}

/// A manifest as it is written, without defaults. None if it is not YAML.
pub fn as_json(text: &str) -> Option<serde_json::Value> {
    let (root, _) = parse_foreign(text).ok()?;
    read::json_value(&root).ok()
}

/// True for a manifest that `pm deploy` has concluded, with a record of its rules.
pub fn has_recorded_plan(text: &str) -> bool {
    as_json(text).is_some_and(|manifest| manifest.pointer("/application/plan").is_some())
}

/// True if the manifest or an override sets `keep_warm` to true.
///
/// A stored specification only says whether the key is false, so the text decides. Logs replay through this function:
/// its result for a stored manifest must never change.
pub fn keeps_warm(text: &str, overrides: &overrides::Overrides) -> bool {
    let Some(root) = yaml::build(text, &mut Faults::default()) else { return false };
    let root = overrides::apply(root, overrides);

    let value = root.get("application").and_then(|application| application.get(overrides::KEEP_WARM_KEY));
    value.and_then(|value| value.scalar()?.boolean()) == Some(true)
}

/// Reads another platform's YAML, with notices about anything unusual.
///
/// # Errors
/// Why the text cannot be read.
pub fn parse_foreign(text: &str) -> Result<(Rc<tree::Node>, Vec<Fault>), Fault> {
    let mut faults = Faults::default();
    let root = yaml::build_foreign(text, &mut faults);
    let mut faults = faults.into_result().err().unwrap_or_default();

    let empty = || Fault { line: 1, column: 1, path: String::new(), message: "it is empty".to_owned() };
    match root {
        Some(root) => Ok((root, faults)),
        None => Err(faults.pop().unwrap_or_else(empty)),
    }
}

/// The error for a manifest with these faults. Its list is never empty.
fn refuse(faults: Faults) -> Result<CheckedManifest, Vec<Fault>> {
    match faults.into_result() {
        Err(faults) => Err(faults),
        Ok(_) => Err(vec![Fault {
            line: 1,
            column: 1,
            path: String::new(),
            message: "the document cannot be read".to_owned(),
        }]),
    }
}

impl From<EncodingError> for Fault {
    fn from(fault: EncodingError) -> Self {
        Self { line: fault.line, column: fault.column, path: String::new(), message: fault.message }
    }
}
