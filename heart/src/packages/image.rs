//! Container images on a node: from the layers in a package to a process.
//!
//! ```text
//! package: .pm-images/<key>/{manifest.json, <digest>…} ──unpack──► the tree of a version ──► the root of a sandbox
//! ```
//! A package has the layers as the registry or the builder wrote them, which keeps owners and hard links without
//! another format. In a package with parts, all images have their layers in `.pm-images/blobs`, so that a layer is the
//! same part whatever its image is called. Nothing in the layers is trusted. `launch` turns the configuration into a sandbox, and `volumes`
//! fills new volumes.

pub(crate) mod accounts;
pub(crate) mod volumes;

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::{PermissionsExt as _, fchown};
use std::path::Path;
use std::sync::Once;
use std::time::SystemTime;

use common::application::image::{Capability, ImageConfig, ImageSpec};
use common::instance::{Failure, FailureCode};
use common::peers::AssignedNetwork;
use host::{remove_if_present, set_owner};
use node::registry::{CONFIG_MAX_BYTES, LAYERS_MAX};
use package::{ImageTree, Limits, Owners, UnpackError};
use rustix::fs::OFlags;
use rustix::io::Errno;
use rustix::process::geteuid;
use serde::Deserialize;

use self::accounts::Account;
use crate::config::{Isolation, SandboxSettings, ToolchainChannel};
use crate::failure::failure;
use crate::machine::directories::{WorkDirectory, has_builder};
use crate::machine::kernel;
use crate::machine::tools::find_tool;
use crate::records;
use crate::sandbox::{descriptor_path, open_below};

pub(crate) use package::IMAGES_DIRECTORY;

/// The directory in [`IMAGES_DIRECTORY`] with the layers and configurations of all images.
const SHARED_BLOBS: &str = "blobs";

/// The file that lists the parts of an image.
pub(crate) const MANIFEST: &str = "manifest.json";

/// The capabilities of this node.
pub(crate) fn capabilities(settings: &SandboxSettings, heart_directory: &Path) -> impl Iterator<Item = Capability> {
    let isolation = settings.isolation;
    let gets_builder = settings.toolchains != ToolchainChannel::Off || has_builder(heart_directory);
    let as_root = |program| geteuid().is_root() && find_tool(program).is_some();
    let can_isolate = isolation != Isolation::None && supports_own_networks() && kernel::can_confine();
    [
        (Capability::Compose, true),
        (Capability::ServerCopies, true),
        (Capability::Network, supports_own_networks()),
        (Capability::Isolation, can_isolate),
        (Capability::AirGap, can_isolate),
        (Capability::Dockerfiles, (geteuid().is_root() && gets_builder) || as_root("dockerd")),
        // The layer covers only `/usr`, so `/bin` and `/lib` must be in it.
        (Capability::Apt, as_root("apt-get") && Path::new("/lib").is_symlink()),
    ]
    .into_iter()
    .filter_map(|(ability, is_available)| is_available.then_some(ability))
}

/// The name that images have for this node's processor.
pub(crate) fn node_architecture() -> String {
    std::env::consts::ARCH.replace("x86_64", "amd64").replace("aarch64", "arm64")
}

/// The failure on a node that cannot isolate applications.
pub(crate) fn needs_sandbox() -> Failure {
    let text = "images, `apt` and `port` need a sandbox, which this node lacks: `pm node show` says why";
    failure(FailureCode::Unsupported, text)
}

#[derive(Debug, Deserialize)]
struct Manifest {
    config: Blob,
    layers: Vec<Blob>,
}

#[derive(Debug, Deserialize)]
struct Blob {
    digest: String,
}

/// The name of the file with a part of an image; none for an invalid digest.
pub(crate) fn blob_name(digest: &str) -> Option<&str> {
    let (_, digits) = digest.split_once(':')?;
    (!digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_hexdigit())).then_some(digits)
}

/// An image in a package.
#[derive(Debug)]
pub(crate) struct StoredImage<'a> {
    spec: &'a ImageSpec,
    package: File,
    manifest: Manifest,
}

