//! Dockerfiles with here-documents or an init, and those that are built although they could be translated.

use anyhow::Result;
use integration::eventually;

use super::{cluster, cluster_without_builder, deploy, page, pm, run_inside};
use crate::needs::assert_has;

/// The last lines of a Dockerfile whose image serves its own files.
pub(super) const SERVE_ROOT: &str = "EXPOSE 8000\nCMD trap exit TERM; httpd -f -p 8000 -h / & wait\n";

const DOCKERFILE: &str = r#"FROM busybox:1
ARG WHO=world
COPY --link --chown=999 linked /srv/
COPY <<index.html <<-'raw' /srv/
hello, $WHO${PATH:+ and the base image}
index.html
	$WHO
	raw
RUN <<EOF
mkdir /state && chown www /state
cat /proc/sys/kernel/random/uuid > /state/built
EOF
USER 999:999
RUN <<EOF
#!/bin/awk -f
BEGIN { print "first" > "/state/script" }
EOF
EXPOSE 8000
CMD ["httpd", "-f", "-p", "8000", "-h", "/srv"]
"#;

#[tokio::test]
async fn here_documents_are_built_and_cached_and_the_user_owns_run() -> Result<()> {
    let (dev, _registry) = cluster().await?;
    let files = [("Dockerfile", DOCKERFILE), (".dockerignore", "*\n!linked\n"), ("linked", "")];

    deploy(&dev, "modern", &files).await?.success()?;
    let built = run_inside(&dev, "modern", "cat /state/built").await?;
    let changed = DOCKERFILE.replace("first", "second").replace('\n', "\r\n");
    deploy(&dev, "modern", &[("Dockerfile", &changed)]).await?.success()?;

    assert_eq!(page(&dev, "modern").await?, "hello, world and the base image\n");
    let script = "cat /state/built /state/script /srv/raw; stat -c '%u %a' /srv/raw /run";
    assert_eq!(run_inside(&dev, "modern", script).await?, format!("{built}second\n$WHO\n0 644\n999 755\n"));
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn node_without_buildkit_refuses_a_dockerfile_although_it_has_buildah() -> Result<()> {
    let (dev, _registry) = cluster_without_builder().await?;

    let refused =
        deploy(&dev, "built", &[("Dockerfile", &format!("FROM busybox:1\n{SERVE_ROOT}"))]).await?.failure()?;

    assert_has(&refused.stderr, &["either toolchains or Docker"]);
    dev.mark_passed();
    Ok(())
}

/// Like s6, this init needs its helper during the shutdown.
const INIT: &str = r#"FROM busybox:1
WORKDIR /srv
RUN --mount=target=source cp source/init /init
EXPOSE 8000
CMD ["sh", "/init"]
"#;

#[tokio::test]
async fn only_an_init_that_handles_the_stop_signal_gets_it() -> Result<()> {
    let (dev, _registry) = cluster().await?;
    let script = "httpd -f -p 8000 & trap 'wget -q -O- 127.0.0.1:8000/index.html; exit' TERM
        echo stopped in order >index.html; wait";
    deploy(&dev, "init", &[("Dockerfile", INIT), ("init", script)]).await?.success()?;

    pm(&dev, "stop init").await?;

    eventually("the init has used its helper", async || {
        let log = pm(&dev, "logs init").await.ok()?;
        log.contains("stopped in order").then_some(())
    })
    .await
}

#[tokio::test]
async fn shell_as_process_1_does_not_end_an_image_while_its_worker_finishes() -> Result<()> {
    let (dev, _registry) = cluster().await?;
    // The server in the foreground ends at once, and the worker needs a second.
    let script = r#"sh -c 'trap "sleep 1; echo task finished; exit" TERM; while :; do sleep 0.1; done' &
        sh -c 'trap exit TERM; httpd -f -p 8000 & wait'
        echo next command"#;
    deploy(&dev, "wrapped", &[("Dockerfile", INIT), ("init", script)]).await?.success()?;

    pm(&dev, "stop wrapped").await?;

    let log = eventually("the end is logged", async || {
        pm(&dev, "logs wrapped").await.ok().filter(|log| log.contains("the process "))
    })
    .await?;
    assert_has(&log, &["task finished", ", as requested"]);
    assert!(!log.contains("next command"), "{log}");
    dev.mark_passed();
    Ok(())
}

/// D5, D8
#[tokio::test]
async fn dockerfile_of_a_language_is_built_and_its_new_database_is_kept() -> Result<()> {
    let (dev, registry) = cluster().await?;
    let dockerfile =
        "FROM node:20-alpine\nRUN mkdir -p /var/lib/notes\nWORKDIR /app\nCOPY . .\nEXPOSE 80\nCMD sh start.sh\n";
    let start = r"trap exit TERM
for file in /var/lib/notes/index.html /app/notes.db; do [ -e $file ] || printf 'SQLite format 3\0' > $file; done
httpd -f -p 80 -h /var/lib/notes & wait";
    let files = [("Dockerfile", dockerfile), ("start.sh", start), ("package.json", "{}"), ("index.js", "// sqlite")];

    let refused = deploy(&dev, "notes", &files).await?.failure()?;
    assert_has(&refused.stderr, &["or use `pm deploy --translate`"]);
    let directory = dev.directory().join("notes");
    let translated = dev.pm(&["deploy", "--translate", "--dry-run", &directory.to_string_lossy()]).await?.success()?;
    assert_has(&translated.stderr, &["`web` runs `sh start.sh`"]);

    registry.push("library/node:20-alpine", "FROM library/busybox:1\nENV A=1\n").await?;
    let output = deploy(&dev, "notes", &files).await?.success()?;

    assert_has(&output.stderr, &["keeping `/app/notes.db`, `/var/lib/notes`, where"]);

    run_inside(&dev, "notes", "echo note > /var/lib/notes/index.html; echo ' and a row' >> notes.db").await?;
    deploy(&dev, "notes", &[("index.js", "// sqlite, changed")]).await?.success()?;
    assert_eq!(page(&dev, "notes").await?, "note\n");
    assert_eq!(
        run_inside(&dev, "notes", "cat notes.db index.js").await?,
        "SQLite format 3\0 and a row\n// sqlite, changed"
    );

    let hiding = dev.pm(&["keep", "notes", "/app"]).await?.failure()?;
    assert_has(&hiding.stderr, &["would hide the kept file"]);

    // A restore by the application itself replaces the link.
    pm(&dev, "app exec notes -- cp index.js restored").await?;
    pm(&dev, "app exec notes -- mv restored notes.db").await?;
    pm(&dev, "restart notes").await?;
    assert_eq!(run_inside(&dev, "notes", "cat notes.db").await?, "// sqlite, changed");
    dev.mark_passed();
    Ok(())
}
