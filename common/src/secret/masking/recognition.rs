//! Recognizes a secret that was not declared as one, by its name or its value.
//!
//! This is stricter than the masking of declared secrets, which hides whatever is not ordinary. A commit hash or a
//! public key must stay readable.

use serde_json::Value;

use super::{
    UrlParts, has_ordinary_words, is_host, is_secret_name, is_worth_masking, parts_of_url, password_in_url,
    split_words, texts_to_mask,
};

/// Words in the names of values that are given to browsers, as in `NEXT_PUBLIC_API_KEY` and `REACT_APP_MAPS_KEY`.
const PUBLIC_WORDS: [&str; 7] = ["GATSBY", "PUBLIC", "PUBLISHABLE", "REACT_APP", "SITE_KEY", "VITE", "VUE_APP"];
/// Words that outweigh those of a public name, as in `PUBLIC_BUCKET_SECRET`.
const PRIVATE_WORDS: [&str; 3] = ["PASSWORD", "PRIVATE", "SECRET"];
/// The beginnings of the keys of well-known providers.
const KEY_PREFIXES: [&str; 11] = [
    "ghp_",
    "ghs_",
    "github_pat_",
    "glpat-",
    "rk_live_",
    "rk_test_",
    "sk_live_",
    "sk_test_",
    "whsec_",
    "xoxb-",
    "xoxp-",
];
/// The beginnings of keys that are meant to be published.
const PUBLIC_PREFIXES: [&str; 2] = ["pk_live_", "pk_test_"];
/// The last words of names whose values look random, but only identify something.
const IDENTIFIER_WORDS: [&str; 6] = ["CHECKSUM", "DIGEST", "HASH", "ID", "SHA", "VERSION"];
/// The values of switches, such as `REQUIRE_PASSWORD`.
const SWITCH_VALUES: [&str; 10] = ["0", "1", "false", "no", "none", "null", "off", "on", "true", "yes"];
/// The shortest text that counts as a random key. Shorter ones are usually the IDs of accounts or products.
const RANDOM_MIN_BYTES: usize = 20;
/// The longest number that counts as a limit, such as `PASSWORD_MIN_CHARS=12`.
const LIMIT_MAX_DIGITS: usize = 4;

/// True if the name or the value shows that a variable without references is a secret.
pub(crate) fn looks_like_secret(name: &str, value: &str) -> bool {
    let value = value.trim();
    let has_url_password = password_in_url(value).is_some_and(|password| is_worth_masking(&password));
    let is_known_key =
        KEY_PREFIXES.iter().any(|prefix| value.starts_with(prefix)) || value.contains("PRIVATE KEY-----");
    if has_url_password || is_known_key {
        return true;
    }

    let words = split_words(name);
    if value.is_empty() || is_public(&words, value) {
        return false;
    }

    let last_word = words.last().map_or("", String::as_str);
    if let Ok(Value::Object(_) | Value::Array(_)) = serde_json::from_str::<Value>(value) {
        return !texts_to_mask(name, value).is_empty();
    }
    if has_secret_parameter(value) {
        return true;
    }
    if let Some(UrlParts { login, path }) = parts_of_url(value) {
        let has_token_as_user = !login.contains(':') && !has_ordinary_words(login);
        let is_webhook = value.contains("hook") || words.iter().any(|word| word.ends_with("HOOK"));
        return has_token_as_user || (is_webhook && path.split('/').any(is_random));
    }
    if is_secret_name(name) {
        return !is_option(last_word, value);
    }
    !IDENTIFIER_WORDS.contains(&last_word) && is_random(value)
}

fn is_public(words: &[String], value: &str) -> bool {
    let name = format!("_{}_", words.join("_"));
    let has_word = |word: &&str| name.contains(&format!("_{word}_"));
    let has_public_name = PUBLIC_WORDS.iter().any(has_word) && !PRIVATE_WORDS.iter().any(has_word);

    has_public_name || PUBLIC_PREFIXES.iter().any(|prefix| value.starts_with(prefix))
}

