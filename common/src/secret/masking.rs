//! Decides which values of secret variables are masked in logs.
//!
//! `pm env import` stores every line of a `.env` file as a secret, even `localhost` and `/`. If all of them were
//! masked, logs would be unreadable. So the name decides first, then the value:
//!
//! | variable | masked |
//! | --- | --- |
//! | `DB_PASSWORD`, `API_KEY`, `apiToken` | values of 4 bytes and more, except words like `true` and `password` |
//! | any other | values of 6 bytes and more that do not consist of words, numbers, hostnames, paths and the like |
//! | with a URL or a connection string | the password in it |
//! | with JSON, such as `PM_SERVICES` | the members whose names say that they are secrets, and passwords in URLs |

mod command_line;
mod recognition;

use std::collections::BTreeSet;

use serde_json::Value;

pub use self::command_line::masked_command_line;
pub(crate) use self::recognition::looks_like_secret;

/// The minimum length of a string that is masked because of the variable's name.
const NAMED_MIN_BYTES: usize = 4;
/// The minimum length of a string that is masked because it looks like a secret. Shorter strings occur in many ordinary
/// words.
const UNNAMED_MIN_BYTES: usize = 6;
/// Parts of names that indicate a secret.
const SECRET_MARKERS: [&str; 7] = ["PASSWORD", "PASSWD", "PASSPHRASE", "SECRET", "TOKEN", "CREDENTIAL", "APIKEY"];
/// Whole words that indicate a secret: `PASS`, but not `PASSENGER`.
const SECRET_WORDS: [&str; 8] = ["DSN", "KEY", "KEYS", "PASS", "PIN", "PW", "PWD", "SALT"];
/// Endings of names that are about a secret, but do not contain one: `PASSWORD_RESET_TIMEOUT`, `API_KEY_HEADER`.
const METADATA_SUFFIXES: [&str; 18] = [
    "ALGORITHM",
    "DAYS",
    "EXPIRES",
    "EXPIRY",
    "FILE",
    "HEADER",
    "HOST",
    "HOURS",
    "ID",
    "LENGTH",
    "LIFETIME",
    "MINUTES",
    "NAME",
    "PATH",
    "PREFIX",
    "SECONDS",
    "TIMEOUT",
    "TTL",
];
/// Common passwords that occur in most logs, and that attackers would try first. Masking them protects nothing.
const PLACEHOLDERS: [&str; 11] =
    ["admin", "changeme", "default", "false", "none", "null", "password", "root", "secret", "test", "true"];
/// Separators between ordinary words.
const SEPARATORS: &str = " \t.,:;/\\_-@=+&?~|*()[]<>'\"";
/// The longest ordinary word: `Geschäftsbedingungen` has 20 letters, and random keys have more.
const WORD_MAX_LETTERS: usize = 20;
/// The longest ordinary number: a time in milliseconds.
const NUMBER_MAX_DIGITS: usize = 13;

/// True for the name of a secret, such as `DB_PASSWORD` or `apiKey`.
pub fn is_secret_name(name: &str) -> bool {
    let words = split_words(name);
    let is_metadata = words.last().is_some_and(|last| METADATA_SUFFIXES.contains(&last.as_str()));
    let joined = words.concat();
    let has_marker = SECRET_MARKERS.iter().any(|marker| joined.contains(marker));
    let has_secret_word = words.iter().any(|word| SECRET_WORDS.contains(&word.as_str()));

    !is_metadata && (has_marker || has_secret_word)
}

/// The substrings of a secret variable that must not appear in logs: its lines, and any passwords in them.
pub fn texts_to_mask(name: &str, value: &str) -> BTreeSet<String> {
    let mut texts = BTreeSet::new();
    match serde_json::from_str(value) {
        Ok(json @ (Value::Object(_) | Value::Array(_))) => {
            add_members(name, &json, is_secret_name(name), &mut texts);
        }
        _ => add_value(name, value, &mut texts),
    }
    texts
}

/// The words of a name in upper case. `apiKey` and `API_KEY` have the same words.
fn split_words(name: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut was_lowercase = false;

    for letter in name.chars() {
        let starts_camel_case_word = was_lowercase && letter.is_uppercase();
        if !letter.is_alphanumeric() || starts_camel_case_word {
            words.push(String::new());
        }
        if letter.is_alphanumeric()
            && let Some(word) = words.last_mut()
        {
            word.extend(letter.to_uppercase());
        }
        was_lowercase = letter.is_lowercase();
    }

    words.retain(|word| !word.is_empty());
    words
}

