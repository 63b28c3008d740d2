//! Logs in at a provider with a browser, which returns with a code.
//!
//! The cluster is a public client (RFC 8252). The code verifier protects a stolen code, and the nonce protects a stolen
//! ID token: the nonce is the hash of the session's future token.

use common::api::sessions::LogInProof;
use common::digest::Digest;
use common::secret::Secret;
use openidconnect::core::{CoreAuthenticationFlow, CoreClient, CoreTokenResponse};
use openidconnect::{
    AuthorizationCode, ClientId, CsrfToken, Nonce, OAuth2TokenResponse as _, PkceCodeChallenge, PkceCodeVerifier,
    RedirectUrl, Scope,
};

use super::{Metadata, ProviderClient, ProviderError};

/// The scopes to request in addition to `openid`.
const SCOPES: [&str; 3] = ["email", "profile", "groups"];

/// A provider, and where its logins return to.
#[derive(Clone, Debug)]
pub struct Login {
    /// The provider's metadata.
    pub metadata: Metadata,
    /// The cluster's client ID at the provider.
    pub client: String,
    /// The redirect URI.
    pub redirect_uri: String,
}

/// A login in progress.
#[derive(Debug)]
pub struct StartedLogin {
    /// The URL to open in the browser.
    pub url: String,
    /// The `state` parameter that the browser sends back, which identifies this login.
    pub state: String,
    /// Proves that the code is redeemed by the program that requested it.
    pub verifier: Secret,
}

/// The scopes that the provider supports; some providers reject any other scope.
pub fn scopes(metadata: &Metadata) -> Vec<Scope> {
    metadata
        .scopes_supported()
        .into_iter()
        .flatten()
        .filter(|scope| SCOPES.contains(&scope.as_str()))
        .cloned()
        .collect()
}

/// The ID token, which the provider has signed.
///
/// # Errors
/// If the provider does not say who logged in.
pub fn proof(response: &CoreTokenResponse) -> Result<LogInProof, ProviderError> {
    let token = response
        .extra_fields()
        .id_token()
        .ok_or_else(|| ProviderError("the identity provider returned no ID token".to_owned()))?;
    Ok(LogInProof::Provider {
        id_token: Secret::new(token.to_string()),
        access_token: Some(Secret::new(response.access_token().secret().clone())),
    })
}

impl Login {
    /// Starts a login that makes the token with this hash valid.
    ///
    /// # Errors
    /// If `redirect_uri` is not a URL.
    pub fn begin(self, login: &Digest) -> Result<StartedLogin, ProviderError> {
        let scopes = scopes(&self.metadata);
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let nonce = Nonce::new(login.as_str().to_owned());
        let redirect_uri = self.redirect_url()?;

        let client_id = ClientId::new(self.client);
        let (url, state, _) = CoreClient::from_provider_metadata(self.metadata, client_id, None)
            .set_redirect_uri(redirect_uri)
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, CsrfToken::new_random, || nonce)
            .add_scopes(scopes)
            .set_pkce_challenge(challenge)
            .url();

        Ok(StartedLogin { url: url.into(), state: state.into_secret(), verifier: Secret::new(verifier.into_secret()) })
    }

    /// Redeems the code for the ID token.
    ///
    /// # Errors
    /// If the provider refuses, with its reason.
    pub async fn finish(
        self,
        http: &ProviderClient,
        code: String,
        verifier: &Secret,
    ) -> Result<LogInProof, ProviderError> {
        let redirect_uri = self.redirect_url()?;
        let client_id = ClientId::new(self.client);
        let client = CoreClient::from_provider_metadata(self.metadata, client_id, None).set_redirect_uri(redirect_uri);

        let request = client
            .exchange_code(AuthorizationCode::new(code))
            .map_err(|error| ProviderError::of(&error))?
            .set_pkce_verifier(PkceCodeVerifier::new(verifier.reveal().to_owned()));
        let response = request.request_async(http).await.map_err(|error| ProviderError::of(&error))?;
        proof(&response)
    }

    fn redirect_url(&self) -> Result<RedirectUrl, ProviderError> {
        RedirectUrl::new(self.redirect_uri.clone()).map_err(|error| ProviderError::of(&error))
    }
}
