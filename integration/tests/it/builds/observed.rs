//! `cached --observed` repeats a command only if something that it has read has changed.

use std::fs;

use anyhow::Result;
use integration::DevProcess;
use testing::{need, require};

use crate::needs::{assert_has, write};
use crate::support::{body, pm_line};

const MANIFEST: &str = r"
manifest: {format: 1}
application:
  name: shop
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - (cd frontend; cached --observed -- bash build.sh)
            - cached --observed -- cat server.py > frontend/dist/redirected.html
            - mkdir -p .npm/_cacache .local/share/pnpm/store .cache/puppeteer
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: frontend/dist}}
";

/// Reads a directory, a file through a link, an optional file and a variable, and replaces committed files.
const BUILD: &str = r#"mkdir new
ln -s ../templates linked
echo -n $(cat src/* linked/page) $(! [ -e extra ] || echo extra) $LABEL > new/index.html
rm -r dist linked
mv new dist
echo -n renamed > partial
mv partial dist/target.html
ln -s target.html partial
mv partial dist/link.html
"#;

const REUSED: &str = "the build of frontend is reused";

async fn deploy(dev: &DevProcess, files: &[(&str, &str)]) -> Result<String> {
    let project = write(dev, "shop", files)?;
    Ok(dev.pm(&["deploy", &project, "--yes"]).await?.success()?.stderr)
}

async fn start(build: &str) -> Result<DevProcess> {
    require(&[need::ROOT]);
    let dev = DevProcess::start().await?;
    let files = [
        ("manifest.yml", MANIFEST),
        ("frontend/build.sh", build),
        ("frontend/src/a", "a "),
        ("frontend/dist/old.html", "committed"),
        ("templates/page", "page"),
    ];
    write(&dev, "shop", &[("server.py", "1")])?;
    deploy(&dev, &files).await?;
    Ok(dev)
}

#[tokio::test]
async fn build_that_depends_on_more_than_files_and_variables_is_not_reused() -> Result<()> {
    let dev = start(BUILD).await?;
    let builds = [
        ("(: < /dev/tcp/127.0.0.1/0) 2> /dev/null", "it used the network"),
        ("tail -f /dev/null &", "it left a process running"),
        (r#"echo "$PM_METADATA" > dist/release"#, "frontend/build.sh names PM_COMMIT, PM_METADATA or PM_RUN"),
    ];

    for (command, reason) in builds {
        let first = deploy(&dev, &[("frontend/build.sh", &format!("{BUILD}{command}\ntrue"))]).await?;
        let second = deploy(&dev, &[("server.py", command)]).await?;

        assert_has(&first, &[&format!("the build of frontend will not be reused, because {reason}")]);
        assert!(!second.contains(REUSED), "{second}");
    }
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn failed_build_fails_again_and_a_damaged_or_old_result_is_built_again() -> Result<()> {
    let dev = start(BUILD).await?;
    let entry = || {
        let caches = fs::read_dir(dev.data().join("heart/cache"))?.flatten();
        let mut entries = caches.filter_map(|cache| fs::read_dir(cache.path().join("observed")).ok()).flatten();
        anyhow::Ok(anyhow::Context::context(entries.next(), "the cache has an entry")??.path())
    };

    let text = fs::read_to_string(entry()?)?;
    fs::write(entry()?, text.replace("\na page", "\nb page"))?;
    assert_has(&deploy(&dev, &[("server.py", "2")]).await?, &["because its result in the cache is damaged"]);
    let text = fs::read_to_string(entry()?)?;
    fs::write(entry()?, text.replace(r#""secs_since_epoch":1"#, r#""secs_since_epoch":"#))?;
    assert_has(&deploy(&dev, &[("server.py", "3")]).await?, &["because its result is older than a day"]);
    assert_eq!(body(&dev, "shop").await?, "a page");

    for attempt in ["4", "5"] {
        let project = write(&dev, "shop", &[("frontend/build.sh", "exit 3"), ("server.py", attempt)])?;
        let output = dev.pm(&["deploy", &project]).await?.failure()?.stderr;
        assert_has(&output, &["this command failed: bash build.sh"]);
    }
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    /// H7
    #[tokio::test]
    async fn build_runs_again_only_after_a_change_of_what_it_read() -> Result<()> {
        let dev = start(BUILD).await?;
        let edits = [
            ("server.py", "2", REUSED, "a page"),
            ("templates/page", "PAGE", "because templates/page has changed", "a PAGE"),
            ("frontend/src/b", "b ", "because frontend/src has changed", "a b PAGE"),
            ("frontend/extra", "", "because frontend/extra has changed", "a b PAGE extra"),
            ("templates/unused", "", REUSED, "a b PAGE extra"),
        ];

        for (file, text, message, page) in edits {
            assert_has(&deploy(&dev, &[(file, text)]).await?, &[message]);
            assert_eq!(body(&dev, "shop").await?, page, "after a change of {file}");
        }
        assert_eq!(dev.get(&DevProcess::host("shop"), "/link.html").await?.text(), "renamed");
        assert_eq!(dev.get(&DevProcess::host("shop"), "/old.html").await?.status, 404);
        assert_eq!(dev.get(&DevProcess::host("shop"), "/redirected.html").await?.text(), "2");
        let instance = dev.instances("shop").await?.remove(0).id.to_string();
        let find = ["exec", &instance, "--", "find", "-name", "puppeteer", "-o", "-name", "store", "-o", "-name", "_*"];
        assert_eq!(dev.pm(&find).await?.success()?.stdout, "./.cache/puppeteer\n");

        pm_line(&dev, "env set shop LABEL=sale").await?;
        assert_has(&deploy(&dev, &[("server.py", "3")]).await?, &["because a variable has changed"]);
        assert_eq!(body(&dev, "shop").await?, "a b PAGE extra sale");
        let clean = dev.pm(&["deploy", "--rebuild", "--clean", "shop"]).await?.success()?.stderr;
        assert!(!clean.contains(REUSED), "{clean}");
        dev.mark_passed();
        Ok(())
    }
}
