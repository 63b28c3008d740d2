//! BuildKit on a node: fetching it, its frontends, its failures, and what it leaves behind. `oracle` judges its images.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::time::SystemTime;

use anyhow::Result;
use common::application::image::Capability;
use common::id::JobId;
use common::manifest::runtime::IMAGE;
use integration::{DevOptions, DevProcess, NamespaceCluster, eventually};
use testing::{need, require};
use tokio::process::Command;

use super::dockerfiles::SERVE_ROOT;
use super::{deploy, page, pm, run_inside};
use crate::needs::assert_has;
use crate::sources::git;
use crate::support::{pm_line, processes_of};

/// Gives a node the builder that `scripts/install-test-tools` has fetched, and waits until it offers that.
pub(super) async fn preload(dev: &DevProcess) -> Result<()> {
    require(&[need::BUILDKIT]);
    let store = dev.data().join("heart/builder");
    fs::create_dir_all(&store)?;
    std::os::unix::fs::symlink(need::BUILDKIT.path(), store.join("current"))?;

    eventually("the node has found the builder", async || {
        is_offered_by(1, &pm(dev, "runtime list").await.ok()?).then_some(())
    })
    .await
}

/// Like [`preload`], for three machines.
pub(crate) async fn preload_three(cluster: &NamespaceCluster) -> Result<()> {
    require(&[need::BUILDKIT]);
    let builder = need::BUILDKIT.path();
    let script = r#"mkdir -p "$PM_DATA_DIR/heart/builder" && ln -s "$0" "$PM_DATA_DIR/heart/builder/current""#;
    for machine in 1..=3 {
        cluster.run_on(machine, "sh", &["-c", script, &builder.to_string_lossy()]).await?.success()?;
    }

    eventually("the nodes have found the builder", async || {
        is_offered_by(3, &cluster.pm(&["runtime", "list"]).await.ok()?.stdout).then_some(())
    })
    .await
}

/// True if `pm runtime list` has printed that this many nodes build Dockerfiles.
fn is_offered_by(nodes: u8, runtimes: &str) -> bool {
    let expected = [IMAGE, Capability::Dockerfiles.version(), &nodes.to_string()].join(" ");
    runtimes.lines().any(|line| Vec::from_iter(line.split_whitespace()).join(" ") == expected)
}

/// An isolated cluster with BuildKit, and without a registry.
pub(super) async fn cluster() -> Result<DevProcess> {
    require(&[need::ROOT, need::BUSYBOX, need::NFTABLES]);
    let dev = DevProcess::start().await?;
    preload(&dev).await?;
    pm(&dev, "cluster isolate").await?;
    Ok(dev)
}

/// The names of the builder's processes in this cluster.
fn builder_processes(dev: &DevProcess) -> Vec<String> {
    processes_of(&dev.data())
        .into_iter()
        .filter_map(|pid| fs::read_to_string(format!("/proc/{pid}/comm")).ok())
        .map(|name| name.trim().to_owned())
        .filter(|name| ["dockerd", "containerd", "docker-buildx", "tail"].contains(&name.as_str()))
        .collect()
}

