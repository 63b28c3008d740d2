//! Masks the passwords of URLs in errors.

use common::secret::{MASK, texts_to_mask};
use serde_json::Value;

/// Masks the password of each URL in `text`.
pub(crate) fn mask_url_passwords(text: &str) -> String {
    // The text alone does not reveal a password that has spaces, or whose URL is quoted only in part. So the user's
    // arguments are searched for passwords too.
    let arguments: Vec<String> =
        std::env::args_os().chain(std::env::var_os("PM_URL")).filter_map(|word| word.into_string().ok()).collect();
    arguments
        .iter()
        .map(String::as_str)
        .chain(text.split_whitespace())
        .flat_map(|word| word.split("://").skip(1))
        .filter_map(find_password)
        .fold(text.to_owned(), |text, (before, password)| {
            text.replace(&format!("{before}{password}@"), &format!("{before}{MASK}@"))
        })
}

/// The password or token in a URL without its scheme, and the character before it. People often fail to escape `/`
/// and `@` in passwords, which is why their URLs end up in errors.
fn find_password(address: &str) -> Option<(char, &str)> {
    let authority = address.split('/').next()?;
    let has_port = authority.rsplit(':').next()?.parse::<u16>().is_ok();
    let searched = if has_port { authority } else { address };
    let (login, _) = searched.rsplit_once('@')?;
    match login.split_once(':') {
        Some((user, password)) => (!user.contains(['/', '['])).then_some((':', password)),
        None if login.contains('/') || texts_to_mask("", login).is_empty() => None,
        None => Some(('/', login)),
    }
}

/// Masks each string of a JSON value. Masking the serialized text could break its syntax.
pub(crate) fn mask_strings(value: &mut Value, mask: &dyn Fn(&str) -> String) {
    let mask_inner = |inner: &mut Value| mask_strings(inner, mask);
    match value {
        Value::String(text) => *text = mask(text),
        Value::Array(items) => items.iter_mut().for_each(mask_inner),
        Value::Object(members) => members.values_mut().for_each(mask_inner),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_masked_even_if_they_are_not_escaped() {
        for password in ["x", "1234", "a/b", "a@b/c", "a#b?c", "a:b", "a\"b", "ä"] {
            let text = format!("`https://me:{password}@a.test:8/x,redis://:{password}@b.test`");

            assert_eq!(mask_url_passwords(&text), "`https://me:•••@a.test:8/x,redis://:•••@b.test`");
        }
    }

    #[test]
    fn token_in_place_of_the_user_is_masked() {
        let masked = mask_url_passwords("https://4f9a8c7e2b1d@a.test/shop");

        assert_eq!(masked, "https://•••@a.test/shop");
    }

    #[test]
    fn addresses_without_a_password_stay_as_they_are() {
        let text = "ssh://git@a.test:22/shop http://a.test:8080/@me http://[::1]/@me \
            docker://a.test/shop:1@sha256:00 http://a.test:80 me@a.test ://";

        assert_eq!(mask_url_passwords(text), text);
    }
}
