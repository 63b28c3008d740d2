//! The `volumes`, `configs` and `secrets` of a compose file's service: persistent directories, and files.

use std::collections::BTreeMap;
use std::path::Path;

use common::application::image::absolute_path;
use common::application::image::interpolation::interpolate;
use common::manifest::tree::Node;
use serde_json::json;

use super::scope::{escape, required};
use super::service::{Layer, Service};
use super::translation::Translation;
use crate::draft::{Draft, Keys};
use crate::source::DetectionError;

/// Files of the machine that only set the time zone.
const TIME_ZONE: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

/// Devices that every sandbox has.
const SANDBOX_DEVICES: [&str; 5] = ["/dev/null", "/dev/random", "/dev/shm", "/dev/urandom", "/dev/zero"];

/// System directories that a container would mount to monitor or control the host.
const SYSTEM_DIRECTORIES: [&str; 7] = ["/proc", "/sys", "/dev", "/run", "/var/run", "/var/lib/docker", "/lib/modules"];

/// The mounts of a service, by their paths in the image.
#[derive(Debug, Default)]
pub(super) struct Mounts {
    /// The names of the volumes; none for a volume that only this type has.
    pub(super) volumes: BTreeMap<String, Option<String>>,
    /// The paths in the project.
    pub(super) files: BTreeMap<String, String>,
    /// The templates of inline files.
    pub(super) contents: BTreeMap<String, String>,
    read_only: Vec<String>,
    pub(super) ephemeral: Vec<String>,
}

impl Mounts {
    /// Adds the parameters of an image. Types that share their variables get no read-only mounts.
    pub(super) fn add_to(self, keys: &mut Keys, has_read_only: bool) {
        let volumes = self.volumes.into_iter().map(|(path, name)| match name {
            Some(name) => format!("{name}:{path}"),
            None => path,
        });
        let files = self.files.iter().map(|(path, source)| format!("{source}:{path}"));
        let lists = [
            ("volumes", volumes.collect()),
            ("files", files.collect()),
            ("ephemeral", self.ephemeral),
            ("read_only", self.read_only),
        ];

        for (key, list) in lists {
            if !list.is_empty() && (has_read_only || key != "read_only") {
                keys.insert(key, list.into());
            }
        }
        if !self.contents.is_empty() {
            keys.insert("contents", json!(self.contents));
        }
    }
}

/// An entry of a service's `volumes`.
pub(super) struct MountEntry<'a> {
    pub(super) layer: &'a Layer,
    pub(super) node: &'a Node,
    pub(super) source: String,
    pub(super) target: String,
    pub(super) is_read_only: bool,
    is_temporary: bool,
    /// True even if the source is a variable without a value.
    pub(super) has_source: bool,
}

impl<'a> MountEntry<'a> {
    /// Reads the short or the long syntax. Variables are filled first, because their values may contain colons.
    pub(super) fn read(layer: &'a Layer, node: &'a Node, fill: &dyn Fn(&str) -> String) -> Self {
        let text = |node: Option<&Node>| fill(node.and_then(Node::text).unwrap_or_default());
        let short_form = text(Some(node));
        let (source, target, is_read_only) = match short_form.split(':').collect::<Vec<_>>()[..] {
            [""] => {
                let is_read_only = text(node.get("read_only")) == "true";
                (text(node.get("source")), text(node.get("target")), is_read_only)
            }
            [source, target, ref options @ ..] => {
                let is_read_only = options.iter().any(|list| list.split(',').any(|option| option == "ro"));
                (source.to_owned(), target.to_owned(), is_read_only)
            }
            _ => (String::new(), short_form.clone(), false),
        };

        let has_source = short_form.contains(':') || node.get("source").is_some();
        let is_temporary = text(node.get("type")) == "tmpfs";
        Self { layer, node, source, target, is_read_only, is_temporary, has_source }
    }
}

