//! Automatic backups, their test restores, and copies next to the live data.

use std::fs;

use anyhow::{Context as _, Result};
use common::api::imports::ABANDON;
use integration::{DevProcess, eventually};
use serde_json::Value;
use testing::{need, require};

use super::{MYSQL, POSTGRES, application, piped, servers};
use crate::support::deploy;

/// The commands that write and read a kind of service in `pm service shell`.
struct ServiceKind {
    plugin: &'static str,
    /// Stores the word `first`.
    create: &'static str,
    /// Replaces the word with `WORD`.
    write: &'static str,
    read: &'static str,
    /// The contents that a test restore reports.
    contents: &'static str,
}

const POSTGRESQL: ServiceKind = ServiceKind {
    plugin: POSTGRES,
    create: "CREATE TABLE notes (word text); INSERT INTO notes VALUES ('first'); \
             CREATE VIEW words AS SELECT concat('<', word, '>') AS word FROM notes;",
    write: "UPDATE notes SET word = 'WORD';",
    read: "SELECT word FROM words;",
    contents: "1 table, 1 row",
};
const MARIADB: ServiceKind = ServiceKind { plugin: MYSQL, ..POSTGRESQL };
const DIRECTORY: ServiceKind = ServiceKind {
    plugin: "paasmaker.service.filesystem",
    create: "mkdir notes; echo '<first>' > notes/word",
    write: "echo '<WORD>' > notes/word",
    read: "cat notes/word",
    contents: "1 file",
};

/// Runs `pm`, which must succeed, and returns all its output.
async fn pm(dev: &DevProcess, words: &str) -> Result<String> {
    let output = dev.pm(&words.split(' ').collect::<Vec<_>>()).await?.success()?;
    Ok(output.stdout + &output.stderr)
}

/// Types something into `pm service shell TARGET`.
async fn shell(dev: &DevProcess, target: &str, input: &str) -> Result<String> {
    fs::write(dev.directory().join("typed"), format!("{input}\n"))?;
    let words: Vec<&str> = ["service", "shell"].into_iter().chain(target.split(' ')).collect();
    piped(dev, &words, Some("typed"), "answer").await?;
    Ok(fs::read_to_string(dev.directory().join("answer"))?)
}

impl ServiceKind {
    async fn read_value(&self, dev: &DevProcess, target: &str) -> Result<String> {
        let answer = shell(dev, target, self.read).await?;
        let value = answer.split(['<', '>']).nth(1);
        Ok(value.with_context(|| format!("no word in: {answer}"))?.to_owned())
    }

    async fn set(&self, dev: &DevProcess, target: &str, value: &str) -> Result<()> {
        shell(dev, target, &self.write.replace("WORD", value)).await.map(|_| ())
    }
}

/// Waits until a backup of an application has been tested, and returns the result.
pub(crate) async fn wait_tested(dev: &DevProcess, application: &str, backup: u64) -> Result<Value> {
    eventually("the backup is tested", || async {
        let output = pm(dev, &format!("service show {application} db --format json")).await.ok()?;
        let test = serde_json::from_str::<Value>(&output).ok()?["tests"][0].clone();
        (test["backup"] == backup).then_some(test)
    })
    .await
}

/// Tries to abandon a copy as if it were an import, which must be refused.
async fn try_to_abandon_copy(dev: &DevProcess) -> Result<()> {
    let shop = dev.application("shop").await?;
    let service = &shop.services[0];
    let copy = service.backups.iter().find_map(|backup| backup.copy.as_ref());
    let import = (shop.id, service.name.clone(), copy.context("it has a copy")?.order);
    let abandoned = dev.client()?.change(&ABANDON, import, &(), None).await;
    assert!(abandoned.is_err());
    Ok(())
}

/// Imports the table of backup 1, and then that of the copy `check`.
async fn one_table_comes_back(dev: &DevProcess, kind: &ServiceKind) -> Result<()> {
    for (source, word) in [("--backup=1", "first"), ("check", "repaired")] {
        piped(dev, &["service", "export", "shop", source, "--table", "notes"], None, "notes.sql").await?;
        piped(dev, &["service", "import", "shop", "--no-backup"], Some("notes.sql"), "said").await?;
        assert_eq!(kind.read_value(dev, "shop db").await?, word);
    }

    let unknown = piped(dev, &["service", "export", "shop", "--backup=1", "--table", "a&b"], None, "none.sql").await;
    assert!(format!("{unknown:?}").contains("there is no table `a&b`"), "{unknown:?}");
    kind.set(dev, "shop db", "live").await
}

