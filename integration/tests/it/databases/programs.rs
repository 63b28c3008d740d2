//! Services that an administrator's program provides, and services of another application.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Result, ensure};
use integration::{DevProcess, TestApp};
use serde_json::Value;

use super::{application, read};
use crate::support::deploy;

/// Keeps each index as a file, with one line for each request to create the index.
const PROGRAM: &str = r#"#!/bin/bash
set -eu
here=$(dirname "$0")
question=$(cat)
name=$(grep -o '"application":"[^"]*"' <<< "$question" | cut -d '"' -f 4)
case $1 in
    create) echo "$question" >> "$here/$name.index" ;;
    bind) echo "{\"url\": \"http://search.example.com/$name\", \"lines\": $(wc -l < "$here/$name.index")}" ;;
    remove) rm -f "$here/$name.index" ;;
esac
"#;

#[tokio::test]
async fn service_provided_by_a_program_can_be_shared_between_applications() -> Result<()> {
    let dev = DevProcess::start_isolated().await?;
    let add = ["offer", "add", "search", "--program"];
    let refusal = dev.pm(&add).await?.failure()?.stderr;
    assert!(refusal.contains("every machine with a pacemaker"), "{refusal}");

    let programs = dev.data().join("services");
    fs::create_dir_all(&programs)?;
    fs::write(programs.join("search"), PROGRAM)?;
    fs::set_permissions(programs.join("search"), fs::Permissions::from_mode(0o755))?;
    dev.pm(&add).await?.success()?;

    let shop = application("shop", "search", "true")?;
    deploy(&dev, &shop).await?;
    let services: Value = serde_json::from_str(&read(&dev, "shop", "/services").await?)?;
    assert_eq!(services["db"]["url"], "http://search.example.com/shop");
    let index = programs.join("shop.index");
    ensure!(fs::read_to_string(&index)?.contains("\"service\":\"db\""));

    deploy(&dev, &TestApp::site("blog", "ready")?).await?;
    let attach = ["service", "attach", "blog", "index", "--of", "shop", "--named", "db"];
    dev.pm(&attach).await?.success()?;
    let run = ["run", "blog", "--", "printenv", "PM_SERVICES"];
    let services: Value = dev.pm(&run).await?.success()?.json()?;
    assert_eq!(services["index"]["url"], "http://search.example.com/shop");
    let refused = dev.pm(&["delete", "shop", "--yes"]).await?.failure()?.stderr;
    assert!(refused.contains("the other application is `blog` in workspace `default`"), "{refused}");

    dev.pm(&["delete", "blog", "--yes"]).await?.success()?;
    ensure!(index.exists(), "it is not blog's to remove");
    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    ensure!(!index.exists(), "it is removed with its application");
    dev.mark_passed();
    Ok(())
}
