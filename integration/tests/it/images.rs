//! Container images, Dockerfiles, compose files, own networks and Debian packages.

pub(crate) mod buildkit;
mod dockerfiles;
mod oracle;
pub(crate) mod registry;
mod shared_layers;

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use integration::{DevProcess, PmOutput, eventually};
use testing::{need, require};

use self::registry::Registry;
use crate::notifications::Receivers;
use crate::sources::{commit, git};
use crate::support::http_client;

/// Starts as root, gives its volume to another user, and serves it on port 80 as that user.
const SITE: &str = "FROM library/busybox:1
RUN mkdir /srv && echo first > /srv/index.html && echo gone > /removed
RUN rm /removed
VOLUME /srv
EXPOSE 80
HEALTHCHECK CMD wget -qO- http://localhost/
CMD echo $$ > /pid && chown -R www /srv && exec httpd -f -p 80 -u 999:999 -h /srv
";

/// One static program without a shell, which does not run as root.
const BARE: &str = r#"FROM scratch
COPY busybox /httpd
COPY Dockerfile /www/index.html
USER 1000
EXPOSE 80
ENTRYPOINT ["/httpd", "-f", "-h", "/www"]
"#;

/// A cluster for which the registry stands in for Docker Hub.
pub(crate) async fn cluster() -> Result<(DevProcess, Registry)> {
    let (dev, registry) = cluster_without_builder().await?;
    buildkit::preload(&dev).await?;
    Ok((dev, registry))
}

/// Like `cluster`, but with a node that cannot fetch BuildKit.
async fn cluster_without_builder() -> Result<(DevProcess, Registry)> {
    let registry = Registry::start().await?;
    let dev = DevProcess::start().await?;
    let refused = dev.pm(&["deploy", &format!("{}/library/busybox:1", registry.host)]).await?.failure()?;
    assert!(refused.stderr.contains("pm workspace registry add"), "{}", refused.stderr);

    let add = ["registry", "add", "docker.io", "--mirror", &registry.host, "--username", "ci"];
    PmOutput::with_input(&dev.config_home(), &add, "open-sesame\n").await?.success()?;
    // This matters only with isolation.
    pm(&dev, &format!("cluster isolate open {}", registry.host)).await?;
    Ok((dev, registry))
}

async fn pm(dev: &DevProcess, words: &str) -> Result<String> {
    Ok(dev.pm(&words.split(' ').collect::<Vec<_>>()).await?.success()?.stdout)
}

async fn page(dev: &DevProcess, application: &str) -> Result<String> {
    Ok(dev.get(&DevProcess::host(application), "/").await?.text())
}

/// Runs a script in the first instance of an application.
async fn run_inside(dev: &DevProcess, application: &str, script: &str) -> Result<String> {
    let id = dev.instances(application).await?.first().context("it has an instance")?.id.to_string();
    Ok(dev.pm(&["exec", &id, "--", "sh", "-c", script]).await?.success()?.stdout)
}

/// Deploys a project with these files.
async fn deploy(dev: &DevProcess, name: &str, files: &[(&str, &str)]) -> Result<PmOutput> {
    let directory = dev.directory().join(name);
    fs::create_dir_all(&directory)?;
    for (path, text) in files {
        fs::write(directory.join(path), text)?;
    }
    dev.pm(&["deploy", &directory.to_string_lossy()]).await
}

