//! Compose files mean what they mean in Docker.

use std::collections::BTreeMap;

use common::api::runtimes::RuntimeView;
use common::application::image::{ContainerSpec, ImageSpec, Readiness, RestartPolicy};
use common::application::{InstanceTypeSpec, VersionSpec};
use common::id::InstanceTypeName;
use common::manifest;
use project::{ComposeOptions, DetectedProject, ExistingApplication, ExistingType};

use crate::projects::detect_compose;

/// A compose file with these services, as the cluster would run it.
struct Stack {
    project: DetectedProject,
    spec: VersionSpec,
}

impl Stack {
    fn with(services: &str, other_files: &[(&str, &str)], options: ComposeOptions<'_>) -> Result<Self, String> {
        Self::over(&ExistingApplication::default(), services, other_files, options)
    }

    /// Plans a deployment over an existing application.
    fn over(
        existing: &ExistingApplication,
        services: &str,
        other_files: &[(&str, &str)],
        options: ComposeOptions<'_>,
    ) -> Result<Self, String> {
        let text = format!("services:\n{services}");
        let files = [&[("compose.yaml", &*text)], other_files].concat();
        let runtimes = [
            ("runtime.image", "compose"),
            ("runtime.image", "network"),
            ("server.postgres", "15.8"),
            ("server.redis", "7.0.15"),
        ];
        let runtimes = runtimes.map(|(plugin, version)| RuntimeView {
            plugin: format!("paasmaker.{plugin}"),
            version: version.to_owned(),
            nodes: 1,
        });

        let project = detect_compose(&files, &runtimes, existing, options).map_err(|error| error.to_string())?;
        let spec =
            manifest::parse(&project.manifest).unwrap_or_else(|faults| panic!("{faults:?}\n{}", project.manifest)).spec;
        Ok(Self { project, spec })
    }

    fn of(services: &str, other_files: &[(&str, &str)]) -> Self {
        Self::with(services, other_files, ComposeOptions::default()).unwrap()
    }

    fn again(services: &str, existing: &ExistingApplication) -> Self {
        Self::over(existing, services, &[], ComposeOptions::default()).unwrap()
    }

    fn instance_type(&self, name: &str) -> &InstanceTypeSpec {
        self.spec
            .instance_types
            .iter()
            .find(|instance_type| instance_type.name.as_str() == name)
            .unwrap_or_else(|| panic!("{}", self.project.manifest))
    }

    fn image(&self, name: &str) -> &ImageSpec {
        self.instance_type(name).runtime.image().unwrap()
    }

    fn container(&self, name: &str) -> &ContainerSpec {
        &self.image(name).container
    }

    /// The variables of a type, as `NAME=template` with spaces between them.
    fn environment(&self, name: &str) -> String {
        joined(self.container(name).environment.as_ref().unwrap())
    }

    fn public(&self) -> Vec<String> {
        self.spec
            .instance_types
            .iter()
            .filter(|instance_type| instance_type.is_public())
            .map(|instance_type| format!("{}:{}", instance_type.name, instance_type.sandbox.port.unwrap_or_default()))
            .collect()
    }

    fn volumes(&self) -> Vec<String> {
        self.spec.images().flat_map(|image| &image.volumes).map(|volume| volume.name.clone()).collect()
    }

    #[track_caller]
    fn assert_says(&self, text: &str) {
        let explanations = [self.project.reasons(), self.project.notices()].map(|lines| lines.join("\n"));
        assert!(explanations.iter().any(|lines| lines.contains(text)), "{explanations:#?}");
    }
}

fn joined(pairs: &BTreeMap<String, String>) -> String {
    let pairs: Vec<String> = pairs.iter().map(|(name, value)| format!("{name}={value}")).collect();
    pairs.join(" ")
}

#[test]
fn each_service_has_its_own_variables_as_they_are_written() {
    let services =
        "  a: {image: a:1, environment: {PORT: 5432, discovery.type: single, URL: 'https://${URL}', PRICE: $$5}}
  b: {image: b:1, ports: ['80:80'], env_file: [.env, b.env], environment: [URL, UNSET]}";

    let stack = Stack::of(services, &[(".env", "URL=shop\nOTHER=x"), ("b.env", "OWN=1")]);

    assert_eq!(stack.environment("a"), "PORT=5432 PRICE=$$5 URL=https://${URL} discovery.type=single");
    assert_eq!(stack.environment("b"), "UNSET=$UNSET URL=$URL");
    assert_eq!(["a", "b"].map(|name| stack.container(name).inherits), [false, true]);
    let settings: Vec<_> = stack
        .project
        .settings
        .values
        .keys()
        .map(|(owner, name)| (owner.as_ref().map(InstanceTypeName::as_str), name.as_str()))
        .collect();
    assert_eq!(settings, [(None, "OTHER"), (None, "URL"), (Some("b"), "OWN")]);
}

