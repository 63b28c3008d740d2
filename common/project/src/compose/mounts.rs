//! The `volumes`, `configs` and `secrets` of a compose file's service: persistent directories, and files of the source.

use std::path::Path;

use common::application::image::absolute_path;
use common::application::image::interpolation::interpolate;
use common::manifest::tree::Node;

use super::super::Unknown;
use super::super::draft::Draft;
use super::service::{Service, relative};

/// Files of the machine that only set the time zone.
const TIME_ZONE: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

/// Directories of the machine's system, with which a container would watch or control it.
const SYSTEM: [&str; 7] = [
    "/proc",
    "/sys",
    "/dev",
    "/run",
    "/var/run",
    "/var/lib/docker",
    "/lib/modules",
];

/// The parameters `volumes` and `files` of an image.
#[derive(Debug, Default)]
pub(super) struct Mounts {
    pub(super) volumes: Vec<String>,
    pub(super) files: Vec<String>,
}

/// An entry of a service's `volumes`.
struct MountEntry<'a> {
    source: &'a str,
    target: &'a str,
    is_read_only: bool,
    name: Option<String>,
}

impl Mounts {
    /// Reads the mounts of a service. `root` is the whole file.
    pub(super) fn of(
        service: &Service<'_>,
        root: &Node,
        draft: &mut Draft,
    ) -> Result<Self, Unknown> {
        let mut mounts = Self::default();
        for node in service.items("volumes") {
            let field = |key| {
                node.get(key)
                    .and_then(|value| service.interpolate(value))
                    .unwrap_or_default()
            };
            let short = service.interpolate(node).unwrap_or_default();
            let (source, target, is_read_only) =
                match short.split(':').collect::<Vec<_>>().as_slice() {
                    _ if field("type") == "tmpfs" => continue,
                    [""] => (
                        field("source"),
                        field("target"),
                        field("read_only") == "true",
                    ),
                    [source, target, options @ ..] => (
                        (*source).to_owned(),
                        (*target).to_owned(),
                        options
                            .iter()
                            .any(|all| all.split(',').any(|one| one == "ro")),
                    ),
                    _ => (String::new(), short.clone(), false),
                };
            let cause = format!("{}:{}", service.file, node.position.line);
            let written = node
                .get("source")
                .unwrap_or(node)
                .text()
                .unwrap_or_default();
            let name = volume_name(written)
                .filter(|_| short.contains(':') || node.get("source").is_some());
            mounts
                .add(
                    service,
                    MountEntry {
                        source: &source,
                        target: &target,
                        is_read_only,
                        name,
                    },
                    &cause,
                    draft,
                )
                .map_err(|reason| Unknown(format!("{cause}: {reason}")))?;
        }
        for (key, directory) in [("configs", "/"), ("secrets", "/run/secrets")] {
            for node in service.items(key) {
                let name = node
                    .get("source")
                    .unwrap_or(node)
                    .text()
                    .unwrap_or_default();
                let file = root
                    .get(key)
                    .and_then(|all| relative(&service.interpolate(all.get(name)?.get("file")?)?));
                let Some(file) = file.filter(|file| service.source.has_anywhere(file)) else {
                    let line = node.position.line;
                    return Err(Unknown(format!(
                        "{}:{line}: `{name}` must be a `file` in the project",
                        service.file
                    )));
                };
                let target = Path::new(directory)
                    .join(node.get("target").and_then(Node::text).unwrap_or(name));
                mounts.files.push(format!("{file}:{}", target.display()));
            }
        }
        Ok(mounts)
    }

    fn add(
        &mut self,
        service: &Service<'_>,
        MountEntry {
            source,
            target,
            is_read_only,
            name,
        }: MountEntry<'_>,
        reason: &str,
        draft: &mut Draft,
    ) -> Result<(), String> {
        if source.ends_with("docker.sock") || source.ends_with("podman.sock") {
            return Err(format!(
                "`{}` needs the Docker socket, but no Docker runs here: remove the line or the service",
                service.name
            ));
        } else if source == "/"
            || SYSTEM
                .iter()
                .any(|system| Path::new(source).starts_with(system))
        {
            return Err(format!(
                "`{}` needs {source} of the machine, which applications cannot see",
                service.name
            ));
        } else if TIME_ZONE.contains(&source) {
            draft.notice(format!(
                "{reason}: the time zone of the machine is not passed on: set the variable TZ"
            ));
            return Ok(());
        }
        let target =
            absolute_path(target).ok_or_else(|| format!("`{target}` is not an absolute path"))?;
        let is_path = source.starts_with(['.', '/', '~']);
        let local_path = relative(source).filter(|_| is_path);
        let is_file = local_path
            .as_ref()
            .is_some_and(|path| service.source.has_anywhere(path));
        let has_files = is_file
            || local_path
                .as_ref()
                .is_some_and(|path| path == "." || (service.source.has_entries)(path));
        if let Some(path) = local_path.as_ref().filter(|_| has_files) {
            self.files.push(format!("{path}:{target}"));
            if is_file && !is_read_only {
                draft.notice(format!("{reason}: each version gets {path} from the source, so changes that the application makes to it are lost"));
            }
            if is_file || is_read_only || path == "." {
                return Ok(());
            }
            draft.notice(format!("{reason}: {target} persists, and starts with the files in {path}, unless .gitignore names them; add `:ro` to deploy them each time"));
        } else if is_path
            && Path::new(source).extension().is_some_and(|end| end != "d")
            && Path::new(&target).extension().is_some()
        {
            return Err(format!(
                "the project has no file {source}: put it there, and name it with a relative path"
            ));
        } else if is_path && local_path.is_none() {
            draft.notice(format!(
                "{reason}: {source} of the machine is not used: {target} is a new volume"
            ));
        }
        self.volumes
            .push(name.map_or_else(|| target.clone(), |name| format!("{name}:{target}")));
        Ok(())
    }
}

/// The name of the volume for a mount as it is written; none if it has no source. Services that mount the same path of
/// the machine share their volume. The values of variables do not count, because a `git push` has no `.env`.
fn volume_name(written: &str) -> Option<String> {
    let named = interpolate(written, &|name| {
        Some(if name == "PWD" {
            ".".to_owned()
        } else {
            format!("variable+{name}")
        })
    });
    let source = named.text.split(':').next()?.trim_end_matches('/');
    let name = source.trim_start_matches("./").replace(
        |one: char| !one.is_ascii_alphanumeric() && !"-_.".contains(one),
        "+",
    );
    if source.starts_with(['.', '/', '~']) {
        return Some(format!("path+{name}"));
    }
    Some(name).filter(|name| !name.is_empty())
}
