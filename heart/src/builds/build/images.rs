//! Adds images to a build's package: pulls those of registries, and builds Dockerfiles with `buildah` in the sandbox.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::{fs, io};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use common::application::ShellScript;
use common::application::image::{ImageSource, ImageSpec, REGISTRY_PREFIX, RegistryAccess};
use common::assignment::AssignedBuild;
use common::instance::{Failure, FailureCode};
use host::remove_if_present;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::{Scripts, Shared, aborted, blocking, dockerfile};
use crate::failure::failure;
use crate::instances::execute::own_network::OwnPorts;
use crate::machine::directories::WorkDirectory;
use crate::packages::image::{IMAGES, StoredImage, needs_sandbox, unusable};
use crate::process::environment::for_own_script;
use crate::process::shim::Secrets;
use crate::sandbox::UserRange;

impl Shared {
    /// Puts all images of a version into its package. Returns the length of the job's log.
    pub(super) async fn add_images(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<u64, Failure> {
        self.planner
            .home(assigned.home.as_deref())
            .ok_or_else(needs_sandbox)?;
        let registry_vars = assigned
            .env
            .iter()
            .filter(|(name, _)| name.starts_with(REGISTRY_PREFIX));
        let registries: Vec<RegistryAccess> = registry_vars
            .filter_map(|(_, text)| serde_json::from_str(text).ok())
            .collect();
        // The images are collected where neither the source nor its commands can change them.
        let collected = directory.root().join("images");
        let disk = |error: io::Error| {
            failure(
                FailureCode::Disk,
                format!("could not store an image: {error}"),
            )
        };
        fs::create_dir(&collected).map_err(disk)?;
        let sources: BTreeSet<_> = assigned.images.iter().map(|image| &image.source).collect();
        let pulling = Box::pin(self.pull(assigned, &sources, &registries, &collected));
        cancelled
            .run_until_cancelled(pulling)
            .await
            .ok_or_else(aborted)??;
        let mut logged = 0;
        for source in sources
            .iter()
            .filter(|source| source.in_registry().is_none())
        {
            let planning = Box::pin(self.buildah(assigned, directory, source, &registries));
            let scripts = cancelled
                .run_until_cancelled(planning)
                .await
                .ok_or_else(aborted)??;
            let script = [ShellScript {
                commands: vec![include_str!("buildah.sh").to_owned()],
            }];
            logged = self
                .show(
                    assigned,
                    directory,
                    &Scripts {
                        scripts: &script,
                        ..scripts
                    },
                    cancelled,
                )
                .await
                .map_err(|failure| explain_closed_registry(failure, assigned))?;
            let target = collected.join(source.key());
            fs::rename(directory.temporary().join("image"), target).map_err(disk)?;
        }
        let (code, images_dir) = (directory.code(), directory.code().join(IMAGES));
        blocking(move || {
            remove_if_present(&images_dir).and_then(|()| fs::rename(collected, images_dir))
        })
        .await?;
        assigned
            .images
            .iter()
            .try_for_each(|image| check(&code, image).map_err(|error| unusable(image, &error)))?;
        Ok(logged)
    }

    /// The run of `buildah.sh` for a Dockerfile.
    async fn buildah(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        source: &ImageSource,
        registries: &[RegistryAccess],
    ) -> Result<Scripts<'static>, Failure> {
        let (mut scripts, _) = self.scripts_of(assigned, directory)?;
        let (
            ImageSource::Dockerfile {
                context,
                file,
                target,
                arguments,
            },
            Some(sandbox),
        ) = (source, &mut scripts.sandbox)
        else {
            return Err(needs_sandbox());
        };
        sandbox.users = Some(UserRange {
            may_mount: true,
            ..UserRange::of(assigned.subject.application_id, sandbox.user)
        });
        self.add_network(
            sandbox,
            &super::contained(assigned, directory),
            &OwnPorts::default(),
        )
        .await?;
        // The application's variables have other names there, so that `PATH` and the like do not concern `buildah`.
        let own = assigned
            .env
            .iter()
            .filter(|(name, _)| !name.starts_with(REGISTRY_PREFIX));
        let mut variables = BTreeMap::new();
        let mut secrets = BTreeSet::from(["PM_LOGINS".to_owned()]);
        for (name, value) in arguments.iter().chain(own) {
            let is_secret = assigned.secrets.contains(name);
            let name = format!(
                "{}{name}",
                if is_secret { "PM_SECRET_" } else { "PM_VALUE_" }
            );
            secrets.extend(is_secret.then(|| name.clone()));
            variables.insert(name, value.clone());
        }
        let values = variables.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix("PM_VALUE_")?.to_owned(), value.clone()))
        });
        let (stage, values) = ((file.as_str(), target.as_deref()), values.collect());
        let rewritten = dockerfile::adapt(directory, stage, values, registries).await?;
        sandbox.mounts.extend(rewritten);
        let path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin";
        variables.extend(for_own_script(&assigned.subject, path));
        variables.extend([
            ("PM_LOGINS".to_owned(), logins(registries)),
            ("PM_REGISTRIES".to_owned(), mirrors(registries)),
        ]);
        scripts.secrets = Secrets::part(&mut variables, &secrets);
        scripts.environment = variables;
        scripts.arguments = vec![
            context.clone(),
            file.clone(),
            target.clone().unwrap_or_default(),
        ];
        Ok(scripts)
    }
}

