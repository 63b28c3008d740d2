//! Domains that are given by command, and the certificates of hostnames.

use common::id::{ApplicationId, Generation, HostPattern, InstanceTypeName};
use common::time::{Span, Timestamp};
use pacemaker_core::command::{
    AddDomain, ApplyContext, Command, ForgetHostname, KeepCertificate, RecordCertificateFailure, RejectionCode,
    RemoveDomain, Rollback, SetAuthority, SetHostname,
};
use pacemaker_core::records::certificates::{Acme, Authority, KnownCertificate, Origin, OwnAuthority};
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::certificates::due::{due_certificates, obsolete_certificates};
use pacemaker_views::certificates::view::{domains_view, problems_of_certificates};
use pacemaker_views::instances::assignment;
use pacemaker_views::routes::table;

use super::{MAIN, hello, job_of};
use crate::generators::{instance_type, version_spec, with_hostname};
use crate::world::World;

const API: &str = "paasmaker.cluster.test";

fn add(application: ApplicationId, name: &str) -> Command {
    Command::AddDomain(AddDomain {
        is_primary: None,
        application,
        name: HostPattern::parse(name).unwrap(),
        instance_type: None,
        redirect_to: None,
    })
}

fn remove(application: ApplicationId, name: &str) -> Command {
    Command::RemoveDomain(RemoveDomain { application, name: HostPattern::parse(name).unwrap() })
}

fn certificate(name: &str, from: Timestamp, origin: Origin) -> Command {
    Command::KeepCertificate(KeepCertificate {
        at: from,
        certificate: KnownCertificate {
            names: [name.to_owned()].into(),
            chain: "chain".to_owned(),
            key: Sealed("key".to_owned()),
            from,
            until: from.after(Span::seconds(90 * 24 * 3600)),
            origin,
            signer: (origin == Origin::Authority).then(|| authority().name()),
            is_due_early: false,
        },
    })
}

fn authority() -> Authority {
    Authority::Own(OwnAuthority { since: Timestamp(7), certificate: "root".to_owned(), key: Sealed("key".to_owned()) })
}

fn due(world: &World, now: Timestamp) -> Vec<String> {
    due_certificates(&world.state, now).into_iter().map(|due| due.name).collect()
}

#[test]
fn domain_is_routed_immediately_and_survives_a_rollback() {
    let mut world = World::new(1, 2);
    let first = world.deploy_ok(&hello(1)).application;
    world.apply(&add(first, "shop.example.com")).unwrap();
    assert!(table::routes(&world.state).lookup("shop.example.com").is_some());

    world.deploy_ok(&hello(2));
    let rollback = Command::Rollback(Rollback { application: first });
    let job = job_of(&world.apply(&rollback).unwrap());
    world.finish(job);
    let routes = table::routes(&world.state);
    let route = routes.lookup("shop.example.com").unwrap();
    assert_eq!(route.application, first);
    assert!(!route.backends.is_empty());

    let other = version_spec("other", vec![instance_type("web", 1)]);
    let second = world.deploy_ok(&other).application;
    let refusal = world.apply(&add(second, "shop.example.com")).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::HostnameTaken);

    world.apply(&remove(first, "shop.example.com")).unwrap();
    assert!(table::routes(&world.state).lookup("shop.example.com").is_none());
    world.apply(&add(second, "shop.example.com")).unwrap();
}

#[test]
fn manifest_domains_can_be_removed_only_in_the_manifest() {
    let mut world = World::new(2, 2);
    let web = with_hostname(instance_type("web", 1), "shop.example.com");
    let target = world.deploy_ok(&version_spec("one", vec![web]));

    world.apply(&add(target.application, "shop.example.com")).unwrap();
    world.apply(&remove(target.application, "shop.example.com")).unwrap();
    assert!(table::routes(&world.state).lookup("shop.example.com").is_some());
    let refusal = world.apply(&remove(target.application, "shop.example.com")).unwrap_err();
    assert!(refusal.message.contains("manifest"), "{refusal}");

    for taken in [API, "*.cluster.test"] {
        let refusal = world.apply(&add(target.application, taken)).unwrap_err();
        assert_eq!(refusal.code, RejectionCode::HostnameTaken, "{taken}");
    }
}

