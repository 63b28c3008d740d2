//! Secrets of applications, sealed so that only pacemakers can open them, in the log, in snapshots and in backups.
//!
//! The key is derived from the authority's key, which only pacemakers have, or from the token that nodes share in
//! clusters without certificates. Sealing the same text always gives the same result. So a repeated request is
//! identical, and setting a value that is already set changes nothing.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use common::assignment::ServiceCredentials;
use common::credentials::{self, SEALED, references};
use common::manifest::service::serverless;
use common::secret::{Hidden, Secret};
use pacemaker_core::records::settings::Sealed;
use serde_json::{Value, json};

/// The name under which the password of an offer is sealed.
pub(crate) const OFFER_SEAL_NAME: &str = "PM_OFFER";
/// The name under which the login of rehearsals is sealed.
pub(crate) const LOGIN_SEAL_NAME: &str = "PM_REHEARSAL_LOGIN";

/// Seals and opens secrets.
pub(crate) struct Sealer {
    key: LessSafeKey,
    nonces: hmac::Key,
}

// Leaves out the keys.
common::debug_fields!(Sealer);

/// A secret cannot be opened: it is damaged, or was sealed by another cluster.
#[derive(Debug, thiserror::Error)]
#[error("could not decrypt the secret `{0}`: it was sealed with the key of another authority")]
pub(crate) struct OpenError(String);

impl Sealer {
    /// Derives the keys from this secret.
    pub(crate) fn new(secret: &str) -> Self {
        let derive = |purpose: &str| digest(&SHA256, format!("{purpose} {secret}").as_bytes());
        let key = UnboundKey::new(&AES_256_GCM, derive("paasmaker settings").as_ref());
        Self {
            key: LessSafeKey::new(key.expect("a digest has the length of a key")),
            nonces: hmac::Key::new(hmac::HMAC_SHA256, derive("paasmaker settings' nonces").as_ref()),
        }
    }

    /// Seals the value of a variable.
    pub(crate) fn seal(&self, name: &str, value: &str) -> Sealed {
        let text = format!("{name}={value}");
        let tag = hmac::sign(&self.nonces, text.as_bytes());
        let mut nonce = [0; NONCE_LEN];
        nonce.copy_from_slice(&tag.as_ref()[..NONCE_LEN]);

        let mut bytes = value.as_bytes().to_vec();
        self.key
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(name), &mut bytes)
            .expect("a value is short enough to be sealed");
        Sealed(hex_digits(&[&nonce[..], &bytes].concat()))
    }

    /// Opens a sealed value.
    pub(crate) fn open(&self, name: &str, sealed: &str) -> Result<String, OpenError> {
        let open = || {
            let mut bytes: Vec<u8> = Sealed::digits_of(sealed)
                .as_bytes()
                .chunks(2)
                .map(|digits| {
                    let digits = std::str::from_utf8(digits).ok()?;
                    u8::from_str_radix(digits, 16).ok()
                })
                .collect::<Option<_>>()?;

            let (nonce, sealed) = bytes.split_at_mut_checked(NONCE_LEN)?;
            let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
            let opened = self.key.open_in_place(nonce, Aad::from(name), sealed).ok()?;
            String::from_utf8(opened.to_vec()).ok()
        };

        open().ok_or_else(|| OpenError(name.to_owned()))
    }

    /// A password that is always the same for the same purpose.
    pub(crate) fn password(&self, purpose: &str) -> Secret {
        let tag = hmac::sign(&self.nonces, format!("password for {purpose}").as_bytes());
        Secret::new(hex_digits(tag.as_ref()))
    }

    /// The secret that routers get with the certificates.
    pub(crate) fn router_secret(&self) -> Secret {
        self.password("tickets of TLS sessions")
    }

    /// Seals a secret of a service for the state.
    pub(crate) fn seal_credential(&self, name: &str, text: &str) -> Value {
        let Sealed(sealed) = self.seal(name, text);
        json!({ SEALED: sealed })
    }

    /// The password of an offer's account.
    pub(crate) fn open_offer(&self, Sealed(sealed): &Sealed) -> io::Result<Secret> {
        let opened = self.open(OFFER_SEAL_NAME, sealed).map_err(io::Error::other)?;
        Ok(Secret::new(opened))
    }

    /// Opens the credentials of services, and fills in the variables that refer to them.
    pub(crate) fn open_services(
        &self,
        services: &mut ServiceCredentials,
        env: &mut BTreeMap<String, String>,
        secrets: &mut BTreeSet<String>,
    ) -> Result<(), OpenError> {
        let opened_secrets = RefCell::new(Vec::new());
        for service in services.values_mut() {
            let Value::Object(mut fields) = service.reveal().clone() else {
                continue;
            };
            let provider = fields.get("provider").and_then(Value::as_str);
            if provider.is_none_or(|provider| serverless().any(|candidate| candidate == provider)) {
                // Values from a manifest stay as they are.
                continue;
            }

            let failure = Cell::new(None);
            credentials::replace(&mut fields, |name, value| {
                let sealed = value.get(SEALED)?.as_str()?;
                match self.open(name, sealed) {
                    Ok(text) => {
                        opened_secrets.borrow_mut().push(text.clone());
                        Some(text.into())
                    }
                    Err(error) => {
                        failure.set(Some(error));
                        None
                    }
                }
            });
            if let Some(error) = failure.into_inner() {
                return Err(error);
            }

            credentials::forward(&mut fields);
            *service = Hidden::new(Value::Object(fields));
        }

        references::resolve_services(env, secrets, services, &opened_secrets.borrow());
        let templates = credentials::take_templates(env);
        for (name, value) in &mut *env {
            if let Some(filled) = credentials::fill(value, services) {
                // The name of a database may appear in output, but its password may not.
                if opened_secrets.borrow().iter().any(|text| filled.contains(text)) {
                    secrets.insert(name.clone());
                }
                *value = filled;
            }
        }

        if credentials::hides_services(env) {
            services.clear();
        }
        credentials::fill_templates(templates, env, secrets);
        Ok(())
    }

    /// The key that signs requests of an application's crons, from what the state has.
    ///
    /// If the stored value is in upper case, it is only a seed, so that the log never contains the key itself. The
    /// first release stored the key.
    pub(crate) fn cron_key(&self, stored: &Secret) -> Secret {
        let seed = stored.reveal();
        if seed.bytes().any(|digit| digit.is_ascii_lowercase()) {
            return stored.clone();
        }

        let key = hmac::sign(&self.nonces, format!("cron key {seed}").as_bytes());
        Secret::new(hex_digits(key.as_ref()))
    }

    /// Opens the variables that are secret.
    pub(crate) fn open_all(
        &self,
        env: &mut BTreeMap<String, String>,
        secrets: &BTreeSet<String>,
    ) -> Result<(), OpenError> {
        for name in secrets {
            if let Some(value) = env.get_mut(name) {
                *value = self.open(name, value)?;
            }
        }
        Ok(())
    }
}

