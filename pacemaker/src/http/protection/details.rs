//! The body of a request as approvers read it: one line for each member, without the values of secrets.

use common::credentials::references::is_secret_variable;
use common::secret::{MASK, is_secret_name, texts_to_mask};
use reqwest::Url;
use serde_json::Value;

/// The members whose values can be secret, although their names do not say so.
const HIDDEN_MEMBERS: [&str; 4] = ["value", "secrets", "command", "scrub"];
/// The members that hold a whole definition or a part of one. They are long and can contain secrets anywhere, so
/// approvers read their effects in the comparison instead.
const COMPARED_MEMBERS: [&str; 6] = ["manifest", "document", "project", "source", "suggested_services", "values"];
/// The members in which users choose the names, and null removes a name.
const MAP_MEMBERS: [&str; 3] = ["variables", "secrets", "tags"];
/// The longest name or value that is shown.
const DETAIL_MAX_CHARACTERS: usize = 500;

/// Whether approvers see more of a URL than its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UrlPaths {
    Shown,
    /// The path or the query is the credential, as for a webhook.
    Secret,
}

/// The lines for a body. Nested members have names such as `bucket.url`.
pub(super) fn body_details(body: &Value, urls: UrlPaths) -> Vec<String> {
    member_details(&[], body, urls)
}

/// Hides the new values of variables that already are secrets: they stay secrets, whatever they look like.
pub(super) fn hide_variables<'a>(body: &mut Value, names: impl Iterator<Item = &'a str>) {
    for name in names {
        if let Some(Value::String(text)) = body.get_mut("variables").and_then(|variables| variables.get_mut(name)) {
            MASK.clone_into(text);
        }
    }
}

fn member_details(path: &[&str], value: &Value, urls: UrlPaths) -> Vec<String> {
    let line = |text: &str| vec![detail(&path.join("."), text)];
    let is_map_entry = matches!(path, [map, _] if MAP_MEMBERS.contains(map));

    match value {
        Value::Null if is_map_entry => line("(removed)"),
        Value::Null => Vec::new(),
        _ if matches!(path, [member] if COMPARED_MEMBERS.contains(member)) => line("(see the effects)"),
        Value::Object(members) => members
            .iter()
            .flat_map(|(name, member)| member_details(&[path, [name.as_str()].as_slice()].concat(), member, urls))
            .collect(),
        Value::Array(items) if items.is_empty() => line("(empty)"),
        Value::Array(items) if path == ["command"] => line(&describe_command(items)),
        Value::Array(items) => items.iter().flat_map(|item| member_details(path, item, urls)).collect(),
        Value::Bool(is_on) => line(&is_on.to_string()),
        Value::Number(number) => line(&shown_text(path, &number.to_string(), urls)),
        Value::String(text) => line(&shown_text(path, text, urls)),
    }
}

/// Only the program of a command is shown, because nothing says which of its arguments are secrets.
fn describe_command(words: &[Value]) -> String {
    let program = words.first().and_then(Value::as_str).unwrap_or_default();
    if words.len() > 1 { format!("{program} {MASK}") } else { program.to_owned() }
}

fn shown_text(path: &[&str], text: &str, urls: UrlPaths) -> String {
    if is_secret(path, text) {
        return MASK.to_owned();
    }

    match Url::parse(text) {
        Ok(url) if urls == UrlPaths::Secret => {
            let port = url.port().map_or_else(String::new, |port| format!(":{port}"));
            format!("{}://{}{port}/...", url.scheme(), url.host_str().unwrap_or_default())
        }
        Ok(_) | Err(_) => text.to_owned(),
    }
}

fn is_secret(path: &[&str], text: &str) -> bool {
    if path.iter().any(|member| HIDDEN_MEMBERS.contains(member)) {
        return true;
    }

    match path {
        ["variables", name] => {
            is_secret_name(name) || is_secret_variable(name, text) || !texts_to_mask(name, text).is_empty()
        }
        [.., name] => is_secret_name(name),
        [] => true,
    }
}

/// One line. It leaves out the login of a URL, and marks a value that is cut.
pub(super) fn detail(name: &str, value: &str) -> String {
    let without_login = Url::parse(value).ok().and_then(|mut url| {
        url.set_username("").ok()?;
        url.set_password(None).ok()?;
        Some(url)
    });
    let value = without_login.as_ref().map_or(value, Url::as_str);

    let is_cut = value.chars().count() > DETAIL_MAX_CHARACTERS;
    let mark = if is_cut { "… (cut)" } else { "" };
    format!("{name:.DETAIL_MAX_CHARACTERS$}: {value:.DETAIL_MAX_CHARACTERS$}{mark}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn approvers_see_the_real_host_of_a_url_but_not_its_login() {
        for (url, shown) in [
            ("https://laura:secret@a.example/", "https://a.example/"),
            ("https://a.example@b.example/", "https://b.example/"),
            ("https://b.example/@a.example", "https://b.example/@a.example"),
        ] {
            assert_eq!(detail("issuer", url), format!("issuer: {shown}"));
        }
    }

    /// C12
    #[test]
    fn approvers_see_every_member_but_no_secret() {
        for (body, shown) in [
            (json!({ "role": { "workspace": "live" } }), "role.workspace: live"),
            (json!({ "groups_claim": "teams" }), "groups_claim: teams"),
            (json!({ "workspaces": [] }), "workspaces: (empty)"),
            (json!({ "variables": { "COLOR": "green" } }), "variables.COLOR: green"),
            (json!({ "variables": { "COLOR": null } }), "variables.COLOR: (removed)"),
            (json!({ "variables": { "API_KEY": "sesame" } }), "variables.API_KEY: •••"),
            (json!({ "variables": { "STRIPE": "sk_test_4711" } }), "variables.STRIPE: •••"),
            (json!({ "secrets": { "COLOR": "sesame" } }), "secrets.COLOR: •••"),
            (json!({ "bucket": { "secret": "sesame" } }), "bucket.secret: •••"),
            (json!({ "keys": { "private_key": "sesame" } }), "keys.private_key: •••"),
            (json!({ "passphrase": "sesame" }), "passphrase: •••"),
            (json!({ "changes": [{ "value": "sesame" }] }), "changes.value: •••"),
            (json!({ "command": ["mysql", "-psesame"] }), "command: mysql •••"),
            (json!({ "manifest": "env: {KEY: sesame}" }), "manifest: (see the effects)"),
        ] {
            assert_eq!(body_details(&body, UrlPaths::Shown), [shown]);
        }
    }

    #[test]
    fn approvers_do_not_see_the_new_value_of_a_secret_that_is_set_as_a_variable() {
        let mut body = json!({ "variables": { "COLOR": "green", "DOOR": "sesame" } });

        hide_variables(&mut body, ["DOOR", "GATE"].into_iter());

        assert_eq!(body_details(&body, UrlPaths::Shown), ["variables.COLOR: green", "variables.DOOR: •••"]);
    }

    #[test]
    fn approvers_see_only_the_server_of_a_webhook() {
        let body = json!({ "address": "https://chat.example/hooks/sesame?key=sesame" });

        let details = body_details(&body, UrlPaths::Secret);

        assert!(details[0].starts_with("address: https://chat.example/") && !details[0].contains("sesame"));
    }
}