/// The place for the files of an image.
#[derive(Debug)]
pub(crate) struct UnpackTarget<'a> {
    /// The directory to create.
    pub(crate) root: &'a Path,
    pub(crate) owners: Option<Owners>,
    /// The limits for all layers together.
    pub(crate) limits: Limits,
    /// The time for files of the source.
    pub(crate) deployed: SystemTime,
}

/// Applies a layer to a tree, given the name of its file, and that file.
pub(crate) type ApplyLayer<'a> = &'a dyn Fn(&mut ImageTree, &str, File) -> Result<(), UnpackError>;

impl Blob {
    fn name(&self) -> io::Result<&str> {
        Ok(blob_name(&self.digest).ok_or(io::ErrorKind::InvalidData)?)
    }
}

impl<'a> StoredImage<'a> {
    /// Opens an image in an unpacked package.
    pub(crate) fn open(package: &Path, spec: &'a ImageSpec) -> io::Result<Self> {
        let package = File::open(package)?;
        let manifest: Manifest =
            serde_json::from_slice(&read_small(open_part(&package, &spec.source.key(), MANIFEST)?)?)?;
        if manifest.layers.len() > LAYERS_MAX {
            return Err(io::Error::other(format!("it has more than {LAYERS_MAX} layers")));
        }
        Ok(Self { spec, package, manifest })
    }

    fn open_blob(&self, blob: &Blob) -> io::Result<File> {
        match open_part(&self.package, &self.spec.source.key(), blob.name()?) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                open_part(&self.package, SHARED_BLOBS, blob.name()?)
            }
            opened => opened,
        }
    }

    /// The image's configuration.
    pub(crate) fn config(&self) -> io::Result<ImageConfig> {
        Ok(serde_json::from_slice(&read_small(self.open_blob(&self.manifest.config)?)?)?)
    }

    /// Copies the configuration to the directory of an instance or a command, which outlives the package.
    pub(crate) fn save_config(&self, directory: &WorkDirectory) -> io::Result<()> {
        fs::write(directory.image_config(), read_small(self.open_blob(&self.manifest.config)?)?)
    }

    /// Applies its layers, and adds the files of the source. The caller must remove the directory after an error.
    pub(crate) fn unpack(&self, target: &UnpackTarget<'_>, apply_layer: ApplyLayer<'_>) -> io::Result<()> {
        fs::create_dir(target.root)?;
        fs::set_permissions(target.root, Permissions::from_mode(0o755))?;
        set_owner(target.root, target.owners.map(|owners| owners.root))?;

        let mut tree = ImageTree::open(target.root, target.owners, target.limits)?;
        for layer in &self.manifest.layers {
            apply_layer(&mut tree, layer.name()?, self.open_blob(layer)?).map_err(io::Error::other)?;
        }

        let account = accounts::find(&tree, self.spec, &self.config()?)?;
        let owner = target.owners.map(|owners| owners.host_id(account.user.into()));
        if account.user != 0
            && let Some(owners) = target.owners
        {
            give_run_directory(&mut tree, owners, &account)?;
        }

        for (sandbox_path, source) in &self.spec.files {
            let opened = open_below(&self.package, Path::new(source), OFlags::NONBLOCK);
            // The first files of a volume are often ignored, so they are not part of the source.
            if matches!(opened, Err(Errno::NOENT))
                && self.spec.volumes.iter().any(|volume| volume.path == *sandbox_path)
            {
                continue;
            }

            let copied = opened.map_err(io::Error::from).and_then(|source| {
                tree.replace(Path::new(sandbox_path), |path| {
                    if source.metadata()?.is_dir() {
                        return package::copy_tree(&descriptor_path(&source), path, target.deployed, owner);
                    }
                    fs::copy(descriptor_path(&source), path).and_then(|_| set_owner(path, owner))
                })
            });
            copied.map_err(|error| {
                io::Error::other(format!("could not copy `{source}` of the source to {sandbox_path}: {error}"))
            })?;
        }

        Ok(())
    }
}

