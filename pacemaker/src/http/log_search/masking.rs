//! Masks an application's secrets in the paths of logged requests. Routers cannot, because they never get secrets.
//!
//! Also masks the secrets that older instances have left in their output: see `unmasked_secrets`.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::future::ready;

use common::api::logs::{LogEntry, LogLine};
use common::secret::{MASK, texts_to_mask};
use common::url_path;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use logs::Pattern;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::settings::Value;

use crate::auth::sealing::Sealer;
use crate::http::unmasked_secrets;

type Entries = BoxStream<'static, LogEntry>;

/// The strings to mask for all releases, longest first, because one may contain another.
pub(in crate::http) fn secrets_of(state: &State, application: &Application, sealer: &Sealer) -> Vec<String> {
    let mut sealed = BTreeSet::new();
    for version in application.versions.values() {
        for setting in version.settings.iter() {
            if let Value::Secret(secret) = setting.value {
                sealed.insert((setting.name, secret));
            }
        }
        sealed.extend(version.workspace_secrets.iter());
    }

    let mut texts = unmasked_secrets::texts_of(state, application, sealer);
    for (name, secret) in sealed {
        match sealer.open(name.as_str(), &secret.0) {
            Ok(value) => texts.extend(texts_to_mask(name.as_str(), &value)),
            // One damaged secret of an old release must not make all logs unreadable.
            Err(error) => {
                tracing::warn!(application = %application.id, %error, "could not mask a secret in request paths");
            }
        }
    }

    texts.sort_by_key(|text| Reverse(text.len()));
    texts
}

/// Masks the secrets in lines. Drops lines that matched only inside a secret, because repeated searches would
/// otherwise reveal the secret letter by letter.
pub(super) fn mask(entries: Entries, secrets: Vec<String>, pattern: Pattern) -> Entries {
    entries
        .filter_map(move |mut entry| {
            let is_wanted = match &mut entry {
                LogEntry::Line(line) => !mask_line(line, &secrets) || pattern.matches(line.line.as_bytes()),
                LogEntry::Warning { .. } => true,
            };
            ready(is_wanted.then_some(entry))
        })
        .boxed()
}

/// Masks the secrets in the requests of a search that has no text to match.
pub(super) fn mask_all(entries: Entries, secrets: Vec<String>) -> Entries {
    entries
        .map(move |mut entry| {
            if let LogEntry::Line(line) = &mut entry {
                mask_line(line, &secrets);
            }
            entry
        })
        .boxed()
}

/// Returns true if the line had a secret.
fn mask_line(line: &mut LogLine, secrets: &[String]) -> bool {
    let hide = |path: &str| {
        secrets
            .iter()
            .filter(|secret| path.contains(secret.as_str()))
            .fold(path.to_owned(), |masked, secret| masked.replace(secret.as_str(), MASK))
    };
    let Some(request) = &mut line.request else {
        let has_secret = secrets.iter().any(|secret| line.line.contains(secret.as_str()));
        if has_secret {
            line.line = hide(&line.line);
        }
        return has_secret;
    };

    let mut path = hide(&request.path);
    if let Some(decoded) = url_path::decode(&path).filter(|decoded| hide(decoded) != *decoded) {
        path = hide(&decoded);
    }
    if path == request.path {
        return false;
    }

    let printable = |path: &str| path.replace(char::is_control, "?");
    line.line = line.line.replace(&printable(&request.path), &printable(&path));
    request.path = printable(&path);
    true
}

/// The warnings, and then the last `count` lines.
pub(super) fn tail(mut entries: Entries, count: u32) -> Entries {
    let last_entries = async move {
        let mut warnings = Vec::new();
        let mut lines = VecDeque::new();
        while let Some(entry) = entries.next().await {
            match entry {
                LogEntry::Line(_) => lines.push_back(entry),
                LogEntry::Warning { .. } => warnings.push(entry),
            }
            if lines.len() > count as usize {
                lines.pop_front();
            }
        }
        stream::iter(warnings.into_iter().chain(lines))
    };
    stream::once(last_entries).flatten().boxed()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn request(path: &str) -> LogEntry {
        let request =
            json!({ "remote": "", "method": "GET", "path": path, "status": 200, "bytes_out": 0, "duration_us": 1 });
        LogEntry::Line(Box::new(LogLine {
            line: format!("GET shop{path} status=200"),
            request: Some(serde_json::from_value(request).unwrap()),
            ..LogLine::default()
        }))
    }

    fn search(paths: [&str; 3], grep: &str) -> Entries {
        let entries = stream::iter(paths.map(request)).boxed();
        mask(entries, vec!["47:sesame".to_owned()], Pattern::new(Some(grep)).unwrap())
    }

    #[tokio::test]
    async fn secrets_in_paths_are_masked_even_if_encoded() {
        let paths = ["/hook/47:sesame", "/hook/47%3asesame", "/hook/a%20b"];

        let entries: Vec<_> = search(paths, "hook").collect().await;

        assert_eq!(entries, ["/hook/•••", "/hook/•••", "/hook/a%20b"].map(request));
    }

    #[test]
    fn secret_in_the_output_of_an_instance_is_masked() {
        let mut line = LogLine { line: "the key is sesame".to_owned(), ..LogLine::default() };

        let had_secret = mask_line(&mut line, &["sesame".to_owned()]);

        assert!(had_secret);
        assert_eq!(line.line, "the key is •••");
    }

    #[tokio::test]
    async fn search_for_part_of_a_secret_does_not_find_it() {
        let paths = ["/session/1", "/session/2", "/hook/47:sesame"];

        let entries: Vec<_> = tail(search(paths, "ses"), 1).collect().await;

        assert_eq!(entries, [request("/session/2")]);
    }
}
