//! Adapts the sandbox of a process to its image, and gives the sandbox its own network.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use common::application::image::container::fill_values;
use common::application::image::{ImageConfig, ImageSpec, RestartPolicy, VOLUMES, Volume};
use common::application::keep::{Inheritance, KeptPath};
use common::application::{RuntimeSpec, StopSignal};
use common::assignment::service_of_directory;
use common::instance::{Failure, FailureCode};
use package::{ImageTree, Limits};

use super::Shared;
use super::own_network::{ForwardedPort, OwnPorts};
use crate::failure::{disk_failure, failure};
use crate::instances::keep;
use crate::instances::keep::record::KeepRecord;
use crate::instances::keep::recover::FileWriter;
use crate::instances::network::{HOSTS_FILE, NAME_SERVERS, mount_text, read_node_file};
use crate::packages::image::{DEFAULT_PORT, accounts, needs_sandbox, own_port, saved_config, unusable, volumes};
use crate::process::kind::AssignedProcess;
use crate::process::runs;
use crate::process::shim::ProcessRecord;
use crate::sandbox::{FileMount, ImageRoot, Sandbox, UserRange, VolumeMount};

/// The default variables that describe the node's system, and would be wrong in an image.
const NODE_VARIABLES: [&str; 6] =
    ["HOME", "LANG", "TMPDIR", "SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE"];

/// The arguments, working directory and stop signal of an image.
#[derive(Debug)]
pub(crate) struct ImageLaunch {
    pub(crate) arguments: Vec<String>,
    pub(crate) directory: PathBuf,
    pub(crate) stop_signal: Option<StopSignal>,
}

impl Shared {
    /// Changes the sandbox and the environment of a process. Returns how to start its image, if it has one.
    pub(crate) async fn containerize(
        &self,
        process: &AssignedProcess<'_>,
        sandbox: Option<&mut Sandbox>,
        environment: &mut BTreeMap<String, String>,
    ) -> Result<Option<ImageLaunch>, Failure> {
        let image = process.runtime.and_then(RuntimeSpec::image);
        if image.is_none() && process.network.is_none() {
            return Ok(None);
        }

        let sandbox = sandbox.ok_or_else(needs_sandbox)?;
        let inner_port = own_port(process.network, process.directory).or(process.port);
        let mut ports = OwnPorts::default();
        if let Some(allocated) = process.port
            && let Some(inner) = inner_port
        {
            ports.forwarded = Some(ForwardedPort { allocated, inner });
            ports.all.push(inner);
        }

        let mut launch = None;
        if let Some(image) = image {
            let failed = |error| unusable(image, &error);
            let config = saved_config(process.directory).map_err(failed)?;
            ports.all.extend(config.ports());
            let home = set_root(process, image, &config, sandbox).map_err(failed)?;
            set_variables(process, &config, home, environment);
            self.add_volumes(process, image, sandbox).await?;
            launch = Some(image_launch(image, &config, inner_port).map_err(failed)?);
        }

        self.add_network(sandbox, process, &ports).await?;
        Ok(launch)
    }

    /// Finds the instances that may have written to the path of a new volume, and waits for those that stop for it.
    async fn new_volume(&self, process: &AssignedProcess<'_>, volume: &Volume) -> Result<volumes::NewVolume, Failure> {
        let carry_over = process.keep.filter(|keep| keep.carried_volumes.contains(&volume.path));
        let stopping = carry_over.map_or_else(Vec::new, |keep| keep.writers.clone());
        let directories = self.directories.clone();
        let application = process.subject.application_id;
        let mut writers = keep::blocking(move || FileWriter::list(&directories, application, &stopping)).await?;

        writers.retain(|writer| {
            let is_owner = writer.instance_type.as_ref().is_some_and(|name| {
                process.instance_type == Some(name)
                    || Volume::parse(&volume.path, name).is_some_and(|parsed| parsed.name == volume.name)
            });
            let is_unkept = |path: KeptPath| match KeepRecord::read(&writer.directory) {
                Ok(record) => !path.is_in(&record.paths),
                // The recovery fails with this error if the instance has files for the volume.
                Err(_) => true,
            };
            is_owner && volume.kept_path().is_some_and(is_unkept)
        });

        for writer in writers.iter().filter(|writer| writer.is_current) {
            let record = ProcessRecord::read(&writer.directory.run());
            if let Some(record) = record.map_err(|error| keep::store_failure(&error))?
                && self.shutdown.run_until_cancelled(runs::wait(&record.shim)).await.is_none()
            {
                return Err(failure(FailureCode::Aborted, "the start was canceled"));
            }
        }

        Ok(volumes::NewVolume {
            volume: volume.clone(),
            writers,
            preferred: carry_over.and_then(|keep| keep.preferred),
            inherited: self.inherited_files(process, volume),
        })
    }

