//! Secret variables, which go from the heart to the shim and are never written to disk.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::fd::OwnedFd;

use common::credentials::references::is_secret_variable;
use common::secret::texts_to_mask;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

/// The platform's variables that contain credentials.
const PLATFORM_SECRETS: [&str; 2] = ["PM_SERVICES", "PM_CRON_KEY"];

/// Secret variables, and the strings to mask in logs.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secrets {
    pub(super) variables: BTreeMap<String, String>,
    #[serde(rename = "blotted")]
    pub(super) masked: BTreeSet<String>,
}

/// Does not show the values.
impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.variables.keys()).finish()
    }
}

impl Secrets {
    /// Removes the secrets from an environment: the variables in `names`, and the platform's secrets. Other variables
    /// stay, but are masked if they are secrets by their name or value.
    #[must_use]
    pub fn extract_from(environment: &mut BTreeMap<String, String>, names: &BTreeSet<String>) -> Self {
        let mut secrets = Self::default();
        let secret_names = names.iter().map(String::as_str);
        // The program is searched in the `PATH` before secrets are available.
        for name in secret_names.filter(|name| *name != "PATH").chain(PLATFORM_SECRETS) {
            let Some(value) = environment.remove(name) else {
                continue;
            };
            secrets.masked.extend(texts_to_mask(name, &value));
            secrets.variables.insert(name.to_owned(), value);
        }
        secrets.mask_recognized(environment);
        secrets
    }

    /// Masks the variables that are secrets by their name or value, except those of the platform.
    pub(crate) fn mask_recognized(&mut self, variables: &BTreeMap<String, String>) {
        for (name, value) in variables {
            if !name.starts_with("PM_") && is_secret_variable(name, value) {
                self.masked.extend(texts_to_mask(name, value));
            }
        }
    }

    /// The strings to mask.
    pub(crate) fn masked(&self) -> &BTreeSet<String> {
        &self.masked
    }

    /// Writes the secrets to a memory file, which only processes with its descriptor can read.
    pub(super) fn to_memory(&self) -> io::Result<OwnedFd> {
        let mut file = File::from(memfd_create("secrets", MemfdFlags::CLOEXEC)?);
        file.write_all(&serde_json::to_vec(self)?)?;
        Ok(file.into())
    }

    /// Reads a file of [`to_memory`](Self::to_memory).
    pub(super) fn from_memory(memory: OwnedFd) -> io::Result<Self> {
        let mut file = File::from(memory);
        file.seek(SeekFrom::Start(0))?;
        let mut text = Vec::new();
        file.read_to_end(&mut text)?;
        Ok(serde_json::from_slice(&text)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_variable_that_is_a_secret_is_masked_and_stays_in_the_environment() {
        let mut environment: BTreeMap<String, String> = [("API_KEY", "sesame"), ("COMMIT", "14ab460bd93b")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();

        let secrets = Secrets::extract_from(&mut environment, &BTreeSet::new());

        assert_eq!(environment.len(), 2);
        assert_eq!(secrets.masked, BTreeSet::from(["sesame".to_owned()]));
    }

    #[test]
    fn secrets_are_removed_from_the_environment_and_passed_on_intact() {
        let services = r#"{"db":{"password":"wxyz1234","host":"db.example.com"}}"#;
        let mut environment: BTreeMap<String, String> =
            [("API_KEY", "sesame opens"), ("HOST", "localhost"), ("PM_SERVICES", services), ("HOME", "/app")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into();

        let names = ["API_KEY", "HOST", "GONE"].map(str::to_owned).into();
        let secrets = Secrets::extract_from(&mut environment, &names);

        assert_eq!(environment.keys().collect::<Vec<_>>(), ["HOME"]);
        assert_eq!(secrets.variables.len(), 3);
        let masked: Vec<&str> = secrets.masked.iter().map(String::as_str).collect();
        assert_eq!(masked, ["sesame opens", "wxyz1234"]);
        assert!(!format!("{secrets:?}").contains("sesame"));
        let received = Secrets::from_memory(secrets.to_memory().unwrap());
        assert_eq!(received.unwrap(), secrets);
    }
}
