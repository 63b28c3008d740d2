//! Decides which values of production's plain variables a preview may have.

use crate::credentials::addresses::database_host;
use crate::credentials::references::is_secret_variable;
use crate::pattern::{capture, pattern};

/// The names under which an application is reached.
#[derive(Clone, Copy, Debug)]
pub struct OwnNames<'a> {
    /// Production's hostnames, for which a preview has its own.
    pub public: &'a [String],
    /// The names of its types and services, which lead to a preview's own.
    pub internal: &'a [String],
}

/// The value of a plain variable in a preview. None if it is a secret, or has the address of an outside service.
///
/// Production's URL and hostname become references, so that links and checks of the `Host` header use the preview's.
pub fn value_for_previews(name: &str, value: &str, own: OwnNames<'_>) -> Option<String> {
    let is_internal = |host: &str| own.internal.iter().any(|internal| internal.eq_ignore_ascii_case(host));
    if is_secret_variable(name, value) || database_host(name, value).is_some_and(|host| !is_internal(host)) {
        return None;
    }

    let name = name.to_ascii_uppercase();
    let value = with_own_url(&name, value, own.public);
    let is_harmless = |host: &str| is_internal(host) || is_listening_address(&name, host);
    let has_outside_host = !names_callers(&name) && !hosts_in(&name, &value).all(is_harmless);
    (!has_outside_host).then_some(value)
}

/// True for a variable that says who may connect. The application connects to none of its hosts.
fn names_callers(name: &str) -> bool {
    pattern!(r"(^|_)(ALLOWED|TRUSTED)_(HOSTS|PROXIES|IPS|DOMAINS)$|ORIGINS?$").is_match(name)
}

/// True for the address at which the application itself listens.
fn is_listening_address(name: &str, host: &str) -> bool {
    let is_loopback = ["127.0.0.1", "localhost"].contains(&host);
    host == "0.0.0.0" || (is_loopback && pattern!(r"(^|_)(BIND|LISTEN)(_ADDR(ESS)?)?$|^HOST(NAME)?$").is_match(name))
}

/// Replaces production's URLs, and also its bare hostnames where the variable's name shows that they mean the site.
/// Elsewhere, they may mean another server on the same machine, such as one for mail.
fn with_own_url(name: &str, value: &str, hostnames: &[String]) -> String {
    let means_site = names_callers(name)
        || pattern!(r"(^|_)(APP|SITE|PUBLIC|BASE|CANONICAL|PHX)_|^(DOMAIN|SERVER_NAME|HOST|HOSTNAME)$").is_match(name);

    let address = pattern!(r"(?i)(\w+://|@)?([a-z0-9][a-z0-9.-]*)(:\d+)?");
    let replaced = address.replace_all(value, |found: &regex::Captures<'_>| {
        let group = |index| found.get(index).map_or("", |text| text.as_str());
        let is_production = hostnames.iter().any(|hostname| hostname.eq_ignore_ascii_case(group(2)));
        match group(1) {
            "http://" | "https://" if is_production => "${{app.url}}".to_owned(),
            "" if is_production && means_site => "${{app.hostname}}".to_owned(),
            _ => group(0).to_owned(),
        }
    });
    replaced.into_owned()
}

/// The hosts of the URLs in a value, and the value itself if it is an address.
fn hosts_in<'a>(name: &str, value: &'a str) -> impl Iterator<Item = &'a str> {
    let url = pattern!(r"(?i)\b[a-z][a-z0-9+.-]*://(?:[^\s/@]*@)?([a-z0-9\[][^\s/:,;?]*)");
    let in_urls = url.captures_iter(value).filter_map(|found| Some(found.get(1)?.as_str()));

    let bare = if pattern!(r"(HOSTS?|HOSTNAME)(_\w+)?$|(MAIL|SMTP|LDAP)_SERVERS?$").is_match(name)
        && !pattern!(r"USER|PORT").is_match(name)
    {
        pattern!(r"(?i)^([a-z][a-z0-9.-]*|\d+(?:\.\d+){3})(?::\d+)?$")
    } else if pattern!(r"SERVERS?|ENDPOINT|ADDR|DOMAIN|URL|URI|RELAY|PROXY|SMTP|BROKER|NODES?$|STATSD").is_match(name) {
        pattern!(r"(?i)^((?:[a-z0-9-]+\.)+[a-z]{2,}|\d+(?:\.\d+){3}|localhost)(?::\d+)?(?:/.*)?$")
    } else {
        pattern!(r"(?i)^(?:((?:[a-z0-9-]+\.)+[a-z]{2,}|localhost):\d+|(\d{1,3}(?:\.\d{1,3}){3})(?::\d+)?)$")
    };
    let words = value.split([',', ';', ' ']).filter(|word| !pattern!(r"(?i)^(null|none|true|false)$").is_match(word));
    in_urls.chain(words.filter_map(|word| capture(bare, word)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_preview(name: &str, value: &str) -> Option<String> {
        let own = OwnNames { public: &["shop.example.com".to_owned()], internal: &["search".to_owned()] };
        value_for_previews(name, value, own)
    }

    #[test]
    fn secrets_and_addresses_of_outside_services_are_withheld() {
        for (name, value) in [
            ("STRIPE_SECRET_KEY", "sk_live_4eC39HqLyjWDarjtT1zdp7dc"),
            ("DATABASE_URL", "postgres://shop.example.com/shop"),
            ("REDIS_URL", "redis://127.0.0.1:6379"),
            ("PAYMENTS", "https://pay.example.net/v1"),
            ("EMAIL_HOST", "mail"),
            ("SMTP_HOST", "shop.example.com"),
            ("MAIL_URL", "smtp://shop.example.com"),
            ("S3_ENDPOINT", "s3.example.net"),
            ("LDAP_BIND_URL", "ldap://directory.example.net"),
            ("SMTP", "smtp.example.net"),
            ("METRICS", "10.0.0.7"),
            ("MAIL_SERVER", "mail"),
            ("MEMCACHE", "10.0.0.7:11211"),
            ("TARGETS", r#"{"erp": "https://erp.example.net"}"#),
        ] {
            assert_eq!(in_preview(name, value), None, "{name}={value}");
        }
    }

    #[test]
    fn other_values_and_own_services_stay() {
        for (name, value) in [
            ("LOG_LEVEL", "debug"),
            ("DJANGO_SETTINGS_MODULE", "shop.settings.live"),
            ("HOST", "0.0.0.0"),
            ("DATABASE_URL", "sqlite:///data/shop.db"),
            ("STORE", "${{services.db.url}}"),
            ("SEARCH_URL", "http://search:7700"),
            ("STATIC_URL", "/static/"),
            ("MAIL_FROM_ADDRESS", "orders@shop.example.com"),
            ("CORS_ORIGINS", "https://partner.example.net"),
        ] {
            assert_eq!(in_preview(name, value).as_deref(), Some(value), "{name}");
        }
    }

    #[test]
    fn url_and_hostname_of_production_become_those_of_the_preview() {
        let replaced = [
            in_preview("CALLBACK", "https://shop.example.com/login"),
            in_preview("ALLOWED_HOSTS", "localhost,shop.example.com"),
        ];

        assert_eq!(replaced.map(Option::unwrap), ["${{app.url}}/login", "localhost,${{app.hostname}}"]);
    }
}
