//! The client for registries of container images. Pacemakers resolve tags with it, and hearts pull layers.

use std::path::Path;
use std::time::Duration;

use common::application::image::{ImageConfig, RegistryAccess};
use common::assignment::IMAGES_MAX_BYTES;
use common::size::ByteSize;
use futures_util::StreamExt as _;
use oci_client::client::{ClientConfig, ClientProtocol};
use oci_client::errors::{OciDistributionError, OciErrorCode};
pub use oci_client::manifest::OciDescriptor;
use oci_client::manifest::OciImageManifest;
use oci_client::secrets::RegistryAuth;
use oci_client::{Client, Reference};
use reqwest::StatusCode;
use reqwest::header::WWW_AUTHENTICATE;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use crate::retry::{is_transient_status, retry};

/// The largest configuration. Its history makes it large, but rarely more than 100 kB.
pub const CONFIG_MAX_BYTES: u64 = 4 << 20;

/// The most layers: four times as many as Docker supports.
pub const LAYERS_MAX: usize = 512;

/// The time limit for a registry to accept a connection, or to send more.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Why an image is unavailable. The messages do not repeat responses, which may come from any local port.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum RegistryError {
    #[error("this is not a valid image name: letters before the tag must be lower-case")]
    Name,
    #[error("{0} has no such image or tag, or not for this processor")]
    NotFound(String),
    #[error(
        "{0} refused access: check the name, and for a private image, run `pm workspace registry add {0} \
         --username NAME`"
    )]
    Denied(String),
    #[error(
        "{0} refuses more requests for now (429): log in with `pm workspace registry add {0} --username NAME`, or \
         use a mirror"
    )]
    RateLimited(String),
    #[error("{0} responded with {1}")]
    Status(String, StatusCode),
    #[error("could not reach {0}: {1}")]
    Unreachable(String, String),
    #[error("{0} did not respond with a valid image")]
    Invalid(String),
    #[error(
        "it has {} compressed in {layers} layers, but the limits are {} and {LAYERS_MAX} layers",
        ByteSize(*bytes),
        ByteSize(IMAGES_MAX_BYTES)
    )]
    TooLarge { bytes: u64, layers: usize },
    #[error("could not write a layer")]
    Write(#[source] std::io::Error),
}

impl RegistryError {
    fn is_transient(&self) -> bool {
        matches!(self, Self::RateLimited(_) | Self::Unreachable(..))
            || matches!(self, Self::Status(_, status) if is_transient_status(*status))
    }
}

/// An image in a registry.
pub struct RemoteImage {
    client: Client,
    reference: Reference,
    login: RegistryAuth,
    is_local: bool,
}

// Leaves out the login.
common::debug_fields!(RemoteImage, reference);

impl RemoteImage {
    /// The registry that is asked for the image.
    pub fn registry(&self) -> &str {
        self.reference.resolve_registry()
    }

    /// The image with a name, for which one of `registries` may have a login or a mirror.
    ///
    /// # Errors
    /// If the name is invalid.
    pub fn new(name: &str, registries: &[RegistryAccess]) -> Result<Self, RegistryError> {
        let mut reference: Reference = name.parse().map_err(|_| RegistryError::Name)?;
        let registry = reference.registry().to_ascii_lowercase();
        let configured = registries.iter().find(|access| access.registry == registry).cloned();
        let access = configured.unwrap_or(RegistryAccess { registry, mirror: None, login: None });
        if let Some(mirror) = &access.mirror {
            reference.set_mirror_registry(mirror.clone());
        }

        let is_local = access.is_local();
        let client = Client::new(ClientConfig {
            protocol: if is_local { ClientProtocol::Http } else { ClientProtocol::Https },
            connect_timeout: Some(TIMEOUT),
            read_timeout: Some(TIMEOUT),
            ..ClientConfig::default()
        });
        let login = access.login.map_or(RegistryAuth::Anonymous, |(name, password)| {
            RegistryAuth::Basic(name, password.reveal().to_owned())
        });

        Ok(Self { client, reference, login, is_local })
    }

