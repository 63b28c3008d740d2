//! The secrets that an application's logs may contain, because its instances started before nodes recognized secrets.
//! Pacemakers mask them whenever a log is read.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use common::credentials::references::is_secret_variable;
use common::secret::texts_to_mask;
use pacemaker_core::State;
use pacemaker_core::lookups::previews::home_workspace;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::settings::Value;

use crate::auth::sealing::Sealer;

/// The shortest part of a secret that is masked at the edge of a chunk. Shorter parts would match ordinary text.
const EDGE_MIN_BYTES: usize = 4;

/// The strings to mask for the secrets that are or were stored as plain values, longest first.
pub(super) fn texts_of(state: &State, application: &Application, sealer: &Sealer) -> Vec<String> {
    let mut texts = BTreeSet::new();
    for (name, text) in plain_variables(state, application) {
        if is_secret_variable(name, text) {
            texts.extend(texts_to_mask(name, text));
        }
    }
    for (name, sealed) in &application.once_plain_secrets {
        match sealer.open(name, &sealed.0) {
            Ok(text) => texts.extend(texts_to_mask(name, &text)),
            // One damaged secret must not make all logs unreadable.
            Err(error) => tracing::warn!(application = %application.id, %error, "could not mask a secret in a log"),
        }
    }

    let mut texts = Vec::from_iter(texts);
    texts.sort_by_key(|text| Reverse(text.len()));
    texts
}

/// The plain settings of all releases, and the plain variables that they got from the workspace.
fn plain_variables<'a>(state: &State, application: &'a Application) -> BTreeSet<(&'a str, &'a str)> {
    let mut shared_names = BTreeSet::new();
    if let Some(workspace) = home_workspace(state, application) {
        shared_names.extend(workspace.variables.keys().map(|name| name.as_str().to_owned()));
        shared_names.extend(workspace.secrets.iter().map(|name| name.as_str().to_owned()));
    }

    let mut variables = BTreeSet::new();
    for version in application.versions.values() {
        for setting in version.settings.iter() {
            if let Value::Plain(text) = setting.value {
                variables.insert((setting.name.as_str(), text.as_str()));
            }
        }
        for (name, text) in version.spec.instance_types.iter().flat_map(|spec| &spec.env) {
            if shared_names.contains(name) {
                variables.insert((name.as_str(), text.as_str()));
            }
        }
    }
    variables
}

/// Overwrites the secrets in a chunk of a log with asterisks. The length stays, because times refer to offsets.
///
/// The reader chooses the offset, so a chunk may begin or end in the middle of a secret.
pub(super) fn mask_chunk(chunk: &[u8], secrets: &[String]) -> Vec<u8> {
    let mut masked = chunk.to_vec();
    for secret in secrets.iter().map(String::as_bytes).filter(|secret| !secret.is_empty()) {
        for (start, window) in chunk.windows(secret.len()).enumerate() {
            if window == secret {
                masked[start..start + secret.len()].fill(b'*');
            }
        }

        for length in EDGE_MIN_BYTES..secret.len() {
            if chunk.starts_with(&secret[secret.len() - length..]) {
                masked[..length].fill(b'*');
            }
            if chunk.ends_with(&secret[..length]) {
                masked[chunk.len() - length..].fill(b'*');
            }
        }
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_masked_wherever_the_chunk_begins_and_ends() {
        for (chunk, expected) in [
            ("key: sesame-4711\n", "key: ***********\n"),
            ("esame-4711\nnext\n", "**********\nnext\n"),
            ("key: sesame-471", "key: **********"),
            ("1 request for sesame\n", "1 request for sesame\n"),
            ("", ""),
        ] {
            let masked = mask_chunk(chunk.as_bytes(), &["sesame-4711".to_owned()]);

            assert_eq!(String::from_utf8(masked).unwrap(), expected);
        }
    }
}
