//! Certificates: when an authority is asked, for which hostnames, and what people see of that.

use common::id::{HostPattern, InstanceTypeName};
use common::public_url::RouterPorts;
use common::time::{Span, Timestamp};
use pacemaker_core::command::{
    AddDomain, Command, KeepCertificate, RecordCertificateFailure, RemoveDomain, SetAuthority,
};
use pacemaker_core::records::certificates::{Acme, Authority, KnownCertificate, Origin, OwnAuthority};
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::applications::view::application_view;
use pacemaker_views::certificates::due::{due_certificate, due_certificates};
use pacemaker_views::certificates::view::certificates_view;
use pacemaker_views::notifications::alerts;

use super::{MAIN, hello};
use crate::generators::{instance_type, version_spec};
use crate::world::World;

const DAY: Span = Span::seconds(24 * 3600);
const API: &str = "paasmaker.cluster.test";

fn public() -> Authority {
    Authority::Acme(Acme {
        directory: "https://ca.test".to_owned(),
        email: None,
        roots: None,
        port: 80,
        customer: None,
        account: None,
    })
}

fn own_authority(since: Timestamp) -> Authority {
    Authority::Own(OwnAuthority { since, certificate: "root".to_owned(), key: Sealed("key".to_owned()) })
}

fn set(world: &mut World, authority: Option<Authority>, at: Timestamp) {
    world.apply(&Command::SetAuthority(SetAuthority { authority, at })).unwrap();
}

/// Stores a certificate that the current authority has signed for a hostname.
fn sign(world: &mut World, name: &str, at: Timestamp, lifetime: Span) {
    let authority = world.state.certificates().authority.as_ref();
    let certificate = KnownCertificate {
        names: [name.to_owned()].into(),
        chain: "chain".to_owned(),
        key: Sealed("key".to_owned()),
        from: at,
        until: at.after(lifetime),
        origin: Origin::Authority,
        signer: authority.map(Authority::name),
        is_due_early: false,
    };
    world.apply(&Command::KeepCertificate(KeepCertificate { certificate, at })).unwrap();
}

fn due(world: &World, now: Timestamp) -> Vec<String> {
    due_certificates(&world.state, now).into_iter().map(|certificate| certificate.name).collect()
}

fn names_without_certificate(world: &World, now: Timestamp) -> Vec<String> {
    certificates_view(&world.state, now).missing.into_iter().map(|certificate| certificate.name).collect()
}

#[test]
fn certificates_follow_the_wall_clock_even_if_log_time_is_ahead() {
    let mut world = World::new(1, 1);
    world.deploy_ok(&hello(1));
    let now = world.now;
    let year = Span(365 * DAY.0);
    set(&mut world, Some(own_authority(now)), now);

    // Signed while the clock was a year ahead, and the log's time stays there.
    world.now = now.after(year);
    let ahead = world.now;
    sign(&mut world, MAIN, ahead, Span(90 * DAY.0));
    sign(&mut world, API, now, Span(90 * DAY.0));

    assert_eq!(due(&world, now), [MAIN], "its certificate has not begun");
    sign(&mut world, MAIN, now, Span(90 * DAY.0));
    set(&mut world, Some(own_authority(now)), now);

    assert_eq!(due(&world, now), [""; 0]);
    assert_eq!(world.state.certificates().known.len(), 2);
}

#[test]
fn retry_delay_recorded_under_a_fast_clock_is_ignored() {
    let mut world = World::new(2, 1);
    let now = world.now;
    set(&mut world, Some(public()), now);

    for (days, expected) in [(300, vec![API]), (0, vec![])] {
        world
            .apply(&Command::RecordCertificateFailure(RecordCertificateFailure {
                name: API.to_owned(),
                why: "it leads nowhere".to_owned(),
                again: now.after(Span(days * DAY.0 + 60_000)),
                is_refusal: true,
                is_unreachable: false,
                limited_at: None,
            }))
            .unwrap();
        assert_eq!(due(&world, now), expected, "{days}");
    }
}