#[test]
fn missing_secret_is_generated_required_or_left_out() {
    let services = "  a:
    image: a:1
    command: serve --key ${SIGNING_KEY} ${FLAGS:--a -b} $UNSET
    environment: {ADMIN_PASSWORD: $PW, SMTP_PASS: '${SMTP_PASSWORD}', LICENSE: '${LICENSE:?ask}', TOKEN: $TOKEN}";

    let stack = Stack::of(services, &[(".env", "TOKEN=hunter2\nPW=")]);

    assert_eq!(
        stack.environment("a"),
        "ADMIN_PASSWORD=${PW:?} LICENSE=${LICENSE:?} SMTP_PASS=$SMTP_PASSWORD TOKEN=${TOKEN:?}"
    );
    assert_eq!(stack.image("a").command.as_deref(), Some("serve --key '${SIGNING_KEY:?}' -a -b"));
    stack.assert_says("are generated, and `pm env get My-shop NAME` shows each: PW SIGNING_KEY");
    assert_eq!(Vec::from_iter(stack.project.needs.required.keys()), ["LICENSE"]);
    assert!(!stack.project.manifest.contains("hunter2"));
}

#[test]
fn one_shot_services_run_once_after_what_they_depend_on() {
    let services = "  db: {image: d:1, entrypoint: [tr, \"\\r\"], healthcheck: {test: \"a\\r\\nb\"}}
  schema: {image: a:1, depends_on: {db: {condition: service_healthy}}}
  seed: {image: a:1, restart: 'no', depends_on: {schema: {condition: service_completed_successfully}}}
  web: {image: a:1, ports: ['80:80'], depends_on: {seed: {condition: service_completed_successfully}}}";

    let stack = Stack::of(services, &[]);

    let actual = ["db", "schema", "seed", "web"].map(|name| {
        let after = stack.instance_type(name).sandbox.after.first().map(ToString::to_string);
        (after.unwrap_or_default(), stack.container(name).ready, stack.container(name).restart)
    });
    let expected = [
        ("", Readiness::Healthy, RestartPolicy::OnFailure),
        ("db", Readiness::Completed, RestartPolicy::OnFailure),
        ("schema", Readiness::Completed, RestartPolicy::Never),
        ("seed", Readiness::Started, RestartPolicy::Always),
    ];
    assert_eq!(actual, expected.map(|(after, ready, restart)| (after.to_owned(), ready, restart)));
}

#[test]
fn included_and_extended_files_and_profiles_make_one_application() {
    let services = "  web:
    extends: {file: base/base.yml, service: app}
    environment: {B: own}
    volumes: ['other:/data']
    configs: [{source: site, target: /etc/site}]
  debug: {image: d:1, profiles: [debug]}
  jobs: {image: j:1, profiles: [jobs], !!merge <<: {user: www}}
include: [queue/compose.yml]
configs: {site: {content: 'port ${QUEUE_PORT}'}}";
    let base = "services: {app: {image: a:1, ports: ['80:80'], environment: [A=1, B=2],
  volumes: ['data:/data', './conf:/conf:ro', '/dev/urandom:/dev/random:ro']}}";
    let files = [
        (".env", "COMPOSE_PROFILES=jobs"),
        ("base/base.yml", base),
        ("base/conf/site.conf", ""),
        ("queue/compose.yml", "services: {queue: {image: 'q:${TAG}', volumes: ['./data:/data']}}"),
        ("queue/.env", "TAG=3\nQUEUE_PORT=1"),
    ];

    let stack = Stack::of(services, &files);

    assert_eq!(stack.spec.instance_types.len(), 3);
    assert_eq!(stack.environment("web"), "A=1 B=own");
    assert_eq!(joined(&stack.image("web").files), "/conf=base/conf");
    assert_eq!(joined(&stack.container("web").contents), "/etc/site=port ${QUEUE_PORT}");
    assert_eq!(stack.container("web").read_only, ["/conf", "/etc/site"]);
    assert_eq!(stack.volumes(), ["other", "path+queue+data"]);
    assert_eq!(stack.instance_type("queue").image_reference(), Some("q:3"));
    assert_eq!(stack.image("jobs").user.as_deref(), Some("www"));
}

