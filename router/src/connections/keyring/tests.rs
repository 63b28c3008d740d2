//! Tests of which certificate is used for which name.

use common::secret::Secret;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use rustls::crypto::aws_lc_rs;

use super::*;

fn certificate(names: &[&str], year: i32) -> Certificate {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.not_after = date_time_ymd(year, 1, 1);
    Certificate {
        number: 0,
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        chain: params.self_signed(&key).unwrap().pem(),
        key: Secret::new(key.serialize_pem()),
    }
}

fn keyring(certificates: &[&Certificate]) -> Keyring {
    let source = Certificates {
        generation: Generation(1),
        certificates: certificates.iter().map(|certificate| (*certificate).clone().into()).collect(),
        ..Certificates::default()
    };
    Keyring::read(&source, &aws_lc_rs::default_provider(), &Keyring::default())
}

fn check(keyring: &Keyring, name: &str, expected: Option<&Certificate>) {
    let found = keyring.find(name).map(|certified| certified.cert[0].clone());
    let expected = expected.map(|expected| CertificateDer::from_pem_slice(expected.chain.as_bytes()).unwrap());
    assert_eq!(found, expected, "{name}");
}

#[test]
fn exact_certificate_takes_precedence_over_a_wildcard() {
    let exact = certificate(&["a.test"], 2090);
    let wildcard = certificate(&["*.test"], 2099);
    let keyring = keyring(&[&wildcard, &exact]);

    check(&keyring, "a.test", Some(&exact));
    check(&keyring, "b.test", Some(&wildcard));
    for uncovered in ["test", "a.b.test", "other", ""] {
        check(&keyring, uncovered, None);
    }
}

#[test]
fn certificate_that_expires_later_is_preferred() {
    let short = certificate(&["a.test", "b.test"], 2090);
    let long = certificate(&["a.test"], 2099);

    for order in [[&short, &long], [&long, &short]] {
        let keyring = keyring(&order);
        check(&keyring, "a.test", Some(&long));
        check(&keyring, "b.test", Some(&short));
        assert_eq!(keyring.earliest_expiry(), Some(date_time_ymd(2090, 1, 1).unix_timestamp()));
    }
}

#[test]
fn a_certificate_that_cannot_be_used_is_left_out() {
    let good = certificate(&["good.test"], 2099);
    let other = certificate(&["other.test"], 2099);
    let build = |chain: &str, key: &str| Certificate {
        number: 0,
        names: ["bad.test".to_owned()].into(),
        chain: chain.to_owned(),
        key: Secret::new(key.to_owned()),
    };
    let bad = [
        build("", good.key.reveal()),
        build("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", good.key.reveal()),
        build(&good.chain, ""),
        build(&good.chain, &good.chain),
        build(&good.chain, other.key.reveal()),
    ];

    let mut certificates: Vec<&Certificate> = bad.iter().collect();
    certificates.push(&good);
    let keyring = keyring(&certificates);

    check(&keyring, "good.test", Some(&good));
    assert_eq!(keyring.len(), 1);
}