#[test]
fn generated_hostnames_wait_only_for_first_certificates_of_others() {
    let mut world = World::new(3, 2);
    let names: Vec<String> = (10..40).map(|number| format!("t{number}")).collect();
    let types = names.iter().map(|name| instance_type(name, 1)).collect();
    let application = world.deploy_ok(&version_spec("many", types)).application;
    for number in 0..30 {
        let name = format!("shop{number}.example.com");
        world
            .apply(&Command::AddDomain(AddDomain {
                is_primary: None,
                application,
                name: HostPattern::parse(&name).unwrap(),
                instance_type: Some(InstanceTypeName::parse("t10").unwrap()),
                redirect_to: None,
            }))
            .unwrap();
    }

    let now = world.now;
    set(&mut world, Some(own_authority(now)), now);
    for name in due(&world, now) {
        sign(&mut world, &name, now, Span(90 * DAY.0));
    }
    set(&mut world, Some(public()), now);

    // The names that the previous authority signed are new to this authority. Names that users chose do not count.
    let first = due(&world, now);
    assert_eq!(first.len(), 1 + 30 + 25, "{first:?}");
    for name in &first {
        sign(&mut world, name, now, DAY);
    }
    assert_eq!(due(&world, now), [""; 0]);

    let view = certificates_view(&world.state, now);
    assert_eq!(view.missing.len(), 5, "{:?}", view.missing);
    let week = now.after(Span(7 * DAY.0));
    assert!(view.missing.iter().all(|certificate| certificate.again == Some(week)));

    // Certificates that live for a day are renewed before the week ends, and renewals do not count either.
    let mut at = now;
    while at < week {
        at = at.after(Span::seconds(21 * 3600));
        let renewed = due(&world, at);
        let expected = if at < week { first.len() } else { first.len() + 5 };
        assert_eq!(renewed.len(), expected, "{at}");
        for name in &renewed {
            sign(&mut world, name, at, DAY);
        }
    }
}