/// Adds the secrets in a JSON value. If the variable's name indicates a secret, members with other names are judged by
/// their appearance.
fn add_members(name: &str, json: &Value, has_secret_name: bool, texts: &mut BTreeSet<String>) {
    match json {
        Value::Object(members) => {
            for (name, member) in members {
                add_members(name, member, has_secret_name, texts);
            }
        }
        Value::Array(members) => {
            for member in members {
                add_members(name, member, has_secret_name, texts);
            }
        }
        Value::String(text) if has_secret_name || is_secret_name(name) => add_value(name, text, texts),
        Value::String(text) => {
            texts.extend(password_in_url(text).filter(|password| is_worth_masking(password)));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn add_value(name: &str, value: &str, texts: &mut BTreeSet<String>) {
    let has_secret_name = is_secret_name(name);
    // Keys are often printed line by line, and many `.env` files have `\n` instead of line breaks.
    let parts = value.lines().flat_map(|line| {
        let parts = line.split("\\n").map(str::trim);
        std::iter::once(line.trim()).chain(parts)
    });

    for text in parts {
        let in_url = password_in_url(text);
        let in_pairs = text.split([';', '&', '?', ' ']).filter_map(|pair| {
            let (name, value) = pair.split_once('=')?;
            is_secret_name(name).then(|| value.to_owned())
        });
        texts.extend(in_url.into_iter().chain(in_pairs).filter(|password| is_worth_masking(password)));

        let is_path = text.starts_with('/') && text.rfind('/') > Some(0);
        let is_location = text.contains("://") || is_path;
        let is_masked = if has_secret_name && !is_location {
            is_worth_masking(text)
        } else {
            text.len() >= UNNAMED_MIN_BYTES && !is_ordinary(text)
        };
        if is_masked {
            texts.insert(text.to_owned());
        }
    }
}

/// True if masking the password protects anything.
fn is_worth_masking(password: &str) -> bool {
    let lowercase = password.to_lowercase();
    password.len() >= NAMED_MIN_BYTES && !PLACEHOLDERS.contains(&lowercase.as_str())
}

/// The parts of a URL that may contain a secret.
struct UrlParts<'a> {
    /// The text before the `@`; empty if there is none.
    login: &'a str,
    /// Everything after the host, including the query and the fragment.
    path: &'a str,
}

fn parts_of_url(text: &str) -> Option<UrlParts<'_>> {
    let (_, rest) = text.split_once("://")?;
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (authority, path) = rest.split_at(end);
    let login = authority.rsplit_once('@').map_or("", |(login, _)| login);
    Some(UrlParts { login, path })
}

fn password_in_url(text: &str) -> Option<String> {
    let login = parts_of_url(text)?.login;
    let (_, password) = login.split_once(':')?;
    Some(password.to_owned())
}

/// True for text that consists of ordinary words and numbers.
fn is_ordinary(text: &str) -> bool {
    if let Some(UrlParts { login, path }) = parts_of_url(text) {
        // A URL with a password has no other secret.
        let has_password = login.contains(':');
        return has_password || (has_ordinary_words(login) && has_ordinary_words(path));
    }
    is_host(text) || has_ordinary_words(text)
}

fn has_ordinary_words(text: &str) -> bool {
    text.split(|letter| SEPARATORS.contains(letter)).all(is_word)
}

/// True for `db-7f3a9c21.example.com:5432`: hostnames are not secret, even if they look random.
fn is_host(text: &str) -> bool {
    let (host, port) = text.split_once(':').unwrap_or((text, ""));
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .chars()
                .all(|character| character.is_ascii_lowercase() || character.is_ascii_digit() || character == '-')
    };
    let top_level_domain = host.rsplit_once('.').map_or("", |(_, top_level_domain)| top_level_domain);

    top_level_domain.len() > 1
        && top_level_domain.chars().all(|letter| letter.is_ascii_lowercase())
        && host.split('.').all(is_label)
        && port.chars().all(|digit| digit.is_ascii_digit())
}