/// Adds the remedy if `buildah` was refused by a registry in a confined network. The operators of a workspace choose
/// its registries, so they are not opened automatically.
fn explain_closed_registry(mut failure: Failure, assigned: &AssignedBuild) -> Failure {
    let is_confined = assigned
        .network
        .as_ref()
        .is_some_and(|network| network.is_confined);
    let refused = failure.output_tail.lines().find_map(|line| {
        let (_, rest) = line
            .split_once("pinging container registry")?
            .1
            .split_once("dial tcp ")?;
        rest.split_once(": connect: connection refused")?
            .0
            .parse::<SocketAddr>()
            .ok()
    });
    if let Some(address) = refused
        && is_confined
    {
        failure.message = format!(
            "{}: if the registry is on a node, an administrator must open it with `pm cluster isolate open {address}`",
            failure.message
        );
    }
    failure
}

/// The name that images have for this node's processor.
pub(super) fn node_architecture() -> String {
    std::env::consts::ARCH
        .replace("x86_64", "amd64")
        .replace("aarch64", "arm64")
}

/// Refuses an image that could not run here, or would lose data.
fn check(package: &Path, image: &ImageSpec) -> io::Result<()> {
    let config = StoredImage::open(package, image)?.config()?;
    let node_arch = node_architecture();
    if !["", &node_arch].contains(&config.architecture.as_str()) {
        return Err(io::Error::other(format!(
            "it is for {:.32?}, but this node has an {node_arch} processor",
            config.architecture
        )));
    }
    image.unlisted_volumes(&config).first().map_or(Ok(()), |path| {
        Err(io::Error::other(format!(
            "its base image has the volume {path}, whose data would be lost: add `VOLUME {path}` to the Dockerfile, or list it under `volumes` or `ephemeral` in the manifest"
        )))
    })
}

/// The logins in the format of `auth.json`.
fn logins(registries: &[RegistryAccess]) -> String {
    let all = registries.iter().filter_map(|access| {
        let (name, password) = access.login.as_ref()?;
        let auth = BASE64_STANDARD.encode(format!("{name}:{}", password.reveal()));
        Some((access.host(), json!({ "auth": auth })))
    });
    json!({ "auths": all.collect::<BTreeMap<_, _>>() }).to_string()
}

/// The mirrors in the format of `registries.conf`. Names without a host mean Docker Hub, as in Docker.
fn mirrors(registries: &[RegistryAccess]) -> String {
    let entries = registries.iter().map(|access| {
        let (prefix, location, insecure) = (&access.registry, access.host(), access.is_local());
        format!("[[registry]]\nprefix = \"{prefix}\"\nlocation = \"{location}\"\ninsecure = {insecure}\n")
    });
    format!(
        "unqualified-search-registries = [\"docker.io\"]\n{}",
        entries.collect::<String>()
    )
}