fn hex_digits(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use common::application::ServiceSpec;

    use super::*;

    #[test]
    fn cron_keys_are_derived_from_seeds_except_for_legacy_keys() {
        let sealer = Sealer::new("a key");
        let legacy_key = Secret::new("0a".repeat(32));
        assert_eq!(sealer.cron_key(&legacy_key), legacy_key);

        let seed = Secret::new("0A".repeat(32));
        let key = sealer.cron_key(&seed);

        assert_eq!(key.reveal().len(), 64);
        assert_eq!(sealer.cron_key(&seed), key);
        assert_ne!(Sealer::new("another").cron_key(&seed), key);
        assert_ne!(key.reveal().to_ascii_uppercase(), seed.reveal());
    }

    #[test]
    fn variables_with_the_password_of_a_service_are_secret_and_others_are_not() {
        let sealer = Sealer::new("a key");
        let password = sealer.seal_credential("password", "0123456789");
        let fields = json!({ "provider": "shared", "database": "shop", "password": password });
        let mut services = ServiceCredentials::from([("db".to_owned(), Hidden::new(fields))]);
        let spec: ServiceSpec = serde_json::from_value(json!({
            "name": "db",
            "plugin": "shared",
            "env": { "NAME": "{database}", "LOGIN": "me:{password}" },
        }))
        .unwrap();
        let mut env = BTreeMap::new();
        let mut secrets = BTreeSet::new();
        credentials::add_variables(&mut env, &[spec], &services);
        env.insert("PGPASSWORD".to_owned(), "${{services.db.password}}".to_owned());

        sealer.open_services(&mut services, &mut env, &mut secrets).unwrap();

        assert_eq!(env["NAME"], "shop");
        assert_eq!(env["LOGIN"], "me:0123456789");
        assert_eq!(env["PGPASSWORD"], "0123456789");
        assert_eq!(Vec::from_iter(secrets), ["LOGIN", "PGPASSWORD"]);
    }

    #[test]
    fn secrets_unseal_only_with_the_same_key_and_name() {
        let sealer = Sealer::new("a key");
        let Sealed(sealed) = sealer.seal("PASSWORD", "open sesame \u{1f511}");

        assert!(sealed.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let same_sealer = Sealer::new("a key");
        assert_eq!(same_sealer.open("PASSWORD", &sealed).unwrap(), "open sesame \u{1f511}");
        assert_eq!(same_sealer.seal("PASSWORD", "open sesame \u{1f511}"), Sealed(sealed.clone()));
        assert!(same_sealer.open("OTHER", &sealed).is_err());
        assert!(Sealer::new("another").open("PASSWORD", &sealed).is_err());
        assert!(same_sealer.open("PASSWORD", &sealed[..20]).is_err());
        assert!(same_sealer.open("PASSWORD", "no digits").is_err());
    }
}
