//! Parses the address of an S3 server. The library would panic at its first request to a malformed address.

/// The URL of an S3 server in its normal form. An error does not repeat the URL, which may have a password.
pub(crate) fn parse_endpoint(text: &str) -> Result<String, &'static str> {
    let is_endpoint = |url: &reqwest::Url| {
        matches!(url.scheme(), "http" | "https")
            && !url.authority().contains('@')
            && url.query().is_none()
            && url.fragment().is_none()
            && url.as_str().parse::<http::Uri>().is_ok()
    };
    let url = reqwest::Url::parse(text)
        .ok()
        .filter(is_endpoint)
        .ok_or("The endpoint is not a URL such as `https://s3.example.com` or `http://localhost:9000`.")?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_normalized_or_refused() {
        assert_eq!(parse_endpoint(" HTTP://Localhost:9000/\r").unwrap(), "http://localhost:9000");
        for typo in ["localhost:9000", "s3.example.com", "https://", "https://a b", "http://me:pw@a", "http://a?b", ""]
        {
            assert!(parse_endpoint(typo).is_err(), "{typo}");
        }
    }
}
