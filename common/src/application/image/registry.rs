//! The names of images and registries, and the access to a registry.

use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::secret::Secret;
use crate::text::is_alphanumeric_or;

/// The registry of images whose names have no host.
pub const DOCKER_HUB: &str = "docker.io";

/// The prefix of the secret variables in which a build gets each [`RegistryAccess`]. Its commands do not see them.
pub const REGISTRY_PREFIX: &str = "PM_REGISTRY_";

/// The longest name of an image: 255 bytes for the repository, a tag and a digest.
const REFERENCE_MAX_BYTES: usize = 512;

/// The access to a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryAccess {
    /// The host in the names of images.
    pub registry: String,
    /// The host to ask instead.
    pub mirror: Option<String>,
    /// The user name and the password.
    pub login: Option<(String, Secret)>,
}

impl RegistryAccess {
    /// The name of the variable with the access to a registry. The access is sealed under this name too.
    pub fn variable(registry: &str) -> String {
        format!("{REGISTRY_PREFIX}{}", Digest::of(registry.as_bytes()))
    }

    /// The host that gets the requests.
    pub fn host(&self) -> &str {
        self.mirror.as_ref().unwrap_or(&self.registry)
    }

    /// True if the host is on the loopback interface. As in Docker, only such registries are used without TLS.
    pub fn is_local(&self) -> bool {
        let name = self.host().split(':').next().unwrap_or_default();
        name == "localhost" || name.parse().is_ok_and(|address: std::net::Ipv4Addr| address.is_loopback())
    }
}

/// Normalizes the host of a registry, which people also write as a URL; none if it is not a host.
pub fn registry_name(text: &str) -> Option<String> {
    let text = text.trim().to_ascii_lowercase();
    let host = text.split_once("://").map_or(text.as_str(), |(_, rest)| rest);
    let host = host.trim_end_matches('/').trim_end_matches("/v1").trim_end_matches("/v2");
    if ["index.docker.io", "registry-1.docker.io", "hub.docker.com"].contains(&host) {
        return Some(DOCKER_HUB.to_owned());
    }

    let (name, port) = host.split_once(':').unwrap_or((host, "443"));
    let is_host = (1..=253).contains(&name.len()) && is_alphanumeric_or(name, "-.") && port.parse::<u16>().is_ok();
    is_host.then(|| host.to_owned())
}

/// True if the text has the form `[HOST/]NAME[:TAG][@DIGEST]`.
pub fn is_reference(text: &str) -> bool {
    let is_part = |part: &str| part.starts_with(|first: char| first.is_ascii_alphanumeric());
    text.len() <= REFERENCE_MAX_BYTES
        && text.split(['/', ':', '@']).all(is_part)
        && text.split('@').skip(1).all(|digest| digest.starts_with("sha256:"))
        && is_alphanumeric_or(text, "-_./:@")
}

/// The name of an image without its tag and its digest.
pub fn repository(image: &str) -> &str {
    let name = image.split(['@', ' ']).next().unwrap_or(image);
    name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(name, _)| name)
}