#[test]
fn only_one_service_is_public_unless_the_user_asks() {
    let site = "  site: {image: a:1, ports: ['8080:3000'], depends_on: [search]}\n";
    for other in [
        "search: {image: s:1, ports: ['9200:9200']}",
        "search: {image: s:1, ports: [1080]}",
        "search: {image: s:1, ports: [{target: 80, published: 80, host_ip: 127.0.0.1}]}",
        "search: {image: s:1}\n  tool: {image: adminer, ports: ['80:8080']}",
    ] {
        assert_eq!(Stack::of(&format!("{site}  {other}"), &[]).public(), ["site:3000"], "{other}");
    }

    let unclear = "  a: {image: a:1, ports: ['1:80']}\n  b: {image: b:1, ports: ['2:80']}";
    let stack = Stack::of(unclear, &[]);
    assert_eq!((stack.public(), stack.project.settings.site_choices), (vec![], vec!["a".into(), "b".into()]));
    let options = ComposeOptions { public: &["a".to_owned(), "b:81".to_owned()], ..ComposeOptions::default() };
    assert_eq!(Stack::with(unclear, &[], options).unwrap().public(), ["a:80", "b:81"]);
}

const SERVER: &str = "image: postgres:15, environment: {POSTGRES_USER: me, POSTGRES_PASSWORD: $PW, POSTGRES_DB: chat}";

fn with_database(server: &str, variables: &str) -> String {
    format!("  web: {{image: a:1, depends_on: [db], environment: {{{variables}}}}}\n  db: {{{server}}}")
}

#[test]
fn managed_database_replaces_only_the_values_of_its_credentials() {
    let url = "SOURCE: 'postgres://me:${PW}@db/chat?x=1', SQL_DRIVERNAME: postgres, KEEP_IN_DB: 'true'";
    let parts = "DB_HOST: db, DB_LOGIN: me, DB_SECRET: $PW, DB_SCHEMA: chat";

    let [url, parts] = [url, parts].map(|variables| Stack::of(&with_database(SERVER, variables), &[]));

    assert_eq!(
        url.environment("web").replace("${{services.db.", "<").replace("}}", ">"),
        "KEEP_IN_DB=true SOURCE=postgres://<username>:<password>@<hostname>:<port>/<database>?x=1 \
         SQL_DRIVERNAME=postgres"
    );
    assert!(
        parts
            .environment("web")
            .starts_with("DB_HOST=db DB_LOGIN=${{services.db.username}} DB_SCHEMA=${{services.db.database}}")
    );
    url.assert_says("SOURCE of `web` gets the credentials of the managed `db`");
    assert_eq!(url.spec.services[0].name.as_str(), "db");
    assert!(!url.project.manifest.contains("PW"));
}

#[test]
fn database_runs_as_its_image_in_any_doubt() {
    let url = "URL: 'postgres://me:${PW}@db/chat'";
    for (server, variables, doubt) in [
        (SERVER.replace("15", "17"), url, "the cluster has version 15"),
        (SERVER.replace("postgres:15", "mysql:8"), url, "only the official"),
        (format!("{SERVER}, command: -c wal_level=logical"), url, "it has `command`"),
        (format!("{SERVER}, volumes: ['./init:/docker-entrypoint-initdb.d']"), url, "it has scripts"),
        (format!("{SERVER}, volumes: ['./pgdata:/var/lib/postgresql/data']"), url, "it has scripts"),
        (SERVER.to_owned(), "DB_PASSWORD: $PW", "`web` may use it"),
        (SERVER.to_owned(), &*format!("{url}, OTHER: 'postgres://db/other'"), "`web` may use it"),
    ] {
        let stack = Stack::of(&with_database(&server, variables), &[]);

        stack.assert_says(&format!("`db` is not a managed database: {doubt}"));
        assert!(stack.environment("db").contains("POSTGRES_PASSWORD=${PW:?}"));
    }
}

