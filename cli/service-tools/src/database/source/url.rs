//! Parses the URL of a source. No error quotes a part of it, because any part of a malformed URL may be the password.

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

use super::source_error;
use crate::error::ToolError;

/// The parts of a URL such as `postgres://user:password@host:5432/shop?sslmode=require`.
pub(super) struct SourceUrl {
    /// The address and the account, as `PM_SERVICES` would have them.
    pub(super) credentials: Map<String, Value>,
    pub(super) parameters: Vec<(String, String)>,
}

impl SourceUrl {
    /// Parses the URL of a database with this protocol.
    pub(super) fn parse(text: &str, protocol: &str) -> Result<Self, ToolError> {
        let (schemes, default_port) = match protocol {
            "mysql" => (["mysql", "mysql2", "mariadb"], "3306"),
            _ => (["postgres", "postgresql", "postgis"], "5432"),
        };
        let malformed = || {
            source_error(format!("the URL does not have the form {}://USER:PASSWORD@HOST:PORT/DATABASE", schemes[0]))
        };

        let (_, rest) = text.split_once("://").filter(|(scheme, _)| schemes.contains(scheme)).ok_or_else(malformed)?;
        // Providers do not always encode the special characters of a password.
        let (account, rest) = rest.rsplit_once('@').ok_or_else(malformed)?;
        // This `@` may be in a parameter. The password would then go to the wrong host.
        if account.split_once('@').is_some_and(|(_, after)| after.contains('?') && after.contains('=')) {
            return Err(
                source_error("the URL has more than one `@`").next("write all but the one before the host as `%40`")
            );
        }
        let (user, password) = account.split_once(':').unwrap_or((account, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (address, database) = rest.split_once('/').ok_or_else(malformed)?;
        let (host, port) = match address.rsplit_once(':') {
            Some(parts) if !address.ends_with(']') => parts,
            _ => (address, default_port),
        };

        let host = host.trim_matches(['[', ']']);
        let database = decode(database).ok_or_else(malformed)?;
        let is_host = host.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._:".contains(letter));
        // A program would take such a name for an option.
        let is_database = !database.is_empty() && !database.starts_with('-');
        if host.is_empty() || !is_host || user.is_empty() || !is_database || port.parse::<u16>().is_err() {
            return Err(malformed());
        }

        let credentials = [
            ("hostname", host.to_owned()),
            ("port", port.to_owned()),
            ("username", decode(user).ok_or_else(malformed)?),
            ("password", decode(password).ok_or_else(malformed)?),
            ("database", database),
        ];
        let parameters = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
            let (name, value) = pair.split_once('=')?;
            Some((name.to_ascii_lowercase(), decode(value)?))
        });
        Ok(Self {
            credentials: credentials.into_iter().map(|(name, value)| (name.to_owned(), Value::String(value))).collect(),
            parameters: parameters.collect::<Option<Vec<_>>>().ok_or_else(malformed)?,
        })
    }
}

/// The error about a parameter that is not supported. Ignoring it could drop a requirement for TLS.
pub(super) fn unknown_parameter(supported: &[&str]) -> ToolError {
    source_error(format!("the URL has a parameter other than {}", supported.join(", ")))
        .next("remove it from the part after `?`")
}

/// Decodes `%40` and the like. None unless the result is printable text.
fn decode(text: &str) -> Option<String> {
    let decoded = percent_decode_str(text).decode_utf8().ok()?;
    (!decoded.contains(char::is_control)).then(|| decoded.into_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn url_is_split_even_if_its_password_is_not_encoded() {
        let url = SourceUrl::parse("postgresql://a%40b:p@s/s?:%23@[fd00::1]/shop?sslMode=require", "pgsql").unwrap();

        let expected = json!({
            "hostname": "fd00::1", "port": "5432", "username": "a@b", "password": "p@s/s?:#", "database": "shop",
        });
        assert_eq!(Value::Object(url.credentials), expected);
        assert_eq!(url.parameters, [("sslmode".to_owned(), "require".to_owned())]);
    }

    #[test]
    fn error_about_a_malformed_url_quotes_nothing_of_it() {
        for text in [
            "sesame",
            "postgres://app:sesame@host/shop",
            "mysql://app:sesame/shop",
            "mysql://app:x@host:sesame/shop",
            "mysql://app:sesame@host/",
            "mysql://app:sesame@host/--help",
            "mysql://app:sesame@%2Frun/shop",
            "mysql://app:x@host/shop?sesame",
            "mysql://app:sesame@host/shop?ssl-ca=/a@b/c",
        ] {
            let error = SourceUrl::parse(text, "mysql").err().unwrap();

            assert!(!format!("{error:?}").contains("sesame"), "{error:?}");
        }
    }
}