async fn data_survives_mistakes(dev: &DevProcess, kind: &ServiceKind) -> Result<()> {
    let shop = application("shop", kind.plugin, "true")?;
    deploy(dev, &shop).await?;
    shell(dev, "shop db", kind.create).await?;
    pm(dev, "service backup shop").await?;
    assert_eq!(wait_tested(dev, "shop", 1).await?["contents"], kind.contents);
    let output = pm(dev, "service show shop").await?;
    assert!(output.contains("every 24h, the last 7 are kept"), "{output}");
    assert!(output.contains("test restore succeeded"), "{output}");

    // A copy can be inspected and repaired before it becomes live.
    kind.set(dev, "shop db", "live").await?;
    pm(dev, "service restore shop --into check").await?;
    try_to_abandon_copy(dev).await?;
    assert_eq!(kind.read_value(dev, "shop check").await?, "first");
    kind.set(dev, "shop check", "repaired").await?;
    assert_eq!(kind.read_value(dev, "shop db").await?, "live");
    if kind.plugin != DIRECTORY.plugin {
        one_table_comes_back(dev, kind).await?;
    }
    pm(dev, "service restore shop --swap --yes").await?;
    assert_eq!(kind.read_value(dev, "shop db").await?, "repaired");

    // A clone goes to another workspace, and a downloaded backup comes back from its file.
    pm(dev, "workspace create test").await?;
    pm(dev, &format!("deploy {} --workspace test", shop.argument()?)).await?;
    pm(dev, "service clone shop test/shop --yes").await?;
    assert_eq!(kind.read_value(dev, "shop db --workspace test").await?, "repaired");
    piped(dev, &["service", "backup", "shop", "--download", "1"], None, "1.gz").await?;
    let file = dev.directory().join("1.gz");
    let restore = format!("service restore shop --workspace test --yes --file {}", file.display());
    pm(dev, &restore).await?;
    assert_eq!(kind.read_value(dev, "shop db --workspace test").await?, "first");

    // A deletion is undone by deploying and restoring.
    let deleted = pm(dev, "delete shop --yes").await?;
    assert!(deleted.contains("`pm app undelete shop` brings it back"), "{deleted}");
    let refused = dev.pm(&["deploy", shop.argument()?]).await?.failure()?.stderr;
    assert!(refused.contains("a deleted application had this name"), "{refused}");
    dev.pm(&["deploy", shop.argument()?, "--yes"]).await?.success()?;
    pm(dev, "service restore shop db --yes").await?;
    assert_eq!(kind.read_value(dev, "shop db").await?, "repaired");
    Ok(())
}

#[tokio::test]
async fn backups_protect_a_directory_from_user_mistakes() -> Result<()> {
    let dev = DevProcess::start_isolated().await?;
    data_survives_mistakes(&dev, &DIRECTORY).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn backups_protect_mariadb_from_user_mistakes() -> Result<()> {
    let server = servers::mariadb().await?;
    let dev = DevProcess::start_isolated().await?;
    server.offer(&dev, MYSQL, "admin").await?;
    data_survives_mistakes(&dev, &MARIADB).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn backups_protect_postgres_from_user_mistakes() -> Result<()> {
    let server = servers::postgres().await?;
    let dev = DevProcess::start_isolated().await?;
    server.offer(&dev, POSTGRES, "admin").await?;
    data_survives_mistakes(&dev, &POSTGRESQL).await?;

    fs::write(dev.directory().join("drop.sql"), "DROP TABLE notes CASCADE;\n")?;
    piped(&dev, &["service", "import", "shop"], Some("drop.sql"), "said").await?;
    let output: Value = serde_json::from_str(&pm(&dev, "service show shop --format json").await?)?;
    assert_eq!(output["backups"][0]["occasion"], "import");
    pm(&dev, &format!("service restore shop --yes --backup {}", output["backups"][0]["number"])).await?;
    assert_eq!(POSTGRESQL.read_value(&dev, "shop db").await?, "repaired");

    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn backup_that_cannot_be_restored_is_reported() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start_isolated().await?;
    deploy(&dev, &application("shop", POSTGRES, "true")?).await?;
    // The rows were unique when they were written, but their index could not be built again.
    let broken = "CREATE FUNCTION code(a int) RETURNS int IMMUTABLE AS 'SELECT a' LANGUAGE sql; \
        CREATE TABLE notes (a int); CREATE UNIQUE INDEX one_code ON notes (code(a)); \
        INSERT INTO notes VALUES (1), (2); \
        CREATE OR REPLACE FUNCTION code(a int) RETURNS int IMMUTABLE AS 'SELECT 0' LANGUAGE sql;";
    shell(&dev, "shop db", broken).await?;

    pm(&dev, "service backup shop").await?;

    let failure = wait_tested(&dev, "shop", 1).await?["failure"].to_string();
    assert!(failure.contains("one_code") && failure.contains("several rows have the same key"), "{failure}");
    let status = pm(&dev, "status shop").await?;
    assert!(status.contains("could not be restored in a test"), "{status}");
    dev.mark_passed();
    Ok(())
}