impl Translation<'_> {
    /// Reads the mounts of a service.
    pub(super) fn mounts(&self, service: &Service, draft: &mut Draft) -> Result<Mounts, DetectionError> {
        let mut mounts = Mounts::default();

        // An entry replaces the entry of an extended service with the same target.
        let entries = service.items("volumes").map(|(layer, node)| self.mount_entry(layer, node));
        for (target, entry) in entries.collect::<Result<BTreeMap<_, _>, _>>()? {
            let cause = entry.layer.place(entry.node);
            let refused = |reason| DetectionError(format!("{cause}: `{}` {reason}", service.name));
            if entry.is_temporary {
                mounts.ephemeral.push(target);
            } else if TIME_ZONE.contains(&&*entry.source) || TIME_ZONE.contains(&&*target) {
                draft.notice(format!("{cause}: the time zone of the machine is not passed on: set the variable TZ"));
            } else if !SANDBOX_DEVICES.contains(&&*entry.source) || !target.starts_with("/dev/") {
                check_source(&entry).map_err(refused)?;
                let is_mounted = self.add_mount(&target, &entry, &mut mounts, draft).map_err(refused)?;
                if entry.is_read_only && is_mounted {
                    mounts.read_only.push(target);
                }
            }
        }

        let temporary = service.items("tmpfs").filter_map(|(_, node)| node.text()?.split(':').next());
        mounts.ephemeral.extend(temporary.filter_map(absolute_path));

        for (kind, directory) in [("configs", "/"), ("secrets", "/run/secrets")] {
            for (layer, node) in service.items(kind) {
                self.add_resource(kind, directory, node, &mut mounts)
                    .map_err(|reason| DetectionError(format!("{}: {reason}", layer.place(node))))?;
            }
        }

        Ok(mounts)
    }

    /// The target of an entry, and the entry's other parts.
    fn mount_entry<'a>(&self, layer: &'a Layer, node: &'a Node) -> Result<(String, MountEntry<'a>), DetectionError> {
        let cause = format!("{}: the mount", layer.place(node));
        let fields = ["source", "target", "read_only", "type"].into_iter().filter_map(|key| node.get(key));
        // The mount becomes part of the manifest, so its variables must be set, and must not be secrets.
        for template in fields.chain([node]).filter_map(Node::text) {
            self.literal(template, &cause)?;
        }

        let entry = MountEntry::read(layer, node, &|template| self.scope.fill(template).text);
        let target = &entry.target;
        // Docker takes a relative target as a path below the root.
        let path = absolute_path(&format!("/{target}"))
            .ok_or_else(|| DetectionError(format!("{cause} has the target `{target}`, which is not a valid path")))?;
        Ok((path, entry))
    }

    /// Adds an entry of `volumes`. Returns false if nothing is mounted at the target itself.
    fn add_mount(
        &self,
        target: &str,
        entry: &MountEntry<'_>,
        mounts: &mut Mounts,
        draft: &mut Draft,
    ) -> Result<bool, String> {
        let MountEntry { layer, node, source, is_read_only, .. } = entry;
        let cause = layer.place(node);
        let is_path = source.starts_with(['.', '/', '~']);
        let project_path = if is_path { layer.path(source) } else { None };
        let inline = self.inline_files(entry, target);
        let is_file =
            inline.contains_key(target) || project_path.as_ref().is_some_and(|path| self.source.has_anywhere(path));

        if is_file && !is_read_only {
            let is_database = Path::new(target)
                .extension()
                .is_some_and(|extension| ["db", "sqlite", "sqlite3"].iter().any(|ending| extension == *ending));
            if is_database {
                return Err(format!(
                    "would lose the data in {target}, because only directories persist: \
                     mount the directory that contains the file"
                ));
            }
            draft.notice(format!(
                "{cause}: each release gets {target} anew, so changes that the application makes to it are lost"
            ));
        }

        let has_entries = |path: &&String| is_file || *path == "." || (self.source.has_entries)(path);
        if !inline.is_empty() {
            if *is_read_only && !is_file {
                mounts.read_only.extend(inline.keys().cloned());
            }
            mounts.contents.extend(inline);
            if is_file || *is_read_only {
                return Ok(is_file);
            }
        } else if let Some(path) = project_path.as_ref().filter(has_entries) {
            mounts.files.insert(target.to_owned(), path.clone());
            if is_file || *is_read_only || path == "." {
                return Ok(true);
            }
            draft.settings.seeds.insert(path.clone());
            draft.notice(format!(
                "{cause}: {target} persists, and starts with the files in {path}, unless .gitignore names them; \
                 add `:ro` to deploy them each time"
            ));
        } else if is_path && is_meant_as_file(entry, target) {
            return Err(format!(
                "mounts the file {source}, which the project lacks: put it there, and name it with a relative path"
            ));
        } else if is_path && project_path.is_none() && !source.starts_with("../files") {
            draft.notice(format!("{cause}: {source} of the machine is not used: {target} is a new volume"));
        } else if let Some((_, volume)) = self.document.resource("volumes", source)
            && let Some(key) = ["external", "driver_opts"]
                .iter()
                .find(|key| volume.get(key).is_some_and(|value| value.text() != Some("false")))
        {
            draft.notice(format!("{cause}: `{key}` of `{source}` has no effect here: {target} is a new volume"));
        }

        let written = source_of(node).unwrap_or_default();
        let name = if entry.has_source { volume_name(written, layer) } else { None };
        mounts.volumes.insert(target.to_owned(), name);
        Ok(true)
    }

    /// The templates of the files that a catalog's conventions put at a target, or below it.
    fn inline_files(&self, entry: &MountEntry<'_>, target: &str) -> BTreeMap<String, String> {
        if let Some(content) = entry.node.get("content") {
            return [(target.to_owned(), escape(content.text().unwrap_or_default()))].into();
        }
        if entry.source.is_empty() {
            return BTreeMap::new();
        }

        self.template
            .files
            .iter()
            .filter_map(|(path, template)| {
                let rest = Path::new(path).strip_prefix(&entry.source).ok()?;
                Some((absolute_path(&format!("{target}/{}", rest.display()))?, template.clone()))
            })
            .collect()
    }

    /// Adds an entry of `configs` or `secrets`, whose files are in `directory` by default.
    fn add_resource(&self, kind: &str, directory: &str, node: &Node, mounts: &mut Mounts) -> Result<(), String> {
        let name = source_of(node).unwrap_or_default();
        let target = node.get("target").and_then(Node::text).unwrap_or(name);
        let target = Path::new(directory).join(self.scope.fill(target).text);
        let missing = || format!("`{name}` must have a `file` in the project, a `content` or an `environment`");
        let target = absolute_path(&target.to_string_lossy()).ok_or_else(missing)?;

        let (root, definition) = self.document.resource(kind, name).ok_or_else(missing)?;
        let file = definition.get("file").and_then(Node::text).map(|file| self.scope.fill(file).text);
        let variable = definition.get("environment").and_then(Node::text).map(required);
        let inline = variable.or_else(|| inline_template(definition)).map(|template| self.scope.defer(&template));

        if let Some(template) = inline.or_else(|| self.template.files.get(file.as_ref()?).cloned()) {
            mounts.contents.insert(target.clone(), template);
        } else {
            let file = file
                .and_then(|file| root.path(&file))
                .filter(|file| self.source.has_anywhere(file))
                .ok_or_else(missing)?;
            mounts.files.insert(target.clone(), file);
        }

        mounts.read_only.push(target);
        Ok(())
    }
}

