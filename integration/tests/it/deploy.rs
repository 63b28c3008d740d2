//! Deployments, from a directory to an application that responds.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use common::api::ApplicationView;
use common::rules::TICKET_PATH;
use integration::{Connection, DevOptions, DevProcess, PmOutput, TestApp, eventually};
use serde_json::Value;

use crate::support::{body, deploy};

/// A package is lost if, for example, the disk of the last pacemaker that had it is replaced.
#[tokio::test]
async fn package_lost_by_the_cluster_is_uploaded_again() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = TestApp::site("hello", "one")?;
    deploy(&dev, &application).await?;
    let stored = package_files(&dev)?;
    assert!(!stored.is_empty());
    for package in &stored {
        fs::remove_file(package)?;
    }

    deploy(&dev, &application).await?;

    assert_eq!(package_files(&dev)?, stored);
    Ok(())
}

/// The files of the packages that the pacemaker has.
fn package_files(dev: &DevProcess) -> Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    for directory in fs::read_dir(dev.data().join("pacemaker/packages"))? {
        for file in fs::read_dir(directory?.path())? {
            files.insert(file?.path());
        }
    }
    Ok(files)
}

#[tokio::test]
async fn dev_deploys_a_directory_at_its_start() -> Result<()> {
    let sample = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../manifests/hello");
    let options = DevOptions { deploy: Some(sample), ..DevOptions::default() };
    let dev = DevProcess::start_with(options).await?;

    let output = eventually("pm dev says where it answers", || async {
        let output = fs::read_to_string(dev.directory().join("pm.err")).ok()?;
        output.contains("http://web.hello.default.localhost:").then_some(output)
    })
    .await?;

    assert!(output.contains("Release 1 of `hello` answers (status 200)"), "{output}");
    assert!(body(&dev, "hello").await?.contains("Hello."));
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dev_keeps_running_when_its_first_deployment_fails() -> Result<()> {
    let application = TestApp::command("stillborn", "false %(port)d")?;
    let options = DevOptions { deploy: Some(application.path().to_owned()), ..DevOptions::default() };
    let dev = DevProcess::start_with(options).await?;

    eventually("pm dev says that it goes on", || async {
        let output = fs::read_to_string(dev.directory().join("pm.err")).ok()?;
        output.contains("The cluster is still running").then_some(())
    })
    .await?;

    deploy(&dev, &TestApp::site("stillborn", "mended")?).await?;
    assert_eq!(body(&dev, "stillborn").await?, "mended");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn unpromoted_release_waits_alongside_the_current_one() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = TestApp::site("hello", "one")?;
    deploy(&dev, &application).await?;
    application.file("site/index.html", "two")?;

    dev.pm(&["deploy", application.argument()?, "--no-promote"]).await?.success()?;

    assert_eq!(body(&dev, "hello").await?, "one");
    let hostname = "2.web.hello.default.localhost";
    eventually("the release asks for the login", || async {
        (dev.get(hostname, "/").await.ok()?.status == 401).then_some(())
    })
    .await?;

    let link = dev.pm(&["open", "hello", "--release", "2"]).await?.success()?.stdout;
    let (origin, ticket) = link.trim().split_once(TICKET_PATH).context("the link has a ticket")?;
    let host = origin.trim_start_matches("http://");
    let entry = dev.get(host, &format!("{TICKET_PATH}{ticket}")).await?;
    let cookie = entry.header("set-cookie").and_then(|cookie| cookie.split(';').next()).context("a session")?;
    let request = format!("GET / HTTP/1.1\r\nhost: {host}\r\ncookie: {cookie}\r\n\r\n");
    let versioned = Connection::open(dev.router()?).await?.send(&request).await?;
    assert_eq!((versioned.status, versioned.text().as_str()), (200, "two"));
    dev.pm(&["version", "promote", "hello", "2"]).await?.success()?;
    assert_eq!(body(&dev, "hello").await?, "two");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn detached_deployment_continues_in_the_cluster() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = TestApp::site("hello", "one")?;

    let output = dev.pm(&["deploy", application.argument()?, "--detach", "--format", "json"]).await?.success()?;
    let job = output.json::<Value>()?["job"].to_string();
    dev.pm(&["job", "follow", &job]).await?.success()?;

    assert_eq!(body(&dev, "hello").await?, "one");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn every_listing_supports_json_output() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy(&dev, &TestApp::site("hello", "one")?).await?;

    for arguments in [
        &["status"][..],
        &["status", "hello"],
        &["version", "list", "hello"],
        &["job", "list"],
        &["job", "show", "1"],
        &["route", "list"],
        &["runtime", "list"],
        &["why", "hello"],
        &["why", "job:1"],
        &["why", "instance:1"],
        &["workspace", "list"],
        &["node", "list"],
        &["node", "show", "1"],
    ] {
        let human = dev.pm(arguments).await?.success()?;
        assert!(!human.stdout.trim().is_empty(), "{arguments:?}");
        let json = dev.pm(&[arguments, &["--format", "json"]].concat()).await?.success()?;
        json.json::<Value>().with_context(|| format!("{arguments:?}"))?;
        assert_eq!(json.stderr, "", "{arguments:?}");
    }

    let view: ApplicationView = dev.pm(&["status", "hello", "--format", "json"]).await?.json()?;
    assert_eq!(view.current.map(|version| version.0), Some(1));
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn same_application_name_can_be_used_in_different_workspaces() -> Result<()> {
    let dev = DevProcess::start().await?;
    dev.pm(&["workspace", "create", "test", "--name", "Test bench"]).await?.success()?;
    deploy(&dev, &TestApp::site("hello", "default")?).await?;
    let other = TestApp::site("hello", "test")?;

    dev.pm(&["deploy", other.argument()?, "--workspace", "test"]).await?.success()?;

    assert_eq!(body(&dev, "hello").await?, "default");
    let answer = dev.get("web.hello.test.localhost", "/").await?;
    assert_eq!(answer.text(), "test");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn a_hostname_belongs_to_one_application() -> Result<()> {
    let dev = DevProcess::start().await?;
    let names = serde_json::json!(["shop.example.com", "*.shop.example.com"]);
    let mut first = TestApp::site("first", "first")?;
    first.set("/instances/0/hostnames", names.clone())?;
    let mut second = TestApp::site("second", "second")?;
    second.set("/instances/0/hostnames", names)?;
    deploy(&dev, &first).await?;

    let output = dev.pm(&["deploy", second.argument()?]).await?.failure()?;

    assert!(output.stderr.contains("shop.example.com"), "{}", output.stderr);
    for host in ["shop.example.com", "a.b.shop.example.com"] {
        assert_eq!(dev.get(host, "/").await?.text(), "first");
    }
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn usage_errors_are_printed_as_json_when_requested() -> Result<()> {
    let home = tempfile::tempdir()?;
    let output = PmOutput::of(home.path(), &["scale", "--format", "json"]).await?;
    assert_eq!(output.code, Some(2), "{output:?}");
    let error: Value = serde_json::from_str(&output.stderr)?;
    assert_eq!(error["error"]["code"], "usage");
    let reason = error["error"]["why"].as_str().unwrap_or_default();
    assert!(reason.contains("<APPLICATION>"), "{reason}");
    Ok(())
}
