//! What the authority signs, and what it does not.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;

use common::id::NodeId;
use common::node::Role;
use node::tls::Tls;
use rcgen::PKCS_ED25519;
use x509_parser::extensions::GeneralName;

use super::*;

const TTL: Span = Span::seconds(24 * 3600);

fn now() -> Timestamp {
    tls::wall_clock()
}

fn subject(node: u64) -> Subject {
    Subject { cluster: "c1".to_owned(), node: NodeId(node), roles: BTreeSet::from([Role::Heart, Role::Router]) }
}

#[test]
fn issued_certificates_are_usable_and_expire() {
    let authority = Authority::create("c1", now()).unwrap();

    let identity = authority.issue(&subject(7), now(), TTL).unwrap();
    let reissued = authority.reissue(&identity.key, &subject(7), now(), TTL);

    assert_eq!(identity.node, NodeId(7));
    assert_eq!(identity.cluster, "c1");
    assert_eq!(identity.roles, subject(7).roles);

    let reissued = reissued.unwrap();
    assert_eq!(reissued.key, identity.key);
    assert_ne!(reissued.certificate, identity.certificate);

    let tls = Tls::new(identity).unwrap();
    let remaining = tls.expires().since(now());
    assert!(remaining <= TTL && remaining > Span(TTL.0 - 60_000), "{remaining}");
    tls.replace(reissued).unwrap();
}

#[test]
fn every_certificate_has_the_name_that_other_programs_check() {
    let authority = Authority::create("c1", now()).unwrap();

    for node in [1, 2] {
        let identity = authority.issue(&subject(node), now(), TTL).unwrap();
        let (_, pem) = x509_parser::pem::parse_x509_pem(identity.certificate.as_bytes()).unwrap();
        let parsed = pem.parse_x509().unwrap();
        let names = parsed.subject_alternative_name().unwrap().unwrap();
        let shared_name = GeneralName::DNSName(SERVER_NAME);
        assert!(names.value.general_names.contains(&shared_name));
    }
}

#[test]
fn only_requests_of_the_right_kind_are_signed() {
    let authority = Authority::create("c1", now()).unwrap();
    let other_key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let other_kind = CertificateParams::default().serialize_request(&other_key).unwrap().pem().unwrap();
    let good = NodeKey::generate().unwrap().signing_request().unwrap();
    let forged = good.replacen('M', "N", 3);

    assert!(authority.sign(&good, &subject(7), now(), TTL).is_ok());
    for bad in [
        "",
        "-----BEGIN CERTIFICATE REQUEST-----",
        authority.certificate(),
        &other_kind,
        &forged,
        &"x".repeat(REQUEST_MAX_BYTES + 1),
    ] {
        let error = authority.sign(bad, &subject(7), now(), TTL).unwrap_err();
        assert!(matches!(error, AuthorityError::Request), "{error}");
    }
}

#[test]
fn ca_is_stored_intact_and_private() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("tls");
    assert!(Authority::load(&path).unwrap().is_none());
    let authority = Authority::create("c1", now()).unwrap();

    authority.store(&path).unwrap();
    let loaded = Authority::load(&path).unwrap().unwrap();

    assert_eq!(loaded.fingerprint().unwrap(), authority.fingerprint().unwrap());
    let mode = path.join("ca.key").metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    let identity = loaded.issue(&subject(7), now(), TTL).unwrap();
    assert_eq!(identity.authority, authority.certificate());
    Tls::new(identity).unwrap();
    assert!(!format!("{authority:?}").contains("PRIVATE"));

    let other = Authority::create("c1", now()).unwrap();
    let error = Authority::from_pem(authority.certificate(), &other.key_pem()).unwrap_err();
    assert!(matches!(error, AuthorityError::OtherKey), "{error}");
}