#[test]
fn deployed_application_keeps_its_databases_volumes_and_hostnames() {
    let services =
        "  web: {image: a:1, ports: ['1:80'], volumes: ['./up:/up:ro'], environment: {DB_PASSWORD: '${PW:?}', A: $B}}
  admin: {image: b:1, ports: ['2:80']}
  db: {image: 'postgres:17'}";
    let running = ExistingType { is_public: true, port: Some(80), shares_variables: true, has_instances: true };
    let mut existing = ExistingApplication {
        types: ["web", "admin"].map(|name| (name.to_owned(), running)).into(),
        databases: ["db".to_owned()].into(),
        service_variables: ["DB_PASSWORD".to_owned()].into(),
        ..ExistingApplication::default()
    };

    let stack = Stack::again(services, &existing);

    assert_eq!(stack.public(), ["web:80", "admin:80"]);
    assert_eq!((stack.spec.instance_types.len(), stack.volumes()), (2, vec!["path+up".to_owned()]));
    assert_eq!(joined(&stack.instance_type("web").env), "A=${B}");
    assert!(stack.container("web").is_usual());

    for existing_type in existing.types.values_mut() {
        existing_type.shares_variables = false;
    }
    let url = "URL: 'postgres://me:${PW}@db/chat'";
    let changed = SERVER.replace("postgres:15", "pgvector/pgvector");
    Stack::again(&with_database(&changed, url), &existing).assert_says("`db` stays a managed database");

    let refusal = Stack::over(&existing, services, &[], ComposeOptions::default()).err().unwrap();
    assert!(refusal.contains("no service would get its credentials"), "{refusal}");
}

#[test]
fn volume_names_differ_by_path_and_need_no_env_file() {
    let volumes = |mounts: &str, env| {
        Stack::of(&format!("  web: {{image: a:1, volumes: [{mounts}]}}"), &[(".env", env)]).volumes()
    };
    let variables = "'${UP}:/data', '${MORE:-./more}/x:/more'";

    let names = volumes("data:/a, ./data:/b, /data:/c, ../data:/d, ~/data:/e, ./.data:/f, /g", "");

    assert_eq!(std::collections::BTreeSet::from_iter(&names).len(), 7, "{names:?}");
    assert_eq!(volumes(variables, "UP=./library\nMORE=/srv"), volumes(variables, ""));
}

#[test]
fn conventions_of_coolify_give_secrets_urls_files_and_the_port() {
    let services = "  git:
    image: a:1
    ports: ['2222:22']
    environment: [SERVICE_URL_GIT_3000, 'ROOT=${SERVICE_URL_GIT}/', KEY=$SERVICE_HEX_64_GIT, 'DB=${DB:-git}']
    volumes: [{type: bind, source: ./app.ini, target: /app.ini, content: 'a=$b'}]
  mail: {image: m:1, ports: ['1080:1080'], environment: [DB=$DB]}";

    let stack = Stack::of(services, &[]);

    assert_eq!(stack.public(), ["git:3000"]);
    assert_eq!(
        joined(&stack.instance_type("mail").env),
        "DB=git SERVICE_URL_GIT=${{types.git.url}} SERVICE_URL_GIT_3000=${{types.git.url}}"
    );
    assert!(stack.project.manifest.contains("SERVICE_HEX_64_GIT: \"hex:64\""));
    assert_eq!(joined(&stack.container("git").contents), "/app.ini=a=$$b");
}

#[test]
fn conventions_of_dokploy_give_secrets_urls_files_and_paths() {
    let services = "  web: {image: a:1, env_file: .env, volumes: ['../files/conf:/conf:ro']}
  api: {image: b:1}
  mail: {image: m:1, ports: [1080]}";
    let template = r#"variables = {site = "${domain}", key = "${base64:64}"}
[config]
domains = [{serviceName = "web", port = 8_000, host = "${site}"}, {serviceName = "api", port = 81, host = "${site}", path = "/api"}]
env = ["URL=http://${site}/", "KEY=${key}", "PORT=8000"]
mounts = [{filePath = "/conf/a.conf", content = "${key} $host"}]"#;

    let stack = Stack::of(services, &[("template.toml", template)]);

    assert_eq!(stack.public(), ["web:8000"]);
    assert_eq!(stack.environment("web"), "KEY=${KEY} PORT=8000 URL=${URL}");
    assert_eq!(joined(&stack.instance_type("web").env), "KEY=${TEMPLATE_KEY:?} URL=${{types.web.url}}/");
    assert_eq!(joined(&stack.container("web").contents), "/conf/a.conf=${TEMPLATE_KEY:?} $$host");
    stack.assert_says("`api` is public at /api of `web`");
}

