//! An application with kept files that becomes an image.

use anyhow::Result;
use integration::{DevProcess, eventually};

use super::pm;
use crate::images::cluster;
use crate::needs::write;

const PLAIN: &str = "manifest: {format: 1}
application: {name: site, keep: [data/files/], release: {commands: ['mkdir -p data/files/inner']}}
instances: [{name: web, runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: data/files}}}]
";

const IMAGE: &str = r#"manifest: {format: 1}
application: {name: site, backup_first: true, release: {commands: ["echo migrated >> /srv/inner/note", "RESULT"]}}
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.image, version: 1, parameters: {image: "acme/site:1", volumes: ["data+files:/srv"]}}
"#;

const DOCKERFILE: &str = "FROM library/busybox:1
RUN mkdir /srv && chown 999:999 /srv
USER 999:999
EXPOSE 80
CMD exec httpd -f -h /srv
";

#[tokio::test]
async fn volume_inherits_the_kept_files_as_they_are_after_a_failed_update() -> Result<()> {
    let (dev, registry) = cluster().await?;
    registry.push("acme/site:1", DOCKERFILE).await?;
    let deploy = async |text: &str, flags: &[&str]| {
        let directory = write(&dev, "site", &[("manifest.yml", text)])?;
        dev.pm(&[&["deploy", &directory], flags].concat()).await
    };
    let note = async || Some(dev.get(&DevProcess::host("site"), "/inner/note").await.ok()?.text());
    deploy(PLAIN, &[]).await?.success()?;
    pm(&dev, "run site -- sh -c 'cd data/files; echo first > inner/note; ln -s /etc/shadow link'").await?;
    let working = IMAGE.replace("RESULT", "true");

    let refused = deploy(&working, &["--no-promote"]).await?.failure()?.stderr;
    deploy(&IMAGE.replace("RESULT", "false"), &["--yes"]).await?.failure()?;
    eventually("the old release is back", async || {
        dev.application("site").await.ok()?.job.is_none().then_some(())?;
        note().await.filter(|text| text == "first\n")
    })
    .await?;
    pm(&dev, "run site -- sh -c 'echo second >> data/files/inner/note'").await?;
    deploy(&working, &["--yes"]).await?.success()?;

    assert!(refused.contains("leave out --no-promote"), "{refused}");
    assert_eq!(note().await.as_deref(), Some("first\nsecond\nmigrated\n"));
    let owners = pm(&dev, "run site -- stat -c '%u %F' /srv/inner /srv/link").await?;
    assert_eq!(owners, "999 directory\n999 symbolic link\n");

    pm(&dev, "run site -- rm /srv/link").await?;
    pm(&dev, "restart site").await?;
    pm(&dev, "run site -- test ! -L /srv/link").await?;
    pm(&dev, "service delete site kept --yes").await?;
    assert_eq!(note().await.as_deref(), Some("first\nsecond\nmigrated\n"));
    dev.mark_passed();
    Ok(())
}
