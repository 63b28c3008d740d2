//! Random manifests and definitions. Each of their secrets contains [`SECRET`].

use std::collections::BTreeMap;

use common::api::definitions::Stopped;
use common::api::documents::DomainDocument;
use common::api::notifications::ChannelKind;
use common::application::keep::KeptPath;
use common::application::{CronKey, CronSpec, ServiceSpec};
use common::id::{HostPattern, PluginName, ServiceName};
use common::manifest::service::PARAMETERS;
use common::previews::PreviewOptions;
use common::repository::ProjectFolder;
use common::rules::Maintenance;
use common::secret::Secret;
use common::time::Span;
use pacemaker_core::records::definitions::{Code, Definition, Previews};
use pacemaker_core::records::notifications::Subscription;
use pacemaker_core::records::repositories::Repository;
use pacemaker_core::records::rules::AccessRules;
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::records::users::Scope;

use super::{manifest, type_name};
use crate::crons::world::cron;
use crate::random::Random;
use crate::world::World;

pub(super) const SECRET: &str = "hunter2hunter2";

pub(super) fn choose<T: Clone>(random: &mut Random, options: &[T]) -> T {
    random.pick(options).unwrap().clone()
}

/// Up to two items, made from numbers that often repeat between definitions.
fn up_to_two<T, C: FromIterator<T>>(random: &mut Random, make: impl Fn(u16) -> T) -> C {
    (0..2).filter(|_| !random.one_in(3)).map(make).collect()
}

pub(super) fn sealed(number: impl std::fmt::Display) -> Sealed {
    Sealed(format!("{SECRET}{number}"))
}

pub(super) fn random_value(random: &mut Random) -> Value {
    let number = random.below(3);
    let url = format!("postgres://app:{SECRET}@db.example.com/{number}");
    choose(random, &[Value::Plain(number.to_string()), Value::Plain(url), Value::Secret(sealed(number))])
}

pub(super) fn random_manifest(random: &mut Random) -> String {
    let env = format!("env: {{API_KEY: {SECRET}{}}}", random.below(2));
    manifest(
        choose(random, &["", env.as_str(), "keep: [uploads]", "release: {commands: [migrate]}"]),
        choose(
            random,
            &[
                "quantity: 2",
                "access: {login: people}",
                "health: {path: /up}",
                "crons: [{runspec: '0 3 * * *', uri: /clean}]",
            ],
        ),
        choose(random, &["", env.as_str(), "exclusive: true"]),
    )
}

fn random_code(world: &mut World) -> Code {
    let manifest = random_manifest(&mut world.random);
    let source = world.upload(&format!("source at {}", world.state.applied()));
    Code {
        spec: Box::new(common::manifest::parse(&manifest).unwrap().spec),
        manifest,
        package: Some(source.clone()),
        source,
        revision: None,
        has_sandbox: true,
        workspace_secrets: BTreeMap::new(),
    }
}

pub(super) fn random_definition(world: &mut World, workspace: &str) -> Definition {
    let code = Some(random_code(world));
    let random = &mut world.random;
    let variant = random.below(3);
    // A scrubbing command is refused next to an outside service.
    let has_scrub = random.one_in(2);
    let maintenance = Maintenance { allow: Vec::new(), hold: None, retry_after: Span::seconds(60), page: None };
    let command = BTreeMap::from([("command".to_owned(), format!("run {variant}"))]);

    Definition {
        code,
        overrides: [(type_name(choose(random, &["web", "worker"])), command)].into(),
        variables: ["LEVEL", choose(random, &["STORE", "worker/STORE"])]
            .map(|name| (name.to_owned(), random_value(random)))
            .into(),
        quantities: ["web", "worker"].map(|name| (type_name(name), choose(random, &[1, 2]))).into(),
        services: if has_scrub { Vec::new() } else { vec![outside_service(variant)] },
        keep: up_to_two(random, |number| KeptPath::try_from(format!("data{number}")).unwrap()),
        domains: up_to_two(random, |number| domain(&format!("{workspace}{number}.example.com"))),
        access: AccessRules {
            networks: up_to_two(random, |number| {
                format!("10.{number}.0.0/16").parse::<common::network::Network>().unwrap()
            }),
            passwords: up_to_two(random, |number| (format!("guest{number}"), Secret::new(sealed(variant).0))),
            login: random.one_in(2),
            ..AccessRules::default()
        },
        maintenance: random.one_in(3).then(|| (maintenance, Some(format!("<p>Back at {variant}</p>")))),
        error_pages: up_to_two(random, |number| (502 + number, format!("<p>Error {variant}</p>"))),
        crons: up_to_two(random, |number| added_cron(number, variant)),
        drains: up_to_two(random, |number| (format!("logs{number}.example.com"), sealed(number))),
        channels: up_to_two(random, |number| Subscription {
            kind: ChannelKind::Webhook,
            address: sealed(variant),
            receiver: format!("chat{number}.example.com"),
            scope: Scope::Cluster,
            user: None,
        }),
        repository: (!random.one_in(3)).then(|| Repository {
            url: "https://git.example.com/hello.git".to_owned(),
            branch: None,
            has_previews: true,
            has_private_previews: variant == 0,
            rehearses: false,
            requires_pass: false,
            folder: ProjectFolder::default(),
            secrets: sealed(variant),
            wanted: BTreeMap::new(),
            fetches: Vec::new(),
            watch: pacemaker_core::records::repositories::Watch::default(),
        }),
        previews: Previews {
            variables: [("STORE".to_owned(), random_value(random))].into(),
            scrub: has_scrub.then(|| format!("scrub {variant}")),
            options: PreviewOptions { limit: has_scrub.then_some(3), ..PreviewOptions::default() },
        },
        stopped: choose(random, &[None, None, None, Some(Stopped::All), Some(Stopped::Background)]),
    }
}

pub(super) fn domain(name: &str) -> (HostPattern, DomainDocument) {
    (
        HostPattern::parse(name).unwrap(),
        DomainDocument { instance_type: type_name("web"), redirect_to: None, primary: None },
    )
}

pub(super) fn outside_service(variant: u64) -> ServiceSpec {
    ServiceSpec {
        name: ServiceName::parse("mail").unwrap(),
        plugin: PluginName::parse(PARAMETERS).unwrap(),
        parameters: serde_json::from_value(serde_json::json!({"password": sealed(variant).0})).unwrap(),
        env: BTreeMap::new(),
        extensions: Vec::new(),
        standby: false,
        version: None,
        settings: BTreeMap::new(),
    }
}

fn added_cron(number: u16, hour: u64) -> (CronKey, CronSpec) {
    let mut spec = cron(&format!("task{number}"), &format!("0 {hour} * * *"));
    spec.uri = format!("/task?key={SECRET}");
    (CronKey { instance_type: type_name("web"), name: spec.name.clone() }, spec)
}