/// True for `Bookshop`, `127`, `python3` and `30s`, but not for `x7Gk2p`.
fn is_word(word: &str) -> bool {
    let is_digit = |letter: char| letter.is_ascii_digit();
    let without_number = word.trim_start_matches(is_digit);
    let letters = without_number.trim_end_matches(is_digit);
    let leading_digits = word.strip_suffix(without_number).map_or(0, str::len);
    let trailing_digits = without_number.strip_prefix(letters).map_or(0, str::len);
    let letter_count = letters.chars().count();
    if letter_count == 0 {
        return leading_digits <= NUMBER_MAX_DIGITS;
    }

    let case_changes = letters
        .chars()
        .zip(letters.chars().skip(1))
        .filter(|(letter, next)| letter.is_lowercase() && next.is_uppercase())
        .count();
    let is_name = letters.chars().all(char::is_alphabetic) && letter_count <= WORD_MAX_LETTERS && case_changes <= 2;

    match (leading_digits, trailing_digits) {
        (0, 0..=2) => is_name,
        (0..=4, 0) => is_name && letter_count <= 2,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(name: &str, value: &str) -> Vec<String> {
        texts_to_mask(name, value).into_iter().collect()
    }

    #[test]
    fn secret_names_are_recognized_in_any_spelling() {
        for name in [
            "DB_PASSWORD",
            "DBPASSWORD",
            "db-pass",
            "apiKey",
            "SECRET_KEY_BASE",
            "KEY",
            "clientSecret",
            "GITHUB_TOKEN",
            "TLS_KEYS",
        ] {
            assert!(is_secret_name(name), "{name}");
        }

        for name in [
            "MONKEY",
            "PASSENGER_APP_ENV",
            "PASSWORD_RESET_TIMEOUT",
            "API_KEY_HEADER",
            "AWS_ACCESS_KEY_ID",
            "APP_NAME",
            "",
        ] {
            assert!(!is_secret_name(name), "{name}");
        }
    }

    #[test]
    fn ordinary_values_stay_readable() {
        for (name, value) in [
            ("APP_NAME", "Bookshop"),
            ("APP_NAME", "Müller & Söhne"),
            ("APP_URL", "http://localhost:8000"),
            ("DB_HOST", "127.0.0.1"),
            ("DB_HOST", "db-7f3a9c21.eu-west-1.rds.example.com"),
            ("REGION", "eu-west-1"),
            ("ROOT", "/"),
            ("STATIC_ROOT", "/var/www/static"),
            ("DEBUG", "true"),
            ("MAIL_FROM", "Shop <info@shop.example>"),
            ("DJANGO_SETTINGS_MODULE", "shop.settings.production"),
            ("TIME_ZONE", "Europe/Berlin"),
            ("CACHE_URL", "redis://cache:6379/0"),
            ("TOKEN_LIFETIME", "86400"),
            ("CREDENTIALS", "/app/config/service-account.json"),
            ("REDIS_PASSWORD", "null"),
            ("DB_PASSWORD", "root"),
        ] {
            assert_eq!(masked(name, value), [""; 0], "{name}={value}");
        }
    }

    #[test]
    fn secrets_are_masked_by_name_or_by_value_format() {
        for (name, value) in [
            ("DB_PASSWORD", "Hush"),
            ("DB_PASSWORD", "geheim"),
            ("PIN", "4711"),
            ("API_KEY", "open sesame"),
            ("AWS_ACCESS_KEY_ID", "AKIA4SZHK2EXAMPLE7QX"),
            ("HOOK", "https://hooks.example.com/T02AB/x7Gk2pQm9Zr4"),
            ("SENTRY", "https://0a1b2c3d4e5f@o1.ingest.example.com/42"),
            ("BOT", "7f3a9c21-e29b-41d4-a716-446655440000"),
            ("OTHER", "p#ss!word"),
        ] {
            assert_eq!(masked(name, value), [value], "{name}={value}");
        }
    }

    #[test]
    fn passwords_are_masked_where_they_are_part_of_a_value() {
        let url = "postgres://shop:Hush-4711@db/shop?sslmode=require";
        assert_eq!(masked("DATABASE_URL", url), ["Hush-4711"]);
        let pairs = "host=db user=shop password=Hush-4711";
        assert_eq!(masked("CONNECTION", pairs), ["Hush-4711"]);

        let key = "-----BEGIN KEY-----\\nMIIEvQIBADAN4711bgkq\\n-----END KEY-----";
        assert!(masked("PEM", key).contains(&"MIIEvQIBADAN4711bgkq".to_owned()));
        let lines = key.replace("\\n", "\n");
        assert_eq!(masked("PEM", &lines), ["MIIEvQIBADAN4711bgkq"]);

        let services =
            r#"{"db":{"host":"db1","password":"wxyz1234","name":"a1b2c3d4e5","url":"mysql://a:b0b0b@db1/a"}}"#;
        assert_eq!(masked("PM_SERVICES", services), ["b0b0b", "wxyz1234"]);
        let keys = r#"{"type":"service account","stripe":"x7Gk2pQm9Zr4"}"#;
        assert_eq!(masked("SECRETS", keys), ["x7Gk2pQm9Zr4"]);
    }
}
