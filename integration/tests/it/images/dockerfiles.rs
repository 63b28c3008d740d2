//! Dockerfiles with syntax that is newer than the node's `buildah`.

use anyhow::Result;
use integration::eventually;

use super::{cluster, deploy, page, pm, run_inside};

const DOCKERFILE: &str = r#"FROM busybox:1
ARG WHO=world
COPY --link --chown=www linked /srv/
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
    let files = [
        ("Dockerfile", DOCKERFILE),
        (".dockerignore", "*\n!linked\n"),
        ("linked", ""),
    ];

    deploy(&dev, "modern", &files).await?.success()?;
    let built = run_inside(&dev, "modern", "cat /state/built").await?;
    let changed = DOCKERFILE.replace("first", "second").replace('\n', "\r\n");
    deploy(&dev, "modern", &[("Dockerfile", &changed)])
        .await?
        .success()?;

    assert_eq!(
        page(&dev, "modern").await?,
        "hello, world and the base image\n"
    );
    let script = "cat /state/built /state/script /srv/raw; stat -c '%u %a' /srv/raw /run";
    assert_eq!(
        run_inside(&dev, "modern", script).await?,
        format!("{built}second\n$WHO\n0 644\n999 755\n")
    );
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
    deploy(&dev, "init", &[("Dockerfile", INIT), ("init", script)])
        .await?
        .success()?;

    pm(&dev, "stop init").await?;

    eventually("the init has used its helper", async || {
        let log = pm(&dev, "logs init").await.ok()?;
        log.contains("stopped in order").then_some(())
    })
    .await
}