#[test]
fn hostname_that_no_ca_will_sign_is_listed_with_the_reason() {
    let mut world = World::new(4, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let add = Command::AddDomain(AddDomain {
        is_primary: None,
        application,
        name: HostPattern::parse("my_shop.example.com").unwrap(),
        instance_type: None,
        redirect_to: None,
    });
    world.apply(&add).unwrap();
    let now = world.now;
    set(&mut world, Some(public()), now);

    let view = certificates_view(&world.state, now);

    assert_eq!(due(&world, now), [API, MAIN]);
    let [only] = &view.missing[..] else {
        panic!("{:?}", view.missing);
    };
    assert_eq!(only.name, "my_shop.example.com");
    assert!(only.why.contains("`_`"), "{}", only.why);
}

#[test]
fn removed_domain_is_not_reported_as_missing_a_certificate() {
    let mut world = World::new(5, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let now = world.now;
    set(&mut world, Some(public()), now);
    let name = HostPattern::parse("shop.example.com").unwrap();
    let add = Command::AddDomain(AddDomain {
        is_primary: None,
        application,
        name: name.clone(),
        instance_type: None,
        redirect_to: None,
    });
    world.apply(&add).unwrap();

    for subject in ["shop.example.com", "https://ca.test"] {
        world
            .apply(&Command::RecordCertificateFailure(RecordCertificateFailure {
                name: subject.to_owned(),
                why: "it is away".to_owned(),
                again: now,
                is_refusal: false,
                is_unreachable: false,
                limited_at: None,
            }))
            .unwrap();
    }
    assert_eq!(names_without_certificate(&world, now), ["https://ca.test", "shop.example.com"]);

    world.apply(&Command::RemoveDomain(RemoveDomain { application, name })).unwrap();

    assert_eq!(names_without_certificate(&world, now), ["https://ca.test"]);
}

#[test]
fn unreachable_hostname_stays_due_while_requests_to_the_ca_are_paused() {
    let mut world = World::new(6, 1);
    let now = world.now;
    set(&mut world, Some(public()), now);

    let again = now.after(Span::seconds(3600));
    world
        .apply(&Command::RecordCertificateFailure(RecordCertificateFailure {
            name: API.to_owned(),
            why: "the authority says: connection refused".to_owned(),
            again,
            is_refusal: true,
            is_unreachable: true,
            limited_at: None,
        }))
        .unwrap();

    let paused = |at| due_certificate(&world.state, API, at).unwrap().paused_until;

    assert_eq!(paused(now), Some(again));
    assert_eq!(paused(again), None);
}

#[test]
fn cluster_keeps_its_root_certificate_when_the_ca_changes() {
    let mut world = World::new(7, 1);
    let now = world.now;
    let Authority::Own(root) = own_authority(now) else {
        panic!("it is the cluster's");
    };
    for authority in [Some(own_authority(now)), Some(public()), None] {
        set(&mut world, authority, now);
        assert_eq!(world.state.certificates().own_authority(), Some(&root));
    }
}

/// X15
#[test]
fn rate_limit_is_announced_once_it_lasts_an_hour() {
    let mut world = World::new(6, 1);
    let start = world.now;
    set(&mut world, Some(public()), start);

    let announced = [0, 30, 60].map(|minutes| {
        let now = start.after(Span::seconds(60 * minutes));
        let failure = Command::RecordCertificateFailure(RecordCertificateFailure {
            name: API.to_owned(),
            why: "too many certificates".to_owned(),
            again: now.after(Span::seconds(60)),
            is_refusal: false,
            is_unreachable: false,
            limited_at: Some(now),
        });
        world.apply(&failure).unwrap();
        alerts::alerts(&world.state, now).into_iter().any(|alert| alert.notification.cause == "refused-certificates")
    });

    assert_eq!(announced, [false, false, true]);
}

#[test]
fn url_has_https_once_the_redirect_begins_even_if_the_cluster_signs() {
    let mut world = World::new(84, 1);
    let now = world.now;
    let mut spec = hello(1);
    spec.instance_types[0].https.redirect = true;
    let application = world.deploy_ok(&spec).application;
    let routers = RouterPorts { http: 80, https: Some(443) };
    let urls = |world: &World| application_view(&world.state, application, routers).unwrap().urls;
    set(&mut world, Some(own_authority(now)), now);
    assert_eq!(urls(&world), [format!("http://{MAIN}/")]);

    sign(&mut world, MAIN, now, DAY);
    assert_eq!(urls(&world), [format!("https://{MAIN}/")]);

    world.deploy_ok(&hello(1));
    assert_eq!(urls(&world), [format!("http://{MAIN}/")]);
}

#[test]
fn hostnames_redirect_by_default_without_a_change_to_the_stored_route() {
    let mut world = World::new(85, 1);

    world.deploy_ok(&hello(1));

    let table = pacemaker_views::routes::table::routes(&world.state);
    assert!(table.https_by_default.contains(MAIN));
    assert!(!table.routes[MAIN].https.redirect);
}

#[test]
fn redirect_that_is_turned_off_differs_from_a_missing_key() {
    let web = InstanceTypeName::parse("web").unwrap();
    for (keys, value, expected) in [
        ("", None, false),
        ("https: {hsts: 1y}, redirects: /a /b", None, false),
        ("https: {redirect: false}", None, true),
        ("", Some("false"), true),
        ("https: {redirect: true}", Some("off"), true),
    ] {
        let text = format!("instances: [{{name: admin, https: {{redirect: false}}}}, {{name: web, {keys}}}]");
        let values = value.iter().map(|value| ("https.redirect".to_owned(), (*value).to_owned())).collect();
        let overrides = common::manifest::overrides::Overrides::from([(web.clone(), values)]);

        assert_eq!(common::manifest::sets_https_redirect(&text, &overrides, &web), expected, "{keys} {value:?}");
    }
}
