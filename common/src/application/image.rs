//! Container images: what a manifest says about them, and how a version uses them.
//!
//! ```text
//! tag ──pacemaker──► digest, volumes, port ──build──► layers in the package ──heart──► the root of a sandbox
//! Dockerfile ─────────────────────────────BuildKit──►
//! ```
//! To read how an image is deployed, read `pacemaker/src/duties/images.rs`, `heart/src/builds/build/images.rs` and
//! `heart/src/packages/image.rs`, in this order.

mod config;
pub mod container;
pub mod dockerfile;
pub mod interpolation;
mod registry;
mod volume;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::application::{InstanceTypeSpec, Program, RuntimeSpec, VersionSpec};
use crate::digest::Digest;
use crate::time::Span;

pub use super::image_path::absolute_path;
pub use config::{HealthCommand, ImageConfig, is_http_port};
pub use container::{ContainerSpec, Readiness, RestartPolicy};
pub use registry::{DOCKER_HUB, REGISTRY_PREFIX, RegistryAccess, is_reference, registry_name, repository};
pub use volume::{VOLUMES, VOLUMES_MAX, Volume, is_disposable};

/// The key of notices about images in the response to a deployment.
pub const NOTICE_KEY: &str = "images";

/// The default start timeout of images. Many migrate their database first.
pub const START_TIMEOUT: Span = Span::seconds(180);

/// The default grace period of images, as in Docker. Some ignore the signal, and requests wait meanwhile.
pub const STOP_GRACE: Span = Span::seconds(10);

/// An ability that nodes report as a version of the image runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// Running images, and types with `port` or `public`.
    Images,
    /// Giving an instance its own network.
    Network,
    /// Building Dockerfiles, whose stored name is `buildah`, after a former builder.
    Dockerfiles,
    /// Installing Debian packages for one application.
    Apt,
    /// Running images with the parameters of [`ContainerSpec`].
    Compose,
    /// Confining the networks and the system calls of applications.
    Isolation,
    /// Giving a process a network without a way out.
    AirGap,
    /// Fetching and mounting toolchains.
    Toolchains,
    /// Preferring the machine's own tools while they are supported, as `pm dev` does.
    OwnTools,
    /// Keeping the copies of a managed PostgreSQL as servers of their own.
    ServerCopies,
}

impl Capability {
    /// The version of the image runtime that stands for this capability.
    pub const fn version(self) -> &'static str {
        match self {
            Self::Images => "1",
            Self::Network => "network",
            Self::Dockerfiles => "buildah",
            Self::Apt => "apt",
            Self::Compose => "compose",
            Self::Isolation => "isolation",
            Self::AirGap => "air-gap",
            Self::Toolchains => "toolchains",
            Self::OwnTools => "own-tools",
            Self::ServerCopies => "server-copies",
        }
    }

    /// The capability's requirements, to complete "a node needs …".
    pub const fn needs(self) -> &'static str {
        match self {
            Self::Images | Self::Compose | Self::ServerCopies => "a newer `pm`",
            Self::Network => {
                "iproute2 and nftables (`pm runtime add network`), or, if the agent is not root, passt and permission \
                 to open /dev/net/tun (`sudo chmod 666 /dev/net/tun`)"
            }
            Self::Dockerfiles => "an agent that runs as root, and either toolchains or Docker",
            Self::Isolation | Self::AirGap => {
                "a current `pm` whose agent runs as root and has sandboxes, and iproute2 and nftables \
                 (`pm runtime add network`)"
            }
            Self::Toolchains | Self::OwnTools => {
                "a current `pm` that has sandboxes, Python 3.10 or later (`pm runtime add python`), and no \
                 `toolchains: off` in its configuration"
            }
            Self::Apt => "apt-get and an agent that runs as root",
        }
    }
}

/// The image of an instance type, and what the manifest changes in its configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageSpec {
    /// The origin of the image.
    pub source: ImageSource,
    /// A launch command that replaces the entrypoint; empty for none.
    pub entrypoint: Option<String>,
    /// A launch command that replaces the command.
    pub command: Option<String>,
    /// `USER[:GROUP]`, as names or numbers.
    pub user: Option<String>,
    /// The working directory.
    pub directory: Option<String>,
    /// The persistent directories.
    pub volumes: Vec<Volume>,
    /// The volumes of the image that do not persist.
    pub ephemeral: Vec<String>,
    /// Files and directories of the source, by their paths in the image.
    pub files: BTreeMap<String, String>,
    /// The health check that replaces the image's; none is made if it has no arguments.
    pub health: Option<HealthCommand>,
    /// True if process 1 is the platform's, as with Docker's `--init`.
    pub has_init: bool,
    /// True if `${NAME}` in the type's variables refers to settings.
    pub interpolates: bool,
    /// True if a newer image with the same tag is deployed automatically.
    pub is_updated: bool,
    /// The container's own variables and files, and its lifetime.
    #[serde(default, skip_serializing_if = "ContainerSpec::is_usual")]
    pub container: ContainerSpec,
}

