//! Extensions of PostgreSQL that only an administrator can create.

use std::fs;

use anyhow::Result;
use integration::{DevProcess, TestApp};
use testing::need;

use super::addresses::database_url;
use super::writer::query;
use super::{POSTGRES, application, piped};
use crate::support::deploy;

/// Uses `earthdistance`, which ships with PostgreSQL but is not trusted.
const DUMP: &str = "CREATE EXTENSION IF NOT EXISTS cube WITH SCHEMA public;\n\
    CREATE EXTENSION IF NOT EXISTS earthdistance WITH SCHEMA public;\n\
    CREATE TABLE public.shops (place public.earth);\n\
    INSERT INTO public.shops VALUES (public.ll_to_earth(48, 16));\n";

fn shop(extensions: &str) -> Result<TestApp> {
    let plugin = format!("{POSTGRES}, extensions: [{extensions}]");
    application("shop", &plugin, "true")
}

#[tokio::test]
async fn extensions_of_the_manifest_are_created_imported_and_restored() -> Result<()> {
    testing::require(&[need::POSTGRES]);
    let dev = DevProcess::start_isolated().await?;
    deploy(&dev, &shop("pg_trgm")?).await?;

    fs::write(dev.directory().join("dump.sql"), DUMP)?;
    let import = ["service", "import", "shop"];
    let refused = piped(&dev, &import, Some("dump.sql"), "said").await;
    let refused = format!("{refused:?}");
    assert!(refused.contains("`extensions: [earthdistance]`"), "{refused}");

    deploy(&dev, &shop("pg_trgm, earthdistance")?).await?;
    piped(&dev, &import, Some("dump.sql"), "said").await?;
    dev.pm(&["service", "backup", "shop"]).await?.success()?;
    dev.pm(&["service", "restore", "shop", "--yes"]).await?.success()?;

    let select = "SELECT round(latitude(place)), similarity('a', 'a') FROM shops";
    let row = query(&database_url(&dev).await?, select).await;
    assert_eq!(row.as_deref(), Some("48|1"));

    let dangerous = shop("file_fdw")?;
    let validated = dev.pm(&["validate", dangerous.argument()?]).await?;
    assert_ne!(validated.code, Some(0));
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn deployment_does_not_wait_for_an_extension_that_the_cluster_cannot_get() -> Result<()> {
    let programs = need::POSTGRES.path();
    let dev = DevProcess::start_isolated().await?;
    deploy(&dev, &shop("pg_trgm")?).await?;

    if !programs.join("../lib/vector.so").exists() {
        let vector = shop("vector")?;
        let failed = dev.pm(&["deploy", vector.argument()?]).await?.failure()?;
        assert!(failed.stderr.contains("-pgvector`"), "{}", failed.stderr);
    }

    deploy(&dev, &shop("pg_trgm, cube")?).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn extension_is_added_to_a_database_that_is_not_in_the_manifest() -> Result<()> {
    testing::require(&[need::POSTGRES]);
    let dev = DevProcess::start_isolated().await?;
    let create = async |option: &str| dev.pm(&["service", "create", "shop", "db", option]).await;
    create("--plugin=postgres").await?.success()?;
    deploy(&dev, &TestApp::site("shop", "ready")?).await?;

    create("--extension=earthdistance").await?.success()?;
    let refusal = create("--extension=file_fdw").await?.failure()?.stderr;

    let dump = dev.pm(&["service", "export", "shop"]).await?.success()?;
    assert!(dump.stdout.contains("earthdistance"), "{}", dump.stdout);
    assert!(refusal.contains("is not one of"), "{refusal}");
    let definition = dev.pm(&["app", "export", "shop"]).await?.success()?.stdout;
    assert!(definition.contains("earthdistance"), "{definition}");
    dev.mark_passed();
    Ok(())
}