    /// The name of an image without its registry and its tag, as webhooks have it.
    pub fn repository(name: &str) -> Option<String> {
        Some(name.parse::<Reference>().ok()?.repository().to_owned())
    }

    /// The digest that the image's tag has now. Docker Hub does not count this as a pull.
    ///
    /// # Errors
    /// If the registry does not have the image, or does not respond.
    pub async fn digest(&self) -> Result<String, RegistryError> {
        self.with_retries(|| async {
            self.client.fetch_manifest_digest(&self.reference, &self.login).await.map_err(|error| self.explain(&error))
        })
        .await
    }

    /// The manifest under a digest, for this machine's processor.
    ///
    /// # Errors
    /// If the manifest is unavailable, or the image is too large for a package.
    pub async fn manifest(&self, digest: &str) -> Result<OciImageManifest, RegistryError> {
        let mut pinned = self.reference.clone_with_digest(digest.to_owned());
        if self.reference.namespace().is_some() {
            pinned.set_mirror_registry(self.reference.resolve_registry().to_owned());
        }

        let pull = || async {
            self.client.pull_image_manifest(&pinned, &self.login).await.map_err(|error| self.explain(&error))
        };
        let (manifest, _) = self.with_retries(pull).await?;

        let bytes = manifest.layers.iter().map(blob_size).fold(0, u64::saturating_add);
        let layers = manifest.layers.len();
        if bytes > IMAGES_MAX_BYTES || layers > LAYERS_MAX {
            return Err(RegistryError::TooLarge { bytes, layers });
        }
        if blob_size(&manifest.config) > CONFIG_MAX_BYTES {
            return Err(self.invalid());
        }

        Ok(manifest)
    }

    /// The configuration under a digest.
    ///
    /// # Errors
    /// The same as [`manifest`](Self::manifest).
    pub async fn config(&self, digest: &str) -> Result<ImageConfig, RegistryError> {
        let manifest = self.manifest(digest).await?;
        self.with_retries(|| async {
            let mut text = Vec::new();
            self.copy_blob(&manifest.config, &mut text).await?;
            serde_json::from_slice(&text).map_err(|_| self.invalid())
        })
        .await
    }

    /// Downloads a part of a manifest to a file, and checks its size and its digest.
    ///
    /// # Errors
    /// If the part is unavailable, or is not what the manifest says.
    pub async fn download(&self, blob: &OciDescriptor, path: &Path) -> Result<(), RegistryError> {
        self.with_retries(|| async {
            let mut file = tokio::fs::File::create(path).await.map_err(RegistryError::Write)?;
            let copied = self.copy_blob(blob, &mut file).await;
            // Flush after a failure too: a pending write must not land in the next attempt's file.
            copied.and(file.flush().await.map_err(RegistryError::Write))
        })
        .await
    }

    async fn copy_blob(&self, blob: &OciDescriptor, out: &mut (impl AsyncWrite + Unpin)) -> Result<(), RegistryError> {
        // Only the digest is passed on, because a descriptor may name any other URL.
        let started = Box::pin(self.client.pull_blob_stream(&self.reference, blob.digest.as_str())).await;
        let mut stream = started.map_err(|error| self.explain(&error))?;

        let mut remaining = blob_size(blob);
        while let Some(chunk) = stream.next().await {
            let chunk = chunk.map_err(|error| self.unreachable(&error))?;
            remaining = remaining.checked_sub(chunk.len() as u64).ok_or_else(|| self.invalid())?;
            out.write_all(&chunk).await.map_err(RegistryError::Write)?;
        }
        Ok(())
    }