/// The origin of an image.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ImageSource {
    /// A registry.
    Registry {
        /// The name as the manifest has it.
        reference: String,
        /// The digest that the name had when the version was deployed.
        digest: Option<String>,
    },
    /// A Dockerfile in the source.
    Dockerfile {
        /// The directory with the files to build.
        context: String,
        /// The Dockerfile, relative to the source.
        file: String,
        /// The stage to build.
        target: Option<String>,
        /// The build arguments.
        arguments: BTreeMap<String, String>,
    },
}

/// An image in a registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegistryImage<'a> {
    /// The image's name in the registry.
    pub reference: &'a str,
    /// The image's digest, once it is pinned.
    pub digest: Option<&'a str>,
}

impl ImageSource {
    /// The name of its directory in a package. Stored packages depend on how it is computed.
    pub fn key(&self) -> String {
        let text = match self {
            Self::Registry { reference, .. } => serde_json::json!([reference]),
            Self::Dockerfile { context, file, target, arguments } => {
                serde_json::json!([context, file, target, arguments])
            }
        };
        Digest::of(text.to_string().as_bytes()).as_str().chars().take(16).collect()
    }

    /// The image's name in a registry, and its digest once it is pinned.
    pub fn in_registry(&self) -> Option<RegistryImage<'_>> {
        match self {
            Self::Registry { reference, digest } => Some(RegistryImage { reference, digest: digest.as_deref() }),
            Self::Dockerfile { .. } => None,
        }
    }

    /// True for a Dockerfile.
    pub const fn is_built(&self) -> bool {
        matches!(self, Self::Dockerfile { .. })
    }
}

/// `nginx:1 (sha256:1a2b3c4d5e6f)`, or the path of the Dockerfile.
impl fmt::Display for ImageSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Registry { reference, digest: Some(digest) } if !reference.contains('@') => {
                write!(f, "{reference} ({digest:.19})")
            }
            Self::Registry { reference: name, .. } | Self::Dockerfile { file: name, .. } => f.write_str(name),
        }
    }
}

impl RuntimeSpec {
    /// The runtime's image, if it runs one.
    pub fn image(&self) -> Option<&ImageSpec> {
        match &self.program {
            Program::Image(image) => Some(image),
            Program::Environment | Program::Command { .. } | Program::Static { .. } | Program::Unsupported => None,
        }
    }
}

impl InstanceTypeSpec {
    /// True if its instances get their own network, on nodes that support that.
    pub fn wants_network(&self) -> bool {
        self.runtime.image().is_some() || self.sandbox.port.is_some() || self.sandbox.has_own_network
    }

    /// The name of its image in a registry.
    pub fn image_reference(&self) -> Option<&str> {
        Some(self.runtime.image()?.source.in_registry()?.reference)
    }

    /// Forgets the digest of its tag, so that the registry is asked again.
    pub fn unpin(&mut self) {
        if let Program::Image(image) = &mut self.runtime.program
            && let ImageSource::Registry { digest, .. } = &mut image.source
        {
            *digest = None;
        }
    }

    /// Takes the volumes and the port of the same type in another release, and its digest if the tag is the same.
    pub fn pin_like(&mut self, other: &Self) {
        let has_same_tag = self.image_reference() == other.image_reference();
        let (Program::Image(image), Some(pinned)) = (&mut self.runtime.program, other.runtime.image()) else {
            return;
        };

        if has_same_tag {
            image.source = pinned.source.clone();
        }
        image.volumes.clone_from(&pinned.volumes);
        self.standalone |= other.standalone && self.sandbox.port.is_none();
        self.sandbox.port = self.sandbox.port.or(other.sandbox.port);
    }

    /// Records the digest of its tag, and takes the volumes and the port from the image's configuration.
    pub fn pin(&mut self, resolved: &str, config: &ImageConfig) {
        let Program::Image(image) = &mut self.runtime.program else {
            return;
        };

        if let ImageSource::Registry { digest, .. } = &mut image.source {
            *digest = Some(resolved.to_owned());
        }

        let unlisted = image.unlisted_volumes(config);
        image.volumes.extend(unlisted.iter().filter_map(|path| Volume::parse(path, &self.name)));

        let port = self.sandbox.port.or_else(|| config.port());
        self.standalone |= self.sandbox.is_private && port.is_none();
        self.sandbox.port = if self.standalone { None } else { port };
    }
}

impl VersionSpec {
    /// The images of its types.
    pub fn images(&self) -> impl Iterator<Item = &ImageSpec> {
        self.instance_types.iter().filter_map(|spec| spec.runtime.image())
    }

    /// The images that its build pulls or builds, each once.
    pub fn image_sources(&self) -> BTreeSet<&ImageSource> {
        self.images().map(|image| &image.source).collect()
    }

    /// The abilities that a node needs to build it.
    pub fn build_capabilities(&self) -> impl Iterator<Item = Capability> {
        let has_apt = self.prepare.as_ref().is_some_and(|prepare| !prepare.apt.is_empty());
        [
            (self.images().next().is_some(), Capability::Images),
            (self.images().any(|image| image.source.is_built()), Capability::Dockerfiles),
            (has_apt, Capability::Apt),
            (self.instance_types.iter().any(|spec| spec.placement.needs_air_gap), Capability::AirGap),
        ]
        .into_iter()
        .filter_map(|(is_needed, capability)| is_needed.then_some(capability))
    }
}