#[test]
fn what_cannot_work_is_refused_with_its_line() {
    for (service, expected) in [
        ("privileged: true", "`privileged`"),
        ("network_mode: host", "`network_mode`"),
        ("devices: [/dev/dri]", "`devices`"),
        ("volumes: ['/var/run/docker.sock:/s']", "`a` needs the Docker socket"),
        ("user: '${MODE:?}'", "`user` of `a` requires `MODE`"),
        ("working_dir: /$TOKEN", "`working_dir` of `a` would show the secret `TOKEN`"),
        ("extends: a", "compose.yaml has no service `a`, or services extend each other"),
        ("image: b:1", "the key"),
    ] {
        let services = format!("  a: {{image: a:1, {service}}}");

        let refusal = Stack::with(&services, &[(".env", "TOKEN=hunter2")], ComposeOptions::default());

        let refusal = refusal.err().unwrap();
        assert!(refusal.starts_with(&format!("compose.yaml:2: {expected}")), "{refusal}");
    }
}

#[test]
fn backends_and_tools_never_become_the_site_by_themselves() {
    let search =
        "  app: {image: a:1, expose: [80], depends_on: [search]}\n  search: {image: s:1, ports: ['9200:9200']}";
    let tool = "  db: {image: postgres}\n  tool: {image: adminer, ports: ['127.0.0.1:8080:8080']}";

    for services in [search, tool] {
        assert_eq!(Stack::of(services, &[]).public(), [""; 0]);
    }
}

#[test]
fn service_on_the_loopback_interface_is_public_only_if_the_user_asks() {
    let services = "  notes: {image: a:1, ports: ['127.0.0.1:8080:80']}";
    let options = ComposeOptions { public: &["notes".to_owned()], ..ComposeOptions::default() };

    let guessed = Stack::of(services, &[]);
    let requested = Stack::with(services, &[], options).unwrap();

    assert_eq!(guessed.public(), [""; 0]);
    assert_eq!(guessed.project.settings.site_choices, ["notes"]);
    assert_eq!(requested.public(), ["notes:80"]);
}

#[test]
fn old_application_gets_no_new_site_and_keeps_its_files_after_a_push() {
    let worker = ExistingType { is_public: false, port: None, shares_variables: true, has_instances: true };
    let existing = ExistingApplication {
        types: [("bot".to_owned(), worker)].into(),
        variables: [("COMPOSE_FILE".into(), "compose.yaml:more.yml".into())].into(),
        ..ExistingApplication::default()
    };
    let more = ("more.yml", "services: {cache: {image: 'redis:7'}}");

    let stack = Stack::over(&existing, "  bot: {image: a:1}", &[more], ComposeOptions::default()).unwrap();

    assert_eq!(stack.public(), [""; 0]);
    assert_eq!(stack.instance_type("cache").image_reference(), Some("redis:7"));
}

#[test]
fn values_that_double_forty_times_stay_small() {
    let lines = (1..40).map(|number| format!(", 'A{number:02}=${{A{number:02}:-$A{0:02}$A{0:02}}}'", number - 1));
    let text = format!(
        "services: {{a: {{image: a:1, environment: [SERVICE_URL_A, 'A00=${{A00:-x}}'{}]}}}}",
        lines.collect::<String>()
    );

    let project =
        detect_compose(&[("compose.yaml", &text)], &[], &ExistingApplication::default(), ComposeOptions::default());

    assert!(project.unwrap().manifest.len() < 8 << 20);
}

