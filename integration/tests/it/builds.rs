//! Building again, without the cache, and with a language that no node has.

mod large_sources;
mod observed;
mod random_changes;

use std::fs;

use anyhow::Result;
use integration::DevProcess;

use crate::support::body;

const MANIFEST: &str = r#"
manifest: {format: 1}
application:
  name: shop
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - cached packages manifest.yml -- bash -c 'mkdir packages; echo -n "$API" > packages/made'
            - echo -n "$(cat packages/made) $API" > index.html
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: .}}
"#;

#[tokio::test]
async fn unavailable_runtime_version_is_refused_before_the_upload() -> Result<()> {
    let dev = DevProcess::start().await?;
    let source = tempfile::tempdir()?;
    fs::write(source.path().join("manifest.yml"), MANIFEST.replace("static, version: 1", "php, version: 6"))?;

    let output = dev.pm(&["deploy", &source.path().display().to_string()]).await?.failure()?.stderr;

    assert!(output.contains("install it on a node") && !output.contains("uploading"), "{output}");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn rebuild_applies_changed_variables_and_clean_also_refreshes_the_cache() -> Result<()> {
        let dev = DevProcess::start().await?;
        let source = tempfile::tempdir()?;
        fs::write(source.path().join("manifest.yml"), MANIFEST)?;
        dev.pm(&["env", "set", "shop", "API=old"]).await?.success()?;
        dev.pm(&["deploy", &source.path().display().to_string()]).await?.success()?;
        source.close()?;

        let output = dev.pm(&["env", "set", "shop", "API=new"]).await?.success()?.stderr;
        assert!(output.contains("read API") && output.contains("`pm deploy --rebuild shop`"), "{output}");
        assert_eq!(body(&dev, "shop").await?, "old old");

        dev.pm(&["deploy", "--rebuild", "shop"]).await?.success()?;
        assert_eq!(body(&dev, "shop").await?, "old new");

        dev.pm(&["deploy", "--rebuild", "--clean", "shop"]).await?.success()?;
        assert_eq!(body(&dev, "shop").await?, "new new");
        dev.mark_passed();
        Ok(())
    }
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn node_and_go_are_fetched_if_no_node_has_their_version() -> Result<()> {
        const NODE: &str = "require('http').createServer((_, r) => r.end(process.version)).listen(process.env.PORT)";
        const GO: &str = r#"package main
        import ("net/http"; "os"; "runtime")
        func main() {
            serve := func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte(runtime.Version())) }
            http.ListenAndServe(":"+os.Getenv("PORT"), http.HandlerFunc(serve))
        }"#;
        let dev = DevProcess::start().await?;
        let package = r#"{"engines": {"node": "23.x"}, "scripts": {"start": "node server.js"}}"#;
        let projects = [
            ("v23.", [("package.json", package), ("server.js", NODE)]),
            ("go1.23.", [(".go-version", "1.23"), ("main.go", GO)]),
        ];
        for (version, files) in projects {
            let source = tempfile::tempdir()?;
            for (name, text) in files {
                fs::write(source.path().join(name), text)?;
            }

            dev.pm(&["deploy", &source.path().display().to_string(), "--name", "shop"]).await?.success()?;
            dev.pm(&["restart", "shop"]).await?.success()?;

            let page = body(&dev, "shop").await?;
            assert!(page.starts_with(version), "{page}");
        }
        dev.mark_passed();
        Ok(())
    }
}