/// True for `host=db password=sesame` and `https://example.com/?token=sesame`.
fn has_secret_parameter(value: &str) -> bool {
    value
        .split([';', '&', '?', ' '])
        .filter_map(|pair| pair.split_once('='))
        .any(|(name, text)| is_secret_name(name) && is_worth_masking(text) && !text.starts_with('/'))
}

/// True if a variable with the name of a secret only configures how secrets are used.
fn is_option(last_word: &str, value: &str) -> bool {
    let is_switch = SWITCH_VALUES.contains(&value.to_lowercase().as_str());
    let is_path = (value.starts_with('/') || value.starts_with("./")) && has_ordinary_words(value);
    if is_switch || is_path {
        return true;
    }

    let is_number = value.bytes().all(|byte| byte.is_ascii_digit());
    if last_word == "TOKENS" && is_number {
        return true;
    }

    let is_limit = is_number && value.len() <= LIMIT_MAX_DIGITS;
    !is_secret_name(last_word) && (is_limit || is_host(value))
}

/// True for a generated key. Hexadecimal text does not count, because it could be a commit hash.
fn is_random(text: &str) -> bool {
    let is_encoded = text.chars().all(|letter| letter.is_ascii_alphanumeric() || "+/=_-".contains(letter));
    let has_all_classes = text.contains(|letter: char| letter.is_ascii_lowercase())
        && text.contains(|letter: char| letter.is_ascii_uppercase())
        && text.contains(|letter: char| letter.is_ascii_digit());
    let has_random_part =
        text.split(['_', '-']).any(|part| part.len() >= RANDOM_MIN_BYTES && !has_ordinary_words(part));

    is_encoded && has_all_classes && has_random_part && !text.starts_with('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_recognized_by_name_or_by_value() {
        for (name, value) in [
            ("STRIPE_SECRET_KEY", "sesame"),
            ("SECRET_KEY_BASE", "0a1b2c3d4e5f"),
            ("PIN", "4711"),
            ("PUBLIC_BUCKET_SECRET", "sesame"),
            ("STRIPE", "sk_test_4711"),
            ("SMTP_URL", "smtp://shop:Zq81xKp2vv@mail.example.com"),
            ("CONNECTION", "host=db password=sesame"),
            ("ACCOUNT", r#"{"user":"shop","password":"sesame"}"#),
            ("ALERTS", "https://hooks.example.com/T02AB/x7Gk2pQm9Zr4x7Gk2pQm9Zr4"),
            ("MAILER", "x7Gk2pQm9Zr4x7Gk2pQm9Zr4"),
        ] {
            assert!(looks_like_secret(name, value), "{name}={value}");
        }
    }

    #[test]
    fn ordinary_and_public_values_are_not_secrets() {
        for (name, value) in [
            ("DB_HOST", "db-7f3a9c21.eu-west-1.example.com"),
            ("COMMIT", "14ab460bd93b67f3a2ff09f78a899949f3b421ba"),
            ("RELEASE", "v1.12.0-rc1+a1b2c3"),
            ("TENANT", "7f3a9c21-e29b-41d4-a716-446655440000"),
            ("CLIENT_ID", "x7Gk2pQm9Zr4x7Gk2pQm9Zr4"),
            ("NEXT_PUBLIC_API_KEY", "x7Gk2pQm9Zr4x7Gk2pQm9Zr4"),
            ("STRIPE_PUBLISHABLE_KEY", "pk_test_4711"),
            ("TOKEN_URL", "https://login.example.com/7f3a9c21/token"),
            ("TOKEN_ISSUER", "login.example.com"),
            ("MAX_TOKENS", "128000"),
            ("REQUIRE_PASSWORD", "true"),
            ("PWD", "/app"),
            ("API_KEY", ""),
        ] {
            assert!(!looks_like_secret(name, value), "{name}={value}");
        }
    }
}