    /// The directory with the kept paths of the previous release, and the path in it that a volume inherits.
    fn inherited_files(&self, process: &AssignedProcess<'_>, volume: &Volume) -> Option<volumes::InheritedFiles> {
        let Inheritance { directory, paths } = process.keep?.inheritance.as_ref()?;
        let path = paths.iter().find(|path| volume.is_named_after(path))?;
        let data = self.directories.data(process.subject.application_id);
        Some(volumes::InheritedFiles { store: data.join(directory), path: path.clone() })
    }

    async fn add_volumes(
        &self,
        process: &AssignedProcess<'_>,
        image: &ImageSpec,
        sandbox: &mut Sandbox,
    ) -> Result<(), Failure> {
        if image.volumes.is_empty() {
            return Ok(());
        }

        let application = process.subject.application_id;
        let store_name = process
            .directories
            .iter()
            .find(|name| service_of_directory(name) == VOLUMES)
            .ok_or_else(|| failure(FailureCode::Disk, format!("the service `{VOLUMES}` is missing")))?;
        let store = self.directories.data(application).join(store_name);
        let user = sandbox.process_user();

        let mut sorted_volumes = image.volumes.clone();
        sorted_volumes.sort_by(|a, b| Path::new(&a.path).cmp(Path::new(&b.path)));
        let is_hidden = |file: &&Volume| {
            file.is_file
                && sorted_volumes.iter().any(|other| !other.is_file && Path::new(&file.path).starts_with(&other.path))
        };
        if let Some(file) = sorted_volumes.iter().find(is_hidden) {
            let text = format!("another volume would hide the kept file {}: remove that volume", file.path);
            return Err(failure(FailureCode::Disk, text));
        }

        let mounts = sorted_volumes.iter().map(|volume| VolumeMount::new(&store, volume));
        sandbox.image.get_or_insert_default().volumes = mounts.collect();

        let guard = self.keep_locks.of(application).lock_owned().await;
        let mut new_volumes = Vec::new();
        // Inner volumes come first, so that they get their own files.
        for volume in sorted_volumes.iter().rev() {
            if self.inherited_files(process, volume).is_some() {
                let volume = volume.clone();
                let store = store.clone();
                let version = process.subject.version;
                keep::blocking(move || volumes::set_aside(&volume, &store, version)).await?;
            }
            if store.join(&volume.name).symlink_metadata().is_err() {
                new_volumes.push(self.new_volume(process, volume).await?);
            }
        }

        let directory = process.directory.clone();
        let instances = self.directories.instances();
        let created = host::spawn_blocking(move || {
            let _guard = guard;
            let tree = ImageTree::open(&directory.tree_or_code(), None, Limits::default())?;
            new_volumes.iter().try_for_each(|volume| volumes::create(volume, &store, &tree, user))?;
            if sorted_volumes.iter().any(|volume| volume.is_file) {
                keep::save_replaced_of_all(&instances, &store)?;
            }
            keep::record_volumes(&directory, store, &sorted_volumes)
        });
        let created = created.await.map_err(io::Error::other).flatten();
        created.map_err(disk_failure("create the volumes"))
    }
}