    async fn with_retries<T, F>(&self, request: impl Fn() -> F) -> Result<T, RegistryError>
    where
        F: Future<Output = Result<T, RegistryError>>,
    {
        let attempt = || async {
            match Box::pin(request()).await {
                Err(RegistryError::Denied(_)) => {}
                outcome => return outcome,
            }

            // The library continues without a token if it cannot get one, so an outage looks like a refusal.
            self.check_token_service().await?;
            Box::pin(request()).await
        };

        Box::pin(retry(attempt, |outcome| outcome.as_ref().is_err_and(RegistryError::is_transient))).await
    }

    /// Requests a token, if the registry uses them, to learn the status that the library discards.
    async fn check_token_service(&self) -> Result<(), RegistryError> {
        let to_unreachable = |error: reqwest::Error| self.unreachable(&error.without_url());
        let client = crate::http::following_redirects().timeout(TIMEOUT).build().map_err(to_unreachable)?;
        let scheme = if self.is_local { "http" } else { "https" };
        let host = self.reference.resolve_registry();

        let response = client.get(format!("{scheme}://{host}/v2/")).send().await.map_err(to_unreachable)?;
        if is_transient_status(response.status()) {
            return Err(RegistryError::Status(host.to_owned(), response.status()));
        }

        let parameter = |name: &str| {
            let challenge = response.headers().get(WWW_AUTHENTICATE)?.to_str().ok()?;
            let parameters = challenge.strip_prefix("Bearer ")?;
            let (_, value) = parameters.split_once(&format!("{name}=\""))?;
            value.split('"').next()
        };
        let Some(realm) = parameter("realm") else {
            return Ok(());
        };

        let scope = format!("repository:{}:pull", self.reference.repository());
        let query = [("scope", Some(&*scope)), ("service", parameter("service"))];
        let mut request = client.get(realm).query(&query);
        if let RegistryAuth::Basic(name, password) = &self.login {
            request = request.basic_auth(name, Some(password));
        }

        match request.send().await.map_err(to_unreachable)?.status() {
            StatusCode::OK => Ok(()),
            status if is_transient_status(status) => {
                Err(RegistryError::Status(format!("the token service of {host}"), status))
            }
            _ => Err(RegistryError::Denied(self.reference.registry().to_owned())),
        }
    }

    fn invalid(&self) -> RegistryError {
        RegistryError::Invalid(self.reference.registry().to_owned())
    }

    fn unreachable(&self, error: &(dyn std::error::Error + 'static)) -> RegistryError {
        // The outer errors have URLs, which may be signed.
        let cause = std::iter::successors(Some(error), |error| error.source()).last();
        let host = self.reference.resolve_registry().to_owned();
        RegistryError::Unreachable(host, cause.unwrap_or(error).to_string())
    }

    fn explain(&self, error: &OciDistributionError) -> RegistryError {
        use OciDistributionError as Cause;
        let registry = self.reference.registry().to_owned();
        match error {
            Cause::AuthenticationFailure(_)
            | Cause::UnauthorizedError { .. }
            | Cause::ServerError { code: 403, .. } => RegistryError::Denied(registry),
            Cause::ServerError { code: 429, .. } => RegistryError::RateLimited(registry),
            Cause::ImageManifestNotFoundError(_) | Cause::ServerError { code: 404, .. } => {
                RegistryError::NotFound(registry)
            }
            Cause::RegistryError { envelope, .. } => match envelope.errors.first().map(|first| &first.code) {
                Some(OciErrorCode::Denied | OciErrorCode::Unauthorized) => RegistryError::Denied(registry),
                Some(OciErrorCode::Toomanyrequests) => RegistryError::RateLimited(registry),
                _ => RegistryError::NotFound(registry),
            },
            Cause::ServerError { code, .. } => match StatusCode::from_u16(*code) {
                Ok(status) => RegistryError::Status(registry, status),
                Err(_) => self.invalid(),
            },
            Cause::RequestError(error) => self.unreachable(error),
            _ => self.invalid(),
        }
    }
}

/// The size of a layer or a configuration in bytes.
pub fn blob_size(blob: &OciDescriptor) -> u64 {
    u64::try_from(blob.size).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