#[test]
fn certificates_are_issued_once_and_renewed_before_they_expire() {
    let mut world = World::new(3, 2);
    let application = world.deploy_ok(&hello(1)).application;
    world.apply(&add(application, "shop.example.com")).unwrap();
    let now = world.now;
    assert_eq!(due(&world, now), [""; 0], "nobody signs them");

    let authority = Some(authority());
    world.apply(&Command::SetAuthority(SetAuthority { authority, at: now })).unwrap();
    assert_eq!(due(&world, now), [API, "shop.example.com", MAIN]);

    let again = now.after(Span::seconds(600));
    let failure = Command::RecordCertificateFailure(RecordCertificateFailure {
        name: API.to_owned(),
        why: "it leads nowhere".to_owned(),
        again,
        is_refusal: true,
        is_unreachable: false,
        limited_at: None,
    });
    world.apply(&failure).unwrap();
    world.apply(&certificate("shop.example.com", now, Origin::Authority)).unwrap();
    let wildcard = "*.hello.default.cluster.test";
    world.apply(&certificate(wildcard, now, Origin::Administrator)).unwrap();
    assert_eq!(due(&world, now), [""; 0]);
    assert_eq!(due(&world, again), [API]);

    let acme = Some(Authority::Acme(Acme {
        directory: "https://ca.test".to_owned(),
        email: None,
        roots: None,
        port: 80,
        customer: None,
        account: None,
    }));
    let mut other_state = world.state.clone();
    let ctx = ApplyContext { now, index: Generation(other_state.applied().0 + 1) };
    let set = SetAuthority { authority: acme, at: now };
    other_state.apply(&Command::SetAuthority(set), &ctx).unwrap();
    let other_due: Vec<String> = due_certificates(&other_state, now).into_iter().map(|due| due.name).collect();
    assert_eq!(other_due, [API, "shop.example.com"], "another is to sign");

    let day = |number: u64| now.after(Span::seconds(number * 24 * 3600));
    assert_eq!(obsolete_certificates(&world.state, day(61)), []);
    let mut after_removal = world.state.clone();
    after_removal.apply(&remove(application, "shop.example.com"), &ctx).unwrap();
    assert_eq!(obsolete_certificates(&after_removal, now), []);
    let obsolete = obsolete_certificates(&after_removal, day(61));
    assert_eq!(obsolete, [("shop.example.com".to_owned(), day(90))]);
    assert_eq!(due(&world, day(61)), [API, "shop.example.com"]);

    assert_eq!(problems_of_certificates(&world.state, day(61)), [""; 0]);
    let problems = problems_of_certificates(&world.state, day(77));
    assert!(problems.len() == 2 && problems[0].contains("shop.example.com"), "{problems:?}");
    assert_eq!(due(&world, day(88)), [API, "shop.example.com", MAIN]);
}

#[test]
fn domain_still_routes_when_a_release_renames_its_type() {
    let mut world = World::new(4, 2);
    let application = world.deploy_ok(&hello(1)).application;
    world.apply(&add(application, "shop.example.com")).unwrap();
    let conflict = world.apply(&add(application, MAIN)).unwrap_err();
    assert_eq!(conflict.code, RejectionCode::Invalid, "{conflict}");

    let renamed = version_spec("hello", vec![instance_type("app", 1)]);
    world.deploy_ok(&renamed);

    let routes = table::routes(&world.state);
    let route = routes.lookup("shop.example.com").unwrap();
    assert_eq!(route.instance_type.as_str(), "app");
}

#[test]
fn domain_whose_type_is_gone_is_listed_with_the_reason() {
    let mut world = World::new(6, 2);
    let types = |names: [&str; 2]| Vec::from(names.map(|name| instance_type(name, 1)));
    let first = version_spec("hello", types(["web", "api"]));
    let application = world.deploy_ok(&first).application;
    let for_type = |wanted: &str| {
        Command::AddDomain(AddDomain {
            is_primary: None,
            application,
            name: HostPattern::parse("shop.example.com").unwrap(),
            instance_type: Some(InstanceTypeName::parse(wanted).unwrap()),
            redirect_to: None,
        })
    };
    world.apply(&for_type("api")).unwrap();

    world.deploy_ok(&version_spec("hello", types(["front", "back"])));

    let domains = domains_view(&world.state, application).unwrap();
    let shop = domains.iter().find(|domain| domain.name == "shop.example.com").unwrap();
    assert!(shop.is_unanswered, "{shop:?}");
    let reason = shop.failure.as_deref().unwrap();
    assert!(reason.starts_with("no instance type answers"), "{reason}");
}