#[tokio::test]
async fn builder_is_fetched_once_and_renewed_when_it_is_old() -> Result<()> {
    require(&[need::ROOT, need::BUSYBOX, need::NFTABLES]);
    // Debian's packages do not come from this channel.
    let arguments = vec![format!("--toolchains=http://{}", testing::reserved_address())];
    let dev = DevProcess::start_with(DevOptions { arguments, ..DevOptions::default() }).await?;
    fs::create_dir(dev.directory().join("built"))?;
    fs::copy("/bin/busybox", dev.directory().join("built/sh"))?;

    for (round, is_fetched) in [("first", true), ("second", false), ("old", true)] {
        if round == "old" {
            File::open(dev.data().join("heart/builder/current/version"))?.set_modified(SystemTime::UNIX_EPOCH)?;
        }
        let dockerfile = format!("FROM scratch\nCOPY sh /bin/\nRUN echo {round} >/index.html\n{SERVE_ROOT}");
        let output = deploy(&dev, "built", &[("Dockerfile", &dockerfile)]).await?.success()?.stderr;

        assert_eq!(output.contains("fetching BuildKit"), is_fetched, "{output}");
        assert!(!output.contains("building with this node's"), "{output}");
        assert_eq!(page(&dev, "built").await?, format!("{round}\n"));
    }
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn failure_names_its_line_and_an_abort_ends_all_processes() -> Result<()> {
    let (dev, _registry) = super::cluster().await?;
    let long_prefix = "true \\\n && ".repeat(100);
    let failing = format!("FROM busybox:1\nEXPOSE 80\nRUN {long_prefix} cat /missing\nCMD httpd -f\n");

    let error = deploy(&dev, "built", &[("Dockerfile", &failing)]).await?.failure()?.stderr;

    let reason = error.split("why:").nth(1).unwrap_or_default();
    assert_has(reason, &["Dockerfile:3: the command failed", "can't open '/missing'"]);

    let project = dev.directory().join("built");
    fs::write(
        project.join("Dockerfile"),
        format!("FROM busybox:1\nRUN echo $((6 * 7))th; exec /bin/tail -f /etc/passwd\n{SERVE_ROOT}"),
    )?;
    pm(&dev, &format!("deploy --detach {}", project.display())).await?;
    eventually("the running step's output is in the log", async || {
        let log = dev.client().ok()?.job_log(JobId(2), 0, false).await.ok()?;
        String::from_utf8_lossy(&log.bytes).contains("42th").then_some(())
    })
    .await?;
    assert!(builder_processes(&dev).contains(&"dockerd".to_owned()));

    pm(&dev, "job abort 2").await?;

    eventually("the builder has ended", async || builder_processes(&dev).is_empty().then_some(())).await?;
    deploy(&dev, "built", &[("Dockerfile", &format!("FROM busybox:1\n{SERVE_ROOT}"))]).await?.success()?;
    assert_eq!(builder_processes(&dev), [""; 0]);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn named_frontend_is_run_and_only_the_standard_one_may_be_missing() -> Result<()> {
    let (dev, registry) = super::cluster().await?;
    let deploy_with = async |frontend: &str| {
        let dockerfile = format!("# syntax={frontend}\nFROM busybox:1\n{SERVE_ROOT}");
        deploy(&dev, "built", &[("Dockerfile", &dockerfile)]).await
    };

    let built_in = deploy_with("docker/dockerfile:1").await?.success()?;
    let missing = deploy_with("acme/frontend:1").await?.failure()?;
    let frontend = "FROM library/busybox:1\nLABEL moby.buildkit.frontend.network.none=true\nENTRYPOINT exit 42\n";
    registry.push("docker/dockerfile:1", frontend).await?;
    let fetched = deploy_with("docker/dockerfile:1").await?.failure()?;

    assert_has(&built_in.stderr, &["could not fetch docker/dockerfile:1"]);
    assert_has(&missing.stderr, &["acme/frontend:1: not found"]);
    assert_has(&fetched.stderr, &["exit code: 42"]);
    dev.mark_passed();
    Ok(())
}

/// D5, D8, X5
#[tokio::test]
async fn secrets_reach_only_their_steps_and_never_the_cache() -> Result<()> {
    let (dev, _registry) = super::cluster().await?;
    pm_line(&dev, "env set private TOKEN <<< hush-hush-token").await?;
    pm_line(&dev, "env set private HTTPS_PROXY <<< http://me:hush-hush@proxy.test").await?;
    let dockerfile = format!(
        "FROM busybox:1\nARG TOKEN\n\
         RUN --mount=type=secret,id=TOKEN echo $(wc -c </run/secrets/TOKEN) ${{#HTTPS_PROXY}} ${{#TOKEN}} \
         >/index.html\n\
         RUN grep -rlsE 'h-token|auths' /dev/shm /var /run /proc/*/environ >>/index.html || true\n{SERVE_ROOT}"
    );

    let output = deploy(&dev, "private", &[("Dockerfile", &dockerfile)]).await?.success()?;

    assert_eq!(page(&dev, "private").await?, "15 30 0\n");
    assert_has(&output.stderr, &["TOKEN is a secret, so it is not a build argument"]);
    let grep = Command::new("grep")
        .args(["-rlE", "hush-hush|open-sesame"])
        .arg(dev.data().join("heart/cache"))
        .output()
        .await?;
    assert_eq!(grep.status.code(), Some(1), "{grep:?}");
    dev.mark_passed();
    Ok(())
}

/// D8
#[tokio::test]
async fn ignored_file_is_built_only_if_it_is_named_also_after_pm_init() -> Result<()> {
    let (dev, _registry) = super::cluster().await?;
    let dockerfile = format!(
        "FROM busybox:1\nCOPY . /all\nCOPY bundle /\nRUN ls /all | grep -x 'bundle\\|key' >/index.html\n{SERVE_ROOT}"
    );
    let files = [("Dockerfile", dockerfile.as_str()), (".gitignore", "bundle\nkey\n"), ("bundle", ""), ("key", "")];

    let output = deploy(&dev, "built", &files).await?.success()?;

    assert_has(&output.stderr, &[".gitignore", "key"]);
    assert_eq!(page(&dev, "built").await?, "bundle\n");

    let project = dev.directory().join("built");
    git(&project, &["init", "--quiet"]).await?;
    pm(&dev, &format!("init {}", project.display())).await?;
    deploy(&dev, "built", &[]).await?.success()?;
    assert_eq!(page(&dev, "built").await?, "bundle\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn second_isolated_build_reuses_layers_although_its_hosts_differ() -> Result<()> {
    let (dev, _registry) = super::cluster().await?;
    pm(&dev, "cluster isolate").await?;
    let dockerfile = format!(
        "FROM busybox:1\nRUN cat /etc/hosts /proc/sys/kernel/random/uuid >/index.html\nCOPY version /\n{SERVE_ROOT}"
    );
    deploy(&dev, "built", &[("Dockerfile", &dockerfile), ("version", "1")]).await?.success()?;
    let first = page(&dev, "built").await?;

    deploy(&dev, "built", &[("version", "2")]).await?.success()?;

    assert_has(&first, &["web.built.internal"]);
    assert_eq!(page(&dev, "built").await?, first);
    dev.mark_passed();
    Ok(())
}

/// The digests of the large layers in the builder's cache.
async fn large_layers(dev: &DevProcess) -> Result<BTreeSet<String>> {
    let found = Command::new("find")
        .arg(dev.data().join("heart/cache"))
        .args(["-path", "*/blobs/sha256/*", "-size", "+1500k", "-printf", "%f\\n"])
        .output()
        .await?;
    Ok(String::from_utf8(found.stdout)?.lines().map(str::to_owned).collect())
}

/// H8
#[tokio::test]
async fn cache_drops_replaced_layers_but_keeps_untouched_stages_and_cache_mounts() -> Result<()> {
    let (dev, _registry) = super::cluster().await?;
    let dockerfile = format!(
        "FROM busybox:1 AS assets\nRUN cat /proc/sys/kernel/random/uuid >/tool\nCOPY style /\n\
         RUN --mount=type=cache,target=/store cat /tool >>/store/tools; cp /store/tools /tools\n\
         FROM busybox:1\nRUN head -c 2000000 /dev/urandom >/packages\nCOPY --from=assets /tools /index.html\n\
         COPY version /\nRUN head -c 2000000 /dev/urandom >/compiled\n{SERVE_ROOT}"
    );
    deploy(&dev, "built", &[("Dockerfile", &dockerfile), ("style", "1"), ("version", "1")]).await?.success()?;
    let tool = page(&dev, "built").await?;
    let packages = run_inside(&dev, "built", "md5sum /packages").await?;
    let first_layers = large_layers(&dev).await?;

    for version in ["2", "3"] {
        deploy(&dev, "built", &[("version", version)]).await?.success()?;
    }

    let layers = large_layers(&dev).await?;
    assert_eq!(first_layers.difference(&layers).count(), 1, "only the first `/compiled` is gone");
    assert_eq!(run_inside(&dev, "built", "md5sum /packages").await?, packages);

    deploy(&dev, "built", &[("style", "2")]).await?.success()?;
    assert_eq!(page(&dev, "built").await?, tool.repeat(2));
    dev.mark_passed();
    Ok(())
}