#[test]
fn commands_and_images_keep_their_references_whatever_the_env_file_has() {
    let services =
        "  db: {image: 'db:${TAG:-latest}', user: '${OWNER:-1}', command: \"serve ${OPTIONS} -c 'echo ${TITLE}'\"}";
    let existing = ExistingApplication {
        variables: [("TAG", "15"), ("OWNER", "7"), ("OPTIONS", ""), ("TITLE", "")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
        ..ExistingApplication::default()
    };
    let public = ["none".to_owned()];
    let options = ComposeOptions { public: &public, follows_settings: true, ..ComposeOptions::default() };
    let file = [(".env", "TAG=15\nOWNER=7\nOPTIONS=-a -b\nTITLE=my shop\n")];

    let first = Stack::with(services, &file, options).unwrap();
    let without_file = Stack::over(&existing, services, &[], options).unwrap();

    let command = first.image("db").command.as_deref();
    assert_eq!(command, Some("serve '${OPTIONS[@]}' -c 'echo ${TITLE}'"));
    let templates = manifest::image_templates(&first.project.manifest);
    assert_eq!(Vec::from_iter(templates.into_values()), ["db:${TAG:-latest}"]);
    assert_eq!(first.project.settings.values.len(), 4);
    assert_eq!(Vec::from_iter(&first.project.settings.plain), ["COMPOSE_FILE", "OWNER", "TAG"]);
    assert_eq!(without_file.project.manifest, first.project.manifest);
}

/// X15
#[test]
fn later_file_resets_and_overrides_what_earlier_ones_have() {
    let services = "  site: {image: a:1, ports: ['80:80'], volumes: ['data:/data'], environment: [A=1, B=2]}\n  \
         debugger: {image: b:1}";
    let later = "services:\n  site:\n    ports: !override ['81:8081']\n    volumes: !reset []\n    \
         environment: {A: !reset null}\n  debugger: !reset null\n";

    let stack = Stack::of(services, &[("live.yml", later), (".env", "COMPOSE_FILE=compose.yaml:live.yml")]);

    assert_eq!(stack.public(), ["site:8081"]);
    assert_eq!(stack.volumes(), [""; 0]);
    assert_eq!(stack.environment("site"), "B=2");
    assert_eq!(stack.spec.instance_types.len(), 1);
}

const BARE_ARGUMENTS: &str = "  site: {build: {context: ., args: [EDITION, NPM_TOKEN, UNSET]}, ports: ['80:80']}";
const BUILD_FILES: [(&str, &str); 2] =
    [("Dockerfile", "FROM debian\nARG EDITION\n"), (".env", "EDITION=full\nNPM_TOKEN=hunter2")];

/// Deploys the service with [`BARE_ARGUMENTS`] to a current cluster.
fn build_with(files: &[(&str, &str)], existing: &ExistingApplication) -> Stack {
    let options = ComposeOptions { follows_settings: true, ..ComposeOptions::default() };
    Stack::over(existing, BARE_ARGUMENTS, files, options).unwrap()
}

/// An application that runs `site`, and has no settings.
fn running_site() -> ExistingApplication {
    let site = ExistingType { is_public: true, port: Some(80), shares_variables: false, has_instances: true };
    ExistingApplication { types: [("site".to_owned(), site)].into(), ..ExistingApplication::default() }
}

#[test]
fn build_argument_without_a_value_keeps_its_value_from_the_env_file_unless_it_is_secret() {
    let variables = [("EDITION".to_owned(), "full".to_owned())].into();
    let deployed = ExistingApplication { variables, ..running_site() };

    let first = build_with(&BUILD_FILES, &ExistingApplication::default());
    let second = build_with(&BUILD_FILES, &deployed);
    let pushed = build_with(&BUILD_FILES[..1], &deployed);

    first.assert_says("id=NPM_TOKEN");
    assert_eq!(Vec::from_iter(&first.project.settings.plain), ["COMPOSE_FILE", "EDITION"]);
    for stack in [first, second, pushed] {
        let manifest = stack.project.manifest;
        assert!(manifest.contains(r#""args":{"EDITION":"full"}"#) && !manifest.contains("hunter2"), "{manifest}");
    }
}

#[test]
fn build_argument_without_a_value_changes_no_running_image_and_reveals_no_secret_setting() {
    let variables = [("EDITION".to_owned(), String::new())].into();

    let running = build_with(&BUILD_FILES, &running_site());
    let secret = build_with(&BUILD_FILES, &ExistingApplication { variables, ..ExistingApplication::default() });

    running.assert_says("write `EDITION=${EDITION}`");
    for stack in [running, secret] {
        assert!(!stack.project.manifest.contains("EDITION"), "{}", stack.project.manifest);
    }
}

#[test]
fn service_that_only_an_override_completes_is_refused_with_the_way_to_merge_files() {
    let files = [("compose.override.yaml", "services: {site: {image: a:1}}")];

    let refusal = Stack::with("  site: {ports: ['80:80']}", &files, ComposeOptions::default()).err().unwrap();

    assert!(refusal.contains("COMPOSE_FILE=compose.yaml:"), "{refusal}");
}
