//! Checks what an OpenID provider has signed for a login.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr as _;

use common::digest::Digest;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use common::user::UserName;
use node::openid::{Metadata, ProviderClient, ProviderError};
use node::tls::wall_clock;
use openidconnect::core::{
    CoreClient, CoreGenderClaim, CoreIdTokenVerifier, CoreJweContentEncryptionAlgorithm, CoreJwsSigningAlgorithm,
};
use openidconnect::{AccessToken, AdditionalClaims, ClientId, IdToken, Nonce, UserInfoClaims};
use pacemaker_core::records::users::Provider;
use pacemaker_core::users::sessions::Claims;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The greatest age of a token: the time from the last click in the browser to here.
const AGE_MAX: Span = Span::seconds(10 * 60);
/// The most groups of one user; others are ignored.
const GROUPS_MAX: usize = 200;
/// The longest name of a group that can have a role.
const GROUP_MAX_CHARACTERS: usize = 128;

/// The claims that the library does not know.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
struct ExtraClaims {
    #[serde(flatten)]
    claims: BTreeMap<String, Value>,
}

impl AdditionalClaims for ExtraClaims {}

type SignedToken = IdToken<ExtraClaims, CoreGenderClaim, CoreJweContentEncryptionAlgorithm, CoreJwsSigningAlgorithm>;

/// Why a login was refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginRefusal {
    /// The provider failed, or its answer was not valid.
    #[error(transparent)]
    Provider(#[from] ProviderError),
    /// The token was not signed by the provider for this cluster and this login.
    #[error("the token was not signed by the provider for this login ({0})")]
    Token(String),
    /// The provider gives no valid name for a user.
    #[error("the provider gives neither an email address nor a short name that is valid as a user name")]
    Nameless,
}

/// The provider's claims about a user.
#[derive(Debug, Default)]
struct UserClaims {
    email: Option<String>,
    is_verified: bool,
    short_name: Option<String>,
    groups: Option<BTreeSet<String>>,
}

/// A user's name in this cluster, taken from the provider's claims.
struct ClaimedName {
    name: UserName,
    /// True if the name is an email address that the provider has verified.
    is_verified: bool,
}

/// Checks the provider's signature on a token, and the token's audience and age. Returns the user.
pub(crate) async fn check(
    provider: &Provider,
    id_token: &Secret,
    access_token: Option<&Secret>,
    login: &Digest,
) -> Result<(UserName, Claims), LoginRefusal> {
    let token = SignedToken::from_str(id_token.reveal()).map_err(login_refusal)?;
    let http = ProviderClient::new(&provider.issuer)?;
    let metadata = http.discover(&provider.issuer).await?;

    let client = ClientId::new(provider.client.clone());
    let verifier =
        CoreIdTokenVerifier::new_public_client(client.clone(), metadata.issuer().clone(), metadata.jwks().clone())
            .set_allowed_algs(metadata.id_token_signing_alg_values_supported().clone())
            .set_issue_time_verifier_fn(|issued| {
                let issued = u64::try_from(issued.timestamp_millis()).unwrap_or_default();
                let is_recent = wall_clock() < Timestamp(issued).after(AGE_MAX);
                if is_recent { Ok(()) } else { Err("it is too old".to_owned()) }
            });
    // Logins without a browser get a token without a nonce.
    let check_nonce = |nonce: Option<&Nonce>| match nonce {
        Some(nonce) if nonce.secret() != login.as_str() => Err("it is for another login".to_owned()),
        Some(_) | None => Ok(()),
    };
    let signed_claims = token.claims(&verifier, check_nonce).map_err(login_refusal)?;

    let mut user = UserClaims {
        email: signed_claims.email().map(|email| email.to_string()),
        is_verified: signed_claims.email_verified().unwrap_or_default(),
        short_name: signed_claims.preferred_username().map(|name| name.to_string()),
        groups: groups(signed_claims.additional_claims(), &provider.groups_claim),
    };
    if let Some(token) = access_token
        && (user.groups.is_none() || user.email.is_none())
    {
        let user_info: Option<UserInfoClaims<ExtraClaims, CoreGenderClaim>> =
            fetch_user_info(&http, metadata, client, token, signed_claims.subject()).await?;
        if let Some(user_info) = user_info {
            user.fill_from_user_info(&user_info, &provider.groups_claim);
        }
    }

    let subject = format!("{} {}", provider.issuer, signed_claims.subject().as_str());
    let ClaimedName { name, is_verified } = user.name().ok_or(LoginRefusal::Nameless)?;
    let is_verified = is_verified || provider.trusts_addresses;
    let claims = Claims {
        subject,
        is_verified,
        groups: user.groups.unwrap_or_default(),
        token_digest: Digest::of(id_token.reveal().as_bytes()),
    };
    Ok((name, claims))
}

/// Requests the claims that are not in the signed token; none if the provider does not support this.
async fn fetch_user_info(
    http: &ProviderClient,
    metadata: Metadata,
    client: ClientId,
    token: &Secret,
    subject: &openidconnect::SubjectIdentifier,
) -> Result<Option<UserInfoClaims<ExtraClaims, CoreGenderClaim>>, LoginRefusal> {
    let client = CoreClient::from_provider_metadata(metadata, client, None);
    let token = AccessToken::new(token.reveal().to_owned());
    let Ok(request) = client.user_info(token, Some(subject.clone())) else {
        return Ok(None);
    };

    let user_info = request.request_async(http).await.map_err(|error| ProviderError::of(&error))?;
    Ok(Some(user_info))
}

impl UserClaims {
    fn fill_from_user_info(&mut self, user_info: &UserInfoClaims<ExtraClaims, CoreGenderClaim>, groups_claim: &str) {
        if self.email.is_none() {
            self.email = user_info.email().map(|email| email.to_string());
            self.is_verified = user_info.email_verified().unwrap_or_default();
        }
        if self.short_name.is_none() {
            self.short_name = user_info.preferred_username().map(|name| name.to_string());
        }
        if self.groups.is_none() {
            self.groups = groups(user_info.additional_claims(), groups_claim);
        }
    }

    /// The email address, or else the short name; none if neither is a valid user name.
    fn name(&self) -> Option<ClaimedName> {
        let parse = |text: &Option<String>| text.as_ref()?.parse::<UserName>().ok();
        if let Some(name) = parse(&self.email) {
            return Some(ClaimedName { name, is_verified: self.is_verified });
        }

        let name = parse(&self.short_name)?;
        Some(ClaimedName { name, is_verified: false })
    }
}

fn groups(extra: &ExtraClaims, claim: &str) -> Option<BTreeSet<String>> {
    let can_have_role =
        |text: &&str| text.chars().count() <= GROUP_MAX_CHARACTERS && !text.chars().any(char::is_control);
    let text = |value: &Value| value.as_str().filter(can_have_role).map(str::to_owned);
    match extra.claims.get(claim)? {
        Value::Array(groups) => Some(groups.iter().filter_map(text).take(GROUPS_MAX).collect()),
        value => Some(text(value).into_iter().collect()),
    }
}

fn login_refusal(error: impl std::error::Error) -> LoginRefusal {
    LoginRefusal::Token(ProviderError::of(&error).0)
}