/// Gives `/run` to the image's user. s6-overlay does this with a set-user-ID program, which does not work here.
fn give_run_directory(tree: &mut ImageTree, owners: Owners, account: &Account) -> io::Result<()> {
    let path = Path::new("run");
    let run = tree.resolve(path, OFlags::DIRECTORY).or_else(|_| {
        tree.replace(path, |path| fs::create_dir(path))?;
        let created = tree.resolve(path, OFlags::DIRECTORY)?;
        created.set_permissions(Permissions::from_mode(0o755))?;
        io::Result::Ok(created)
    })?;
    let [user, group] = [account.user, account.group].map(|id| Some(owners.host_id(id.into())));
    fchown(run, user, group)
}

/// The configuration that [`StoredImage::save_config`] has saved.
pub(crate) fn saved_config(directory: &WorkDirectory) -> io::Result<ImageConfig> {
    records::read(&directory.image_config())
}

/// The failure of an image that could not be read or unpacked.
pub(crate) fn unusable(spec: &ImageSpec, error: &io::Error) -> Failure {
    let text = format!("could not use the image {}: {}", spec.source, host::error_chain(error));
    failure(FailureCode::PackageRefused, text)
}

/// Moves the layers and configurations of a build's images into one directory.
pub(crate) fn share_blobs(package: &Path) -> io::Result<()> {
    let images: Vec<_> = fs::read_dir(package.join(IMAGES_DIRECTORY))?.collect::<io::Result<_>>()?;
    let shared = package.join(IMAGES_DIRECTORY).join(SHARED_BLOBS);
    fs::create_dir(&shared)?;

    for image in images {
        // A builder may have left a link in place of its directory.
        if !image.file_type()?.is_dir() {
            continue;
        }
        for blob in fs::read_dir(image.path())?.collect::<io::Result<Vec<_>>>()? {
            if blob.file_name() != MANIFEST && blob.file_type()?.is_file() {
                fs::rename(blob.path(), shared.join(blob.file_name()))?;
                // Renaming does nothing if both names are links to the same file.
                remove_if_present(&blob.path())?;
            }
        }
    }
    Ok(())
}

fn open_part(package: &File, directory: &str, name: &str) -> io::Result<File> {
    let path = Path::new(IMAGES_DIRECTORY).join(directory).join(name);
    Ok(open_below(package, &path, OFlags::NONBLOCK)?)
}

fn read_small(file: File) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    file.take(CONFIG_MAX_BYTES).read_to_end(&mut text)?;
    Ok(text)
}

/// True if this machine has what own networks need.
pub(crate) fn supports_own_networks() -> bool {
    let has_tool = |name| find_tool(name).is_some();
    if !has_tool("ip") {
        return false;
    }
    if geteuid().is_root() { has_tool("nft") } else { has_tool("pasta") && can_open_tun() }
}

/// True if this user can open `/dev/net/tun`. The first failure is logged.
fn can_open_tun() -> bool {
    static WARNING: Once = Once::new();

    let opened = File::options().read(true).write(true).open("/dev/net/tun");
    if let Err(error) = &opened {
        WARNING.call_once(|| {
            tracing::warn!(
                %error,
                "passt is installed, but own networks do not work, because this user cannot open /dev/net/tun: \
                 run `sudo chmod 666 /dev/net/tun`, and restart the agent"
            );
        });
    }
    opened.is_ok()
}

/// The port of an image that names none. It is in `PORT` too.
pub(crate) const DEFAULT_PORT: u16 = 8080;

/// The port on which a program listens in its own network; none if it uses the allocated one.
pub(crate) fn own_port(network: Option<&AssignedNetwork>, directory: &WorkDirectory) -> Option<u16> {
    let image_port = || saved_config(directory).ok()?.port();
    let network = network.filter(|network| !network.uses_allocated_port)?;
    Some(network.port.or_else(image_port).unwrap_or(DEFAULT_PORT))
}