/// The template of a config or a secret that is not a file.
pub(super) fn inline_template(definition: &Node) -> Option<String> {
    let text = |key| definition.get(key)?.text();
    let variable = || text("environment").map(|name| format!("${{{name}}}"));
    text("content").map(str::to_owned).or_else(variable)
}

/// Refuses what no application can mount.
fn check_source(MountEntry { source, node, .. }: &MountEntry<'_>) -> Result<(), String> {
    if source.ends_with("docker.sock") || source.ends_with("podman.sock") {
        Err("needs the Docker socket, but no Docker runs here: remove the line or the service".to_owned())
    } else if source == "/" || SYSTEM_DIRECTORIES.iter().any(|system| Path::new(source).starts_with(system)) {
        Err(format!("needs {source} of the machine, which applications cannot see"))
    } else if node.get("volume").is_some_and(|volume| volume.get("subpath").is_some()) {
        Err("mounts a part of a volume: give that part a volume of its own".to_owned())
    } else {
        Ok(())
    }
}

/// True for a path that does not exist, and for which Docker's empty directory would be wrong.
fn is_meant_as_file(entry: &MountEntry<'_>, target: &str) -> bool {
    let is_directory =
        ["is_directory", "isDirectory"].iter().filter_map(|key| entry.node.get(key)?.text()).any(|flag| flag == "true");
    !is_directory
        && Path::new(&entry.source).extension().is_some_and(|extension| extension != "d")
        && Path::new(target).extension().is_some()
}

/// The name of the volume for a mount as it is written; none if it has no source. Services that mount the same path of
/// the machine share their volume. The values of variables do not count, because a `git push` has no `.env`.
fn volume_name(written: &str, layer: &Layer) -> Option<String> {
    let interpolated =
        interpolate(written, &|name| Some(if name == "PWD" { ".".to_owned() } else { format!("variable+{name}") }));
    let source = interpolated.text.split(':').next()?.trim_end_matches('/');
    let is_path = source.starts_with(['.', '/', '~']);

    let project_path = if is_path && layer.directory != "." { layer.path(source) } else { None };
    let name = project_path
        .as_deref()
        .unwrap_or(source)
        .trim_start_matches("./")
        .replace(|character: char| !character.is_ascii_alphanumeric() && !"-_.".contains(character), "+");

    if is_path {
        return Some(format!("path+{name}"));
    }
    Some(name).filter(|name| !name.is_empty())
}

/// Warns about directories that are one inside the other in Docker, but separate volumes here.
pub(super) fn warn_nested(services: &[(&Service, Mounts)], draft: &mut Draft) {
    let paths = services.iter().flat_map(|(service, mounts)| {
        mounts
            .volumes
            .iter()
            .filter_map(|(target, name)| Some((target, name.as_ref()?)))
            .filter(|(_, name)| name.starts_with("path+"))
            .map(move |volume| (service, volume))
    });

    for (service, (target, name)) in paths.clone() {
        let outer = paths
            .clone()
            .find(|(_, (_, outer_name))| name.strip_prefix(*outer_name).is_some_and(|rest| rest.starts_with('+')));
        if let Some((other, (path, _))) = outer {
            draft.warn(format!(
                "{}: {target} of `{}` is a volume of its own, although Docker has it inside of {path} of `{}`",
                service.cause, service.name, other.name
            ));
        }
    }
}

/// The source of a mount, a config or a secret; in the short form, its whole text.
fn source_of(node: &Node) -> Option<&str> {
    node.get("source").unwrap_or(node).text()
}
