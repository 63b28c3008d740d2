//! The requests of clients and pacemakers to an OpenID Connect provider.

mod code;

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use openidconnect::core::{
    CoreAuthDisplay, CoreClaimName, CoreClaimType, CoreClientAuthMethod, CoreGrantType, CoreJsonWebKey,
    CoreJweContentEncryptionAlgorithm, CoreJweKeyManagementAlgorithm, CoreResponseMode, CoreResponseType,
    CoreSubjectIdentifierType,
};
use openidconnect::{
    AdditionalProviderMetadata, AsyncHttpClient, DeviceAuthorizationUrl, HttpRequest, HttpResponse, IssuerUrl,
    ProviderMetadata,
};
use serde::{Deserialize, Serialize};

pub use self::code::{Login, StartedLogin, proof, scopes};

/// How long a provider may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The largest answer; a provider's documents have a few kilobytes.
const ANSWER_MAX_BYTES: usize = 1024 * 1024;

/// The metadata of a provider.
pub type Metadata = ProviderMetadata<
    DeviceMetadata,
    CoreAuthDisplay,
    CoreClientAuthMethod,
    CoreClaimName,
    CoreClaimType,
    CoreGrantType,
    CoreJweContentEncryptionAlgorithm,
    CoreJweKeyManagementAlgorithm,
    CoreJsonWebKey,
    CoreResponseMode,
    CoreResponseType,
    CoreSubjectIdentifierType,
>;

/// The metadata that says whether users without a browser can log in.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct DeviceMetadata {
    /// The endpoint at which such a login starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_authorization_endpoint: Option<DeviceAuthorizationUrl>,
}

impl AdditionalProviderMetadata for DeviceMetadata {}

/// A login at the provider failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ProviderError(pub String);

impl ProviderError {
    /// Includes all causes of `error`.
    pub fn of(error: &dyn std::error::Error) -> Self {
        let mut text = error.to_string();
        let mut cause = error.source();
        while let Some(error) = cause {
            let cause_text = error.to_string();
            if !text.contains(&cause_text) {
                text = format!("{text}: {cause_text}");
            }
            cause = error.source();
        }
        Self(text)
    }
}

/// An HTTP client for providers. It follows no redirects, so that only the provider decides where requests go.
#[derive(Clone, Debug)]
pub struct ProviderClient(reqwest::Client);

impl ProviderClient {
    /// Creates a client for the provider of this issuer.
    ///
    /// # Errors
    /// If the system's certificates cannot be read.
    pub fn new(issuer: &str) -> Result<Self, ProviderError> {
        let mut builder = crate::http::builder().timeout(TIMEOUT);
        if is_loopback(issuer) {
            builder = builder.no_proxy();
        }
        builder.build().map(Self).map_err(|error| ProviderError::of(&error))
    }

    /// Reads the provider's metadata and keys.
    ///
    /// # Errors
    /// If the provider cannot be reached, or its answer is invalid.
    pub async fn discover(&self, issuer: &str) -> Result<Metadata, ProviderError> {
        let issuer = issuer_url(issuer)?;
        Metadata::discover_async(issuer, self).await.map_err(|error| ProviderError::of(&error))
    }
}

/// Parses the URL of an issuer. It must use HTTPS, unless the provider is on the same machine.
///
/// # Errors
/// If the URL is not valid; the text shows an example.
pub fn issuer_url(text: &str) -> Result<IssuerUrl, ProviderError> {
    let is_allowed = text.starts_with("https://") || is_loopback(text);
    if is_allowed && let Ok(url) = IssuerUrl::new(text.to_owned()) {
        return Ok(url);
    }

    Err(ProviderError(format!(
        "`{text}` is not the URL of an issuer, such as https://login.example.com/realms/company"
    )))
}

fn is_loopback(url: &str) -> bool {
    let Ok(url) = reqwest::Url::parse(url) else { return false };
    let Some(host) = url.host_str() else { return false };

    let address: Option<std::net::IpAddr> = host.trim_matches(['[', ']']).parse().ok();
    host == "localhost" || address.is_some_and(|address| address.is_loopback())
}

impl<'c> AsyncHttpClient<'c> for ProviderClient {
    type Error = ProviderError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, ProviderError>> + Send + 'c>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let request = reqwest::Request::try_from(request).map_err(|error| ProviderError::of(&error))?;
            let mut provider_response = self.0.execute(request).await.map_err(|error| ProviderError::of(&error))?;

            let mut response = HttpResponse::new(Vec::new());
            *response.status_mut() = provider_response.status();
            response.headers_mut().clone_from(provider_response.headers());

            while let Some(part) = provider_response.chunk().await.map_err(|error| ProviderError::of(&error))? {
                if response.body().len().saturating_add(part.len()) > ANSWER_MAX_BYTES {
                    return Err(ProviderError(format!("the answer has more than {ANSWER_MAX_BYTES} bytes")));
                }
                response.body_mut().extend_from_slice(&part);
            }
            Ok(response)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn issuer_url_must_use_https_unless_it_is_local() {
        for (url, is_allowed) in [
            ("https://login.example.com/realms/company", true),
            ("http://127.0.0.1:9000", true),
            ("http://[::1]:9000", true),
            ("http://localhost:9000/", true),
            ("http://login.example.com", false),
            ("http://127.0.0.1.example.com", false),
            ("login.example.com", false),
            ("", false),
        ] {
            assert_eq!(issuer_url(url).is_ok(), is_allowed, "{url}");
        }
    }
}
