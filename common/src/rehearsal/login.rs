//! The cookie or header with which rehearsals request the pages behind a login.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::secret::Secret;
use crate::text::is_alphanumeric_or;

/// The longest header. Many web servers refuse longer ones.
const LOGIN_MAX_BYTES: usize = 8 << 10;
/// The header for cookies.
const COOKIE: &str = "cookie";
/// The headers that say where a request goes, or where it ends.
const RESERVED_HEADERS: [&str; 5] = ["host", "connection", "content-length", "transfer-encoding", "upgrade"];
/// A shorter part of a login, such as `en` in `language=en`, is no secret, and masking it would garble errors.
const MASKED_MIN_BYTES: usize = 6;

/// A header that logs a request in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RehearsalLogin {
    /// The name, such as `Cookie` or `Authorization`.
    pub header: String,
    /// The value.
    pub value: Secret,
}

/// The reasons why a text is not a login. They never repeat the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// A cookie lacks its name.
    #[error("a cookie must have its name, as in `sessionid=VALUE`")]
    NamelessCookie,
    /// A header lacks its name.
    #[error("a header must begin with its name, as in `Authorization: Bearer VALUE`")]
    NamelessHeader,
    /// The header is one of those that frame a request.
    #[error("this header cannot be replaced, because the request itself needs it")]
    Reserved,
    /// The value cannot be sent.
    #[error("the value must be one line of 1 to {LOGIN_MAX_BYTES} ASCII characters")]
    InvalidValue,
}

impl RehearsalLogin {
    /// Reads cookies as a browser's tools show them, with or without `Cookie:`.
    ///
    /// # Errors
    /// If they cannot be sent.
    pub fn from_cookie(text: &str) -> Result<Self, LoginError> {
        let text = text.trim();
        let labeled = text.split_once(':').filter(|(label, _)| label.trim().eq_ignore_ascii_case(COOKIE));
        Self::new(COOKIE, labeled.map_or(text, |(_, value)| value))
    }

    /// Reads a line such as `Authorization: Bearer VALUE`.
    ///
    /// # Errors
    /// If it cannot be sent.
    pub fn from_header(line: &str) -> Result<Self, LoginError> {
        let (header, value) = line.split_once(':').ok_or(LoginError::NamelessHeader)?;
        Self::new(header, value)
    }

    fn new(header: &str, value: &str) -> Result<Self, LoginError> {
        let login = Self { header: header.trim().to_ascii_lowercase(), value: Secret::new(value.trim().to_owned()) };
        login.check().map(|()| login)
    }

    /// Checks that the header can be sent.
    ///
    /// # Errors
    /// Says why not.
    pub fn check(&self) -> Result<(), LoginError> {
        let value = self.value.reveal();
        let is_header = |name: &str| self.header.eq_ignore_ascii_case(name);
        let is_one_line = value.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());

        if self.header.is_empty() || !is_alphanumeric_or(&self.header, "-_") {
            Err(LoginError::NamelessHeader)
        } else if RESERVED_HEADERS.into_iter().any(is_header) {
            Err(LoginError::Reserved)
        } else if value.is_empty() || value.len().saturating_add(self.header.len()) > LOGIN_MAX_BYTES || !is_one_line {
            Err(LoginError::InvalidValue)
        } else if is_header(COOKIE) && !value.trim_end_matches('=').contains('=') {
            Err(LoginError::NamelessCookie)
        } else {
            Ok(())
        }
    }

    /// The texts that must not appear in results, longest first. An error page may show each cookie on its own.
    pub fn secret_parts(&self) -> Vec<&str> {
        let value = self.value.reveal();
        let cookies = value.split(';').filter_map(|cookie| Some(cookie.split_once('=')?.1.trim_matches([' ', '"'])));
        let credentials = value.rsplit(' ').next();

        let mut parts: Vec<&str> = cookies.chain(credentials).filter(|part| part.len() >= MASKED_MIN_BYTES).collect();
        parts.push(value);
        parts.sort_by_key(|part| std::cmp::Reverse(part.len()));
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cookie_is_read_as_people_copy_it() {
        for text in ["session=abc:1; theme=dark", " Cookie: session=abc:1; theme=dark\r\n"] {
            let login = RehearsalLogin::from_cookie(text).unwrap();

            assert_eq!((login.header.as_str(), login.value.reveal()), ("cookie", "session=abc:1; theme=dark"));
        }
    }

    #[test]
    fn login_that_cannot_be_sent_is_refused_with_its_cause() {
        assert_eq!(RehearsalLogin::from_cookie("YWJjZA=="), Err(LoginError::NamelessCookie));
        assert_eq!(RehearsalLogin::from_cookie("a=b\nc=d"), Err(LoginError::InvalidValue));
        assert_eq!(RehearsalLogin::from_header("Bearer abc"), Err(LoginError::NamelessHeader));
        assert_eq!(RehearsalLogin::from_header("Bearer abc:def"), Err(LoginError::NamelessHeader));
        assert_eq!(RehearsalLogin::from_header("Host: example.com"), Err(LoginError::Reserved));
        assert_eq!(RehearsalLogin::from_header("X-Key:"), Err(LoginError::InvalidValue));
    }

    #[test]
    fn each_cookie_and_the_token_of_a_header_are_secret() {
        let cookies = RehearsalLogin::from_cookie("session=\"12345678\"; language=en; csrf=abcdefgh").unwrap();
        let header = RehearsalLogin::from_header("Authorization: Bearer 12345678").unwrap();

        assert!(["12345678", "abcdefgh"].iter().all(|part| cookies.secret_parts().contains(part)));
        assert!(!cookies.secret_parts().contains(&"en"));
        assert_eq!(header.secret_parts(), ["Bearer 12345678", "12345678"]);
    }
}
