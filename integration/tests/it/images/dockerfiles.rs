//! Dockerfiles with syntax that is newer than the node's `buildah`.

use anyhow::Result;

use super::{cluster, deploy, page, run_inside};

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