#[tokio::test]
async fn files_outside_volumes_are_reported_and_kept_even_after_a_restart() -> Result<()> {
    let (dev, registry) = cluster().await?;
    registry.push("acme/site:1", &SITE.replace("VOLUME /srv\n", "")).await?;
    pm(&dev, "deploy acme/site:1").await?;
    run_inside(&dev, "site", "echo stored > /srv/note; echo x > /etc/own").await?;
    eventually("the status names the file", || async {
        let status = pm(&dev, "status site").await.ok()?;
        status.contains("`pm keep site /srv/note`").then_some(())
    })
    .await?;

    let restarted = dev.pm(&["restart", "site", "--yes"]).await?.success()?.stderr;
    dev.pm(&["keep", "site", "/srv/a.txt"]).await?.failure()?;
    pm(&dev, "keep site /srv/note").await?;

    assert!(restarted.contains("`pm keep site /srv/note` keeps these files"), "{restarted}");
    let note = dev.get(&DevProcess::host("site"), "/note").await?;
    assert_eq!(note.text(), "stored\n");
    assert_eq!(page(&dev, "site").await?, "first\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn new_tag_keeps_volumes_and_variables_and_compose_keeps_digests_until_a_pull() -> Result<()> {
    let (dev, registry) = cluster().await?;
    let image = |step: u8| format!("{SITE}ENV STEP={step}\n");
    registry.push("acme/site:1", &image(1)).await?;
    registry.push("acme/site:2", &image(2)).await?;

    pm(&dev, "deploy acme/site:1 --volume /notes").await?;
    run_inside(&dev, "site", "echo stored > /notes/a").await?;
    pm(&dev, "deploy acme/site:2").await?;
    assert_eq!(run_inside(&dev, "site", "echo $STEP $(cat /notes/a)").await?, "2 stored\n");

    let compose = "services:
  web:
    image: acme/site:1
    ports: ['8080:80']
    environment: {COLOR: blue}
    volumes: ['notes:/notes']
";
    let state = || run_inside(&dev, "stack", "echo $STEP $COLOR $(cat /notes/a)");
    deploy(&dev, "stack", &[("compose.yaml", compose)]).await?.success()?;
    run_inside(&dev, "stack", "echo stored > /notes/a").await?;
    registry.push("acme/site:1", &image(3)).await?;
    deploy(&dev, "stack", &[("compose.yaml", &compose.replace("blue", "red"))]).await?.success()?;
    assert_eq!(state().await?, "1 red stored\n");

    pm(&dev, "deploy stack --pull").await?;
    assert_eq!(state().await?, "3 red stored\n");

    pm(&dev, "deploy acme/site:2 --name stack").await?;
    assert_eq!(state().await?, "2 red stored\n");
    dev.mark_passed();
    Ok(())
}

async fn send_webhook(dev: &DevProcess) -> Result<()> {
    let client = http_client().build()?;
    client.post(format!("{}/v1/registry-hook", dev.api()?)).body("acme/site").send().await?;
    Ok(())
}

#[tokio::test]
async fn image_updates_that_keep_failing_cause_a_notification() -> Result<()> {
    let (dev, registry) = cluster().await?;
    let receivers = Receivers::start("127.0.0.1").await?;
    registry.push("acme/site:1", SITE).await?;
    pm(&dev, "deploy acme/site:1 --auto-update").await?;
    let add = ["notify", "add", "webhook", "--app", "site"];
    let url = format!("{}/updates", receivers.http);
    PmOutput::with_input(&dev.config_home(), &add, &url).await?.success()?;

    drop(registry);
    let message = eventually("the failed checks are reported", || async {
        send_webhook(&dev).await.ok()?;
        receivers.received_at("/updates").pop()
    })
    .await?;

    assert!(message.body.contains("could not reach"), "{message:?}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn images_on_the_same_port_see_nothing_of_each_other_and_outlive_the_agent() -> Result<()> {
    let (mut dev, registry) = cluster().await?;
    registry.push("acme/site:1", SITE).await?;
    registry.push("acme/bare:1", BARE).await?;
    pm(&dev, "deploy acme/site:1 --auto-update").await?;
    pm(&dev, "deploy acme/bare:1").await?;
    let neighbor_port =
        dev.instances("bare").await?.first().and_then(|instance| instance.port).context("it has a port")?;

    let attempts = [
        format!("ls {}", dev.data().display()),
        "ps | grep -q 'http[d] -f -h /www'".to_owned(),
        format!("wget -qO- -T 2 http://$(ip route | awk '/default/ {{print $3}}'):{neighbor_port}/"),
        "mount -t tmpfs tmpfs /tmp".to_owned(),
        "ip rule flush && ! ip rule | grep -q 198.19".to_owned(),
        "mknod /disk b 254 0".to_owned(),
        "echo 1 > /proc/sys/vm/drop_caches".to_owned(),
    ];
    for attempt in attempts {
        let script = format!("({attempt}) > /dev/null 2>&1 && echo possible || echo refused");
        assert_eq!(run_inside(&dev, "site", &script).await?, "refused\n", "{attempt}");
    }

    dev.kill().await?;
    let mut direct = integration::Connection::open(([127, 0, 0, 1], neighbor_port).into()).await?;
    assert_eq!(direct.get("bare", "/").await?.text(), BARE);
    registry.push("acme/site:1", &format!("{SITE}ENV STEP=2\n")).await?;
    dev.spawn()?;
    dev.ready().await?;
    eventually("the router has its routes again", || async {
        page(&dev, "site").await.ok().filter(|text| text == "first\n")
    })
    .await?;

    // A new leader does the daily check first.
    eventually("the newer image is deployed", || async {
        (dev.application("site").await.ok()?.current?.0 == 2).then_some(())
    })
    .await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn a_dockerfile_is_built_with_its_arguments_and_secrets() -> Result<()> {
    let (dev, _registry) = cluster().await?;
    let dockerfile = r#"FROM busybox:1 AS first
ARG WHO=default
COPY . /source
RUN --mount=type=secret,id=TOKEN echo $WHO $(wc -c < /run/secrets/TOKEN) $(ls /source) > /page
FROM busybox:1
COPY --from=first /page /srv/index.html
EXPOSE 8000
CMD ["httpd", "-f", "-p", "8000", "-h", "/srv"]
"#;
    pm(&dev, "env set built WHO=me").await?;
    pm(&dev, "env set built TOKEN --generate").await?;

    let files = [("Dockerfile", dockerfile), (".dockerignore", "ignored\nDockerfile\n"), ("ignored", ""), ("used", "")];
    deploy(&dev, "built", &files).await?.success()?;

    assert_eq!(page(&dev, "built").await?, "me 64 used\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn a_pushed_divio_project_is_built_and_migrated_and_listens_on_port_80() -> Result<()> {
    let (dev, _registry) = cluster().await?;
    let project = dev.directory().join("divio");
    fs::create_dir_all(project.join(".divio"))?;
    fs::write(project.join(".divio/config.json"), "{}")?;
    fs::write(project.join("Procfile"), "web: start web\nmigrate: echo migrated > /srv/index.html\n")?;
    fs::write(project.join("Dockerfile"), "FROM busybox:1\nVOLUME /srv\nCMD httpd -f -h /srv\n")?;
    git(&project, &["init", "--quiet", "--initial-branch", "main"]).await?;
    commit(&project, "Start").await?;

    let token: serde_json::Value =
        serde_json::from_str(&pm(&dev, "token create ci --whole-cluster --format json").await?)?;
    let token = token["token"].as_str().context("it has a token")?;
    let api = dev.api()?.trim_start_matches("http://");

    git(&project, &["push", &format!("http://ci:{token}@{api}/git/default/divio.git"), "main"]).await?;

    assert_eq!(page(&dev, "divio").await?, "migrated\n");
    dev.mark_passed();
    Ok(())
}

/// A store, a migration that needs it, a seed, a site that needs the migration, and a cache.
const STACK: &str = r#"services:
  web:
    image: busybox:${TAG:-1}
    command: sh -c 'mkdir /srv && wget -qO /srv/index.html http://my_api/ && echo $$(cat /shared/conf) $${#0} >> /srv/index.html && exec httpd -f -h /srv' ${ADMIN_PASSWORD}
    ports: ["8080:80"]
    environment: {CACHE: "redis://cache", GREETING: "${WORD}, ${WHO:-world}", PORT: 5432}
    volumes: ["shared:/shared:ro"]
    configs: [{source: site, target: /shared/conf}]
    depends_on: {setup: {condition: service_completed_successfully}}
  my_api:
    image: busybox:1
    command: httpd -f -h /data
    volumes: ["shared:/data"]
  store:
    image: busybox:1
    command: httpd -f -p 81 -h /www
    volumes: ["./page.txt:/www/index.html:ro"]
    healthcheck: {test: "wget -qO- http://localhost:81/", interval: 1m30s}
    restart: always
  setup:
    image: busybox:1
    command: [sh, -c, "wget -qO /data/index.html http://$$0:81/", store]
    volumes: ["shared:/data"]
    depends_on: {store: {condition: service_healthy}}
  seed:
    image: busybox:1
    command: sh -c 'echo seed >> /data/seeds'
    volumes: ["shared:/data"]
    restart: "no"
  cache:
    image: redis:7
configs: {site: {content: "${STATE:-configured}"}}
"#;

#[tokio::test]
async fn an_ordinary_program_gets_a_fixed_port_and_its_own_debian_package() -> Result<()> {
    require(&[need::ROOT, need::APT, need::NFTABLES]);
    if Path::new("/usr/bin/figlet").exists() {
        need::NO_FIGLET.skip();
    }
    let dev = DevProcess::start().await?;
    let manifest = "manifest: {format: 1}
application: {name: fixed, apt: [figlet, no-such-package?]}
instances:
  - name: web
    port: 80
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters: {launch_command: sh -c 'figlet -f term installed > index.html && exec python3 -m http.server 80'}
";
    let project = dev.directory().join("fixed");
    deploy(&dev, "fixed", &[("manifest.yml", manifest)]).await?.success()?;
    assert_eq!(page(&dev, "fixed").await?, "installed\n");

    let again = deploy(&dev, "fixed", &[("change", "")]).await?.success()?.stderr;
    assert!(again.contains("the Debian packages are as they were") && !again.contains("Unpacking"), "{again}");
    assert_eq!(page(&dev, "fixed").await?, "installed\n");

    let clean = dev.pm(&["deploy", "--clean", &project.to_string_lossy()]).await?.success()?.stderr;
    assert!(clean.contains("Unpacking figlet"), "{clean}");
    assert!(!Path::new("/usr/bin/figlet").exists());
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn a_volume_survives_updates_a_rollback_and_a_restore_with_its_owners() -> Result<()> {
        let (dev, registry) = cluster().await?;
        registry.push("acme/site:1", SITE).await?;
        pm(&dev, "deploy acme/site:1 --auto-update").await?;
        assert_eq!(page(&dev, "site").await?, "first\n");
        run_inside(
            &dev,
            "site",
            "echo stored > /srv/index.html; touch /srv/own; chown 33:44 /srv/own; chmod 600 /srv/own",
        )
        .await?;
        pm(&dev, "service backup site image-volumes").await?;
        assert!(pm(&dev, "deploy site --pull").await?.contains("Nothing has changed"));

        registry.push("acme/site:1", &format!("{SITE}ENV STEP=2\n")).await?;
        pm(&dev, "deploy site --pull").await?;
        assert_eq!(run_inside(&dev, "site", "echo $STEP; cat /pid; ls /removed || true").await?, "2\n1\n");

        registry.push("acme/site:1", &format!("{SITE}ENV STEP=3\n")).await?;
        send_webhook(&dev).await?;
        eventually("the webhook has deployed the image", || async {
            let view = dev.application("site").await.ok()?;
            (view.current?.0 == 3 && view.job.is_none()).then_some(())
        })
        .await?;

        drop(registry);
        pm(&dev, "rollback site --yes").await?;
        assert_eq!(run_inside(&dev, "site", "echo $STEP; cat /srv/index.html; rm /srv/own").await?, "2\nstored\n");

        pm(&dev, "service restore site image-volumes --yes").await?;
        assert_eq!(run_inside(&dev, "site", "stat -c '%g %a' /srv/own").await?, "44 600\n");
        dev.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn the_services_of_a_compose_file_reach_each_other_and_their_database_by_name() -> Result<()> {
        require(&[need::REDIS]);
        let (dev, _registry) = cluster().await?;
        let files = [
            ("compose.yaml", STACK),
            (".env", "WORD=hello\n"),
            (".gitignore", "page.txt\n"),
            ("page.txt", "migrated\n"),
        ];

        deploy(&dev, "stack", &files).await?.success()?;

        assert_eq!(page(&dev, "stack").await?, "migrated\nconfigured 32\n");
        let private = dev.get("my-api.stack.default.localhost", "/").await?;
        assert_eq!(private.status, 404);
        let status = pm(&dev, "status stack").await?;
        assert_eq!(status.matches("completed").count(), 2, "{status}");

        let inside = async |name: &str, script: &str| {
            let words = ["run", "stack", "--type", name, "--", "sh", "-c", script];
            anyhow::Ok(dev.pm(&words).await?.success()?.stdout)
        };
        let script = "echo $GREETING $PORT ${CACHE%%:*}; echo PING | nc -w 1 cache 6379 | cut -c1-7; \
             touch /shared/x 2>&1; cat /shared/seeds";
        assert_eq!(
            inside("web", script).await?,
            "hello, world 5432 redis\n-NOAUTH\ntouch: /shared/x: Read-only file system\nseed\n"
        );
        let count_leaks = "env | grep -E 'WORD|CACHE|REDIS|redis|PM_SETTING' | wc -l";
        assert_eq!(inside("my-api", count_leaks).await?, "0\n");

        let unset = ["env", "unset", "stack", "ADMIN_PASSWORD"];
        let refused = dev.pm(&unset).await?.failure()?.stderr;
        assert!(refused.contains("requires a value"), "{refused}");

        // Setting the same value needs no release, but from now on the value no longer comes from `.env`.
        pm(&dev, "env set stack WORD=hello").await?;
        let notices = deploy(&dev, "stack", &[(".env", "WORD=bye\n")]).await?.success()?.stderr;
        assert!(notices.contains("stay as they are: WORD;"), "{notices}");

        let privileged = "services:\n  other:\n    image: busybox:1\n    privileged: true\n";
        let refused = deploy(&dev, "stack", &[("compose.yaml", privileged)]).await?.failure()?;
        assert!(refused.stderr.contains("compose.yaml:4: `privileged`"), "{}", refused.stderr);
        dev.mark_passed();
        Ok(())
    }
}
