//! Parses the address of an S3 server. The library would panic at its first request to a malformed one.

/// The URL of an S3 server in its normal form. An error does not repeat it, because it may have a password.
pub(crate) fn parse_endpoint(typed: &str) -> Result<String, &'static str> {
    let url = reqwest::Url::parse(typed).ok().filter(|url| {
        matches!(url.scheme(), "http" | "https")
            && !url.authority().contains('@')
            && url.query().or_else(|| url.fragment()).is_none()
            && url.as_str().parse::<http::Uri>().is_ok()
    });
    let url = url.ok_or("The endpoint is not a URL such as `https://s3.example.com` or `http://localhost:9000`.")?;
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