/// Makes the image the root of a sandbox. Returns the home directory of its user.
fn set_root(
    process: &AssignedProcess<'_>,
    image: &ImageSpec,
    config: &ImageConfig,
    sandbox: &mut Sandbox,
) -> io::Result<String> {
    let tree = ImageTree::open(&process.directory.tree_or_code(), None, Limits::default())?;
    let account = accounts::find(&tree, image, config)?;

    sandbox.users = Some(UserRange {
        user: account.user.into(),
        group: account.group.into(),
        groups: account.groups.into_iter().map(u32::from).collect(),
        ..UserRange::of(process.subject.application_id, sandbox.user)
    });
    sandbox.image = Some(ImageRoot {
        hostname: process.hostname(),
        directory: working_directory(image, config),
        files: file_mounts(process, image, sandbox.process_user())?,
        read_only: image.container.read_only.iter().map(Into::into).collect(),
        may_exit: image.container.restart != RestartPolicy::Always,
        ..ImageRoot::default()
    });
    sandbox.home = "/".into();
    sandbox.kept = None;

    let files = [
        (NAME_SERVERS, read_node_file(NAME_SERVERS)?),
        (HOSTS_FILE, "127.0.0.1 localhost\n".to_owned()),
        ("/etc/hostname", process.hostname() + "\n"),
    ];
    let mounts = files.iter().map(|(inside, text)| mount_text(process.directory, inside, text));
    sandbox.mounts = mounts.collect::<io::Result<_>>()?;

    Ok(account.home)
}

/// Writes the files under `contents`. Returns their mounts, and the mounts of the source's files that no volume may
/// cover.
fn file_mounts(process: &AssignedProcess<'_>, image: &ImageSpec, user: Option<u32>) -> io::Result<Vec<FileMount>> {
    let container = &image.container;
    let mut mounts: Vec<FileMount> = image
        .files
        .keys()
        .filter(|path| {
            let needs_mount = container.environment.is_some() || container.read_only.contains(path);
            needs_mount && image.volumes.iter().all(|volume| volume.path != **path)
        })
        .map(|path| FileMount { outside: None, inside: path.into() })
        .collect();

    for (number, (path, template)) in container.contents.iter().enumerate() {
        let text = fill_values(template, process.env);
        let file = mount_text(process.directory, &format!("contents-{number}"), &text)?.outside;
        if text.starts_with("#!") {
            fs::set_permissions(&file, fs::Permissions::from_mode(0o755))?;
        }
        host::set_owner(&file, user)?;
        mounts.push(FileMount { outside: Some(file), inside: path.into() });
    }

    Ok(mounts)
}

/// Replaces the node's defaults with the image's. The variables of the application and of the platform win.
fn set_variables(
    process: &AssignedProcess<'_>,
    config: &ImageConfig,
    home: String,
    environment: &mut BTreeMap<String, String>,
) {
    environment.retain(|name, _| !NODE_VARIABLES.contains(&name.as_str()) || process.env.contains_key(name));

    for (name, value) in config.variables() {
        let is_default_path = name == "PATH" && !process.env.contains_key(name);
        let is_missing = !environment.contains_key(name) && !name.starts_with("PM_");
        if is_default_path || is_missing {
            environment.insert(name.to_owned(), value.to_owned());
        }
    }

    for (name, value) in [("HOME", home), ("HOSTNAME", process.hostname())] {
        environment.entry(name.to_owned()).or_insert(value);
    }
}

fn working_directory(image: &ImageSpec, config: &ImageConfig) -> PathBuf {
    Path::new("/").join(image.directory.as_deref().unwrap_or_else(|| config.directory()))
}

fn image_launch(image: &ImageSpec, config: &ImageConfig, port: Option<u16>) -> io::Result<ImageLaunch> {
    let split = |command: &String| match command.as_str() {
        "" => Ok(Vec::new()),
        command => common::launch::arguments(command, port.or(Some(DEFAULT_PORT)))
            .map(|words| image.container.mark_arguments(words))
            .map_err(io::Error::other),
    };

    let entrypoint = image.entrypoint.as_ref().map(split).transpose()?;
    Ok(ImageLaunch {
        arguments: config.arguments(entrypoint, image.command.as_ref().map(split).transpose()?),
        directory: working_directory(image, config),
        stop_signal: config.stop_signal(),
    })
}
