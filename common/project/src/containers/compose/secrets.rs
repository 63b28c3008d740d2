//! Decides what becomes of a secret that a compose file uses and nothing sets.

use std::collections::{BTreeMap, BTreeSet};

use common::application::image::interpolation::{Part, names, parts};
use common::manifest::variable_name;
use common::secret::{SecretFormat, is_secret_name};

use super::scope::Scope;
use super::service::Service;
use crate::draft::Draft;
use crate::evidence::dockerfile::choice::has_word;

/// The last words of names for which any random value works, unless the name has one of the [`FOREIGN_WORDS`].
const RANDOM_ENDINGS: &str = "BASE KEY PASS PASSPHRASE PASSWD PASSWORD PW PWD SALT SECRET TOKEN";

/// Words in the names of secrets that cannot be generated: others issue the value, it has a special form, or it is a
/// switch.
const FOREIGN_WORDS: &str = "ACCESS ALLOW API APIKEY AWS AZURE BOT CAPTCHA CLIENT CLOUDFLARE CONSUMER DISABLE DISCORD \
    EMAIL ENABLE FACEBOOK GCS GITHUB GITLAB GOOGLE HCAPTCHA HF IMAP LDAP LICENSE MAIL MAILER MAILGUN OAUTH OAUTH2 OIDC \
    OPENID POSTMARK PRIVATE PROXY PUBLIC RECAPTCHA REQUIRE S3 SAML SENDGRID SENTRY SITE SLACK SMTP SSO STRIPE TELEGRAM \
    TUNNEL TURNSTILE TWILIO TWITTER VAPID WEBHOOK";

/// The format for a secret with this name, if it can be generated.
pub(super) fn format_for(name: &str) -> Option<SecretFormat> {
    let name = name.to_ascii_uppercase();
    let last = name.rsplit(['_', '.', '-']).next()?;
    let is_random = is_secret_name(&name) && has_word(last, RANDOM_ENDINGS) && !has_word(&name, FOREIGN_WORDS);
    // Rails and Phoenix refuse a shorter `SECRET_KEY_BASE`, and ciphers a longer key.
    let length = if name.ends_with("_BASE") { 64 } else { 32 };
    is_random.then_some(SecretFormat::Alphanumeric(length))
}

/// The name in a template that is nothing but a reference without a default.
fn only_reference(template: &str) -> Option<&str> {
    match parts(template).collect::<Vec<_>>()[..] {
        [Part::Reference { name, modifier: "" }] => Some(name),
        _ => None,
    }
}

/// Marks the missing secrets that only the application itself checks as generated. `files` has the templates of inline
/// files.
pub(super) fn generate(services: &[Service], files: &[String], scope: &mut Scope) {
    // A `.env` that was copied from an example has empty secrets.
    let is_blank = |name: &String, value: &mut String| value.is_empty() && format_for(name).is_some();
    let mut blank: BTreeMap<_, _> = scope.local.extract_if(.., is_blank).collect();

    let mut missing_secrets = Vec::new();
    for service in services {
        let variables = service.environment.iter().map(|(key, template)| (Some(key), template.as_str()));
        let others = service.commands().into_iter().chain(files.iter().map(String::as_str));
        let is_redis =
            ["redis", "valkey", "keydb", "dragonfly"].iter().any(|product| service.product(scope).contains(product));
        for (key, template) in variables.chain(others.map(|template| (None, template))) {
            let key = if only_reference(template).is_some() { key } else { None };
            for name in scope.fill(template).missing {
                // `PASSWORD: ${SMTP_PASSWORD}` is still the password of an account elsewhere, unless a server here
                // sets it.
                let by_key = key.filter(|key| !is_secret_name(&name) || key.contains("ROOT"));
                let format = format_for(&name).or_else(|| format_for(by_key?));
                // A Redis without a password refuses a client that has one.
                let is_for_redis_client = !is_redis && name.contains("REDIS");
                if let Some(format) = format
                    && !is_for_redis_client
                    && variable_name(&name).is_ok()
                {
                    missing_secrets.push((name, format));
                }
            }
        }
    }

    for (name, format) in missing_secrets {
        blank.remove(&name);
        scope.generated.entry(name).or_insert(format);
    }
    scope.local.extend(blank);
}

/// Leaves out the variables that would be an empty secret: the credentials of accounts that the user has not set up.
pub(super) fn leave_out_empty(service: &mut Service, scope: &Scope) {
    for (key, template) in &mut service.environment {
        let name = only_reference(template).filter(|name| {
            (is_secret_name(key) || is_secret_name(name))
                && !scope.generated.contains_key(*name)
                && scope.value(name).is_none()
        });
        if let Some(name) = name {
            *template = format!("${name}");
        }
    }
}

/// Adds the catalog variables in `used` to the draft, with the generated secrets that are referenced directly or
/// indirectly.
pub(super) fn add_to_manifest(used: &BTreeSet<String>, scope: &Scope, draft: &mut Draft) {
    let shared = scope.shared.iter().filter(|(name, _)| used.contains(*name));
    draft.env.extend(shared.map(|(name, value)| (name.clone(), value.clone())));

    let indirect: BTreeSet<String> = draft.env.values().flat_map(|template| names(template)).collect();
    let generated = scope
        .generated
        .iter()
        .filter(|(name, _)| (used.contains(*name) || indirect.contains(*name)) && !scope.local.contains_key(*name));
    draft.secrets.extend(generated.map(|(name, format)| (name.clone(), *format)));

    let new: Vec<&str> =
        draft.secrets.keys().filter(|name| !scope.existing.contains(*name)).map(String::as_str).collect();
    if !new.is_empty() {
        draft.notice(format!("these secrets are generated, and `pm env get APP NAME` shows each: {}", new.join(" ")));
    }
}