#[test]
fn domain_is_refused_if_the_manifest_routes_it_to_another_type() {
    let mut world = World::new(7, 2);
    let web = with_hostname(instance_type("web", 1), "shop.example.com");
    let spec = version_spec("one", vec![web, instance_type("api", 1)]);
    let application = world.deploy_ok(&spec).application;
    let for_type = |wanted: &str| {
        Command::AddDomain(AddDomain {
            is_primary: None,
            application,
            name: HostPattern::parse("shop.example.com").unwrap(),
            instance_type: Some(InstanceTypeName::parse(wanted).unwrap()),
            redirect_to: None,
        })
    };

    let refusal = world.apply(&for_type("api")).unwrap_err();

    assert!(refusal.message.contains("manifest"), "{refusal}");
    world.apply(&for_type("web")).unwrap();
}

#[test]
fn uploaded_certificate_is_served_for_its_names_regardless_of_when_others_expire() {
    let mut world = World::new(5, 1);
    let now = world.now;
    let day = |number: u64| Timestamp(now.0 + number * 24 * 3600 * 1000);
    let upload = |names: &[&str], from: Timestamp, chain: &str| {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        Command::KeepCertificate(KeepCertificate {
            at: now,
            certificate: KnownCertificate {
                names,
                chain: chain.to_owned(),
                key: Sealed("key".to_owned()),
                from,
                until: from.after(Span::seconds(90 * 24 * 3600)),
                origin: Origin::Administrator,
                signer: None,
                is_due_early: false,
            },
        })
    };

    let three = ["a.test", "b.test", "c.test"];
    let commands = [
        upload(&three, day(300), "leaked"),
        upload(&three[..2], day(0), "new"),
        upload(&["*.shop.test"], day(300), "wildcard"),
        upload(&["one.shop.test"], day(0), "one"),
    ];
    for command in &commands {
        world.apply(command).unwrap();
    }

    let used = world.state.certificates().in_use();
    let used: Vec<(String, &str)> = used
        .iter()
        .map(|(_, names, certificate)| {
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            (names.join(" "), certificate.chain.as_str())
        })
        .collect();
    let expected =
        [("c.test", "leaked"), ("a.test b.test", "new"), ("*.shop.test", "wildcard"), ("one.shop.test", "one")];
    assert_eq!(used, expected.map(|(names, chain)| (names.to_owned(), chain)));

    let obsolete = obsolete_certificates(&world.state, day(90));
    let ended = [("one.shop.test".to_owned(), day(90))];
    assert_eq!(obsolete, ended, "what covers its name takes its place");
}

#[test]
fn names_under_a_former_hostname_work_and_stay_reserved_until_it_is_forgotten() {
    let mut world = World::new(4, 2);
    let hello = world.deploy_ok(&hello(1)).application;
    let other = version_spec("other", vec![instance_type("web", 1)]);
    let other = world.deploy_ok(&other).application;
    let name = |text| HostPattern::parse(text).unwrap();
    let rename = |text| Command::SetHostname(SetHostname { hostname: name(text) });

    world.apply(&add(other, "*.taken.test")).unwrap();
    let refusal = world.apply(&rename("apps.taken.test")).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::HostnameTaken);

    world.apply(&rename("new.test")).unwrap();

    let table = table::routes(&world.state);
    let moved = MAIN.replace("cluster.test", "new.test");
    assert_eq!(table.lookup(MAIN), table.lookup(&moved));
    assert_eq!(table.lookup(MAIN).unwrap().application, hello);
    assert_eq!(table.api.unwrap(), "paasmaker.new.test");
    assert_eq!(table.former_apis, [API]);
    for reserved in [API, "web.later.default.cluster.test", "web.later.default.new.test"] {
        assert!(world.apply(&add(other, reserved)).is_err(), "{reserved}");
    }

    let newest_hostname = |world: &World| {
        let assignments =
            world.state.nodes().into_iter().filter_map(|node| assignment::assignment(&world.state, node.id, 1));
        let instances = assignments.flat_map(|assignment| assignment.instances);
        instances
            .filter(|instance| instance.subject.application_id == hello)
            .max_by_key(|instance| instance.id)
            .and_then(|instance| instance.hostname.clone())
    };
    assert_eq!(newest_hostname(&world).unwrap(), MAIN, "the running version may accept no other");
    world.deploy_ok(&super::hello(2));
    assert_eq!(newest_hostname(&world).unwrap(), moved);

    let hostname = name("cluster.test");
    world.apply(&Command::ForgetHostname(ForgetHostname { hostname })).unwrap();
    assert!(table::routes(&world.state).lookup(MAIN).is_none());
}
