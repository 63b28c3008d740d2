//! New applications with a compose file, a `Dockerfile` or a fixed port.

use common::application::VersionSpec;
use common::manifest;
use project::{Approach, DetectedProject};

use crate::projects::detect_as;

/// Recognizes a compose file with these services, next to a `.env`.
fn detect_compose(services: &str, env: &str) -> Result<DetectedProject, String> {
    let text = format!("services:\n{services}");
    let files = [
        ("compose.yaml", &*text),
        (".env", env),
        ("conf/site.conf", ""),
    ];
    detect_as(&files, &[], Approach::Best).map_err(|error| error.to_string())
}

fn spec(project: &DetectedProject) -> VersionSpec {
    manifest::parse(&project.manifest)
        .unwrap_or_else(|faults| panic!("{faults:?}\n{}", project.manifest))
        .spec
}

fn public(services: &str) -> Vec<String> {
    let types = spec(&detect_compose(services, "").unwrap())
        .instance_types
        .into_iter();
    types
        .filter(|one| one.is_public())
        .map(|one| one.name.to_string())
        .collect()
}

fn volumes(mounts: &str, env: &str) -> Vec<String> {
    let spec =
        spec(&detect_compose(&format!("  web: {{image: a:1, volumes: [{mounts}]}}"), env).unwrap());
    spec.images()
        .flat_map(|image| &image.volumes)
        .map(|volume| volume.name.clone())
        .collect()
}

#[test]
fn ports_on_the_loopback_interface_stay_private_except_for_the_site() {
    let search = "  search: {image: s:1, ports: ['127.0.0.1:9200:8080']}\n";
    let tool = "  tool: {image: t:1, ports: [{target: 80, host_ip: 127.0.0.1}]}\n";
    let site = |ports| {
        format!("{search}  site: {{image: a:1, ports: ['{ports}'], depends_on: [search]}}\n{tool}")
    };

    assert_eq!(public(&site("80:80")), ["site"]);
    assert_eq!(public(&site("127.0.0.1:80:80")), ["site"]);
}

#[test]
fn a_volume_has_the_same_name_without_the_env_file() {
    let mounts = "'${UP}:/data', '${MORE:-./more}/x:/more'";

    assert_eq!(
        volumes(mounts, "UP=./library\nMORE=/srv"),
        volumes(mounts, "")
    );
}

#[test]
fn different_directories_become_different_volumes() {
    let mut names = volumes(
        "data:/a, ./data:/b, /data:/c, ../data:/d, ~/data:/e, ./.data:/f, /g",
        "",
    );

    names.sort();
    names.dedup();
    assert_eq!(names.len(), 7, "{names:?}");
}

#[test]
fn the_working_directory_is_the_project() {
    let project =
        detect_compose("  web: {image: a:1, volumes: ['${PWD}/conf:/conf:ro']}", "").unwrap();

    assert!(
        project.manifest.contains("\"conf:/conf\""),
        "{}",
        project.manifest
    );
}

#[test]
fn a_setting_does_not_replace_another_value_of_the_same_name() {
    let services = "  a: {image: a:1, environment: {URL: '${URL}'}}\n  b: {image: b:1, environment: {URL: 'https://${URL}'}}";

    let values = detect_compose(services, "URL=shop")
        .unwrap()
        .settings
        .values;

    let found: Vec<_> = values
        .iter()
        .map(|((owner, _), value)| (owner.as_deref(), value.reveal().to_owned()))
        .collect();
    assert_eq!(
        found,
        [
            (None, "shop".to_owned()),
            (Some("b"), "https://shop".to_owned())
        ]
    );
}

#[test]
fn an_administration_tool_keeps_its_own_password() {
    let services = "  db: {image: postgres}\n  tool: {image: a:1, depends_on: [db], environment: {PGADMIN_DEFAULT_PASSWORD: x, DB_PASSWORD: y}}";

    let spec = spec(&detect_compose(services, "").unwrap());

    assert_eq!(
        Vec::from_iter(spec.instance_types[0].env.keys()),
        ["PGADMIN_DEFAULT_PASSWORD"]
    );
}

#[test]
fn unsupported_compose_settings_are_refused_with_their_line() {
    let two_servers = "  a: {image: a:1, environment: {DATABASE_URL: 'postgres://db/a'}}
  b: {image: b:1, environment: {DATABASE_URL: 'postgres://db.example.com/b'}}
  db: {image: postgres}";
    for (services, expected) in [
        ("  a: {image: a:1, privileged: true}", "2: `privileged`"),
        ("  a: {image: a:1, network_mode: host}", "2: `network_mode`"),
        ("  a: {image: a:1, devices: [/dev/dri]}", "2: `devices`"),
        (
            "  a: {image: a:1, volumes: ['/var/run/docker.sock:/s']}",
            "2: `a` needs the Docker socket",
        ),
        (
            "  a: {image: a:1, command: [serve, '${MODE:?}']}",
            "2: `command` of `a` requires `MODE`",
        ),
        (
            "  a: {image: a:1, command: serve $TOKEN}",
            "2: `command` of `a` would show the secret `TOKEN`",
        ),
        (
            two_servers,
            "3: `DATABASE_URL` of `b` leads to another server",
        ),
    ] {
        let refusal = detect_compose(services, "TOKEN=hunter2").unwrap_err();

        assert!(
            refusal.starts_with(&format!("compose.yaml:{expected}")),
            "{refusal}"
        );
    }
}

#[test]
fn only_new_projects_of_dotcloud_and_divio_get_their_fixed_port() {
    let dotcloud = [
        (
            "dotcloud.yml",
            "www: {type: nodejs, process: node server.js}",
        ),
        ("server.js", "http.createServer().listen(8080)"),
    ];
    let divio = [
        (".aldryn", "{}"),
        ("Dockerfile", "FROM divio/base"),
        ("Procfile", "web: start web"),
    ];
    let port = |files, approach| {
        spec(&detect_as(files, &[], approach).unwrap()).instance_types[0]
            .sandbox
            .port
    };

    assert_eq!(
        [
            port(&dotcloud[..], Approach::Best),
            port(&divio, Approach::Best)
        ],
        [Some(8080), Some(80)]
    );
    assert_eq!(
        [
            port(&dotcloud, Approach::Language),
            port(&divio, Approach::Language)
        ],
        [None, None]
    );
}

#[test]
fn data_of_a_replaced_postgresql_is_not_left_behind_silently() {
    let compose = "services:
  web: {image: shop, ports: ['80:80']}
  db: {image: 'postgres:17', volumes: ['./pgdata:/var/lib/postgresql/data']}
";
    let files = [("compose.yaml", compose), ("pgdata/PG_VERSION", "17")];

    let detected = detect_as(&files, &[], Approach::Best).unwrap();

    let notices = detected.notices.join("\n");
    assert!(notices.contains("./pgdata: to carry it over"), "{notices}");
}
