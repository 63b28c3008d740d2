//! Restores whose leader dies at any step, and imports that are cut off, while an application writes. The service has
//! either its previous data or the data of the backup, and neither is lost.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use common::api::services::{EndedOrder, Origin, RESTORE, RestoreRequest};
use common::id::ServiceName;
use integration::{DevProcess, eventually, pm_program};
use serde_json::Value;
use testing::rounds;
use tokio::process::Command;

use super::addresses::{local_url, variable};
use super::backups::wait_tested;
use super::gate::Gate;
use super::servers::{self, PASSWORD, Server};
use super::writer::Writer;
use super::{MYSQL, POSTGRES, application, piped};
use crate::support::deploy;

/// The number of messages to the server from one death of a leader to the next. The soak tier tries every number.
const STEP: usize = 50;

/// The service's data when a backup is made, and afterwards.
const BEFORE: &str = "CREATE TABLE writes (number bigint PRIMARY KEY); \
    CREATE TABLE content (a int PRIMARY KEY); INSERT INTO content VALUES (1);\n";
const AFTER: &str = "DELETE FROM content; INSERT INTO content VALUES (2), (3);\n";
/// Another table, which an import may load again.
const EXTRA_TABLE: &str =
    "DROP TABLE IF EXISTS more;\nCREATE TABLE more (a int PRIMARY KEY);\nINSERT INTO more VALUES (1);\n";
/// Stored code that works only if all of it is in the same database as its tables.
const CODE: &str = "\
CREATE TABLE parts (a int, FOREIGN KEY (a) REFERENCES content (a) ON DELETE CASCADE);\n\
CREATE FUNCTION twice(a int) RETURNS int DETERMINISTIC RETURN 2 * a;\n\
CREATE TRIGGER parted AFTER INSERT ON content FOR EACH ROW INSERT INTO parts VALUES (NEW.a);\n\
CREATE VIEW doubled AS SELECT twice(a) AS a FROM parts;\n";
const SUM_QUERY: &str = "SELECT sum(a) FROM content";
const CODE_QUERY: &str = "INSERT INTO content VALUES (10); SELECT sum(a) FROM doubled; \
    DELETE FROM content WHERE a = 10; SELECT count(*) FROM parts";

/// A kind of server.
struct DatabaseKind {
    plugin: &'static str,
    /// The database's client program, with the options that name a database and a statement.
    client: &'static [&'static str],
    /// How its dumps begin and end.
    dump: [&'static str; 2],
    code: &'static str,
}

const POSTGRESQL: DatabaseKind = DatabaseKind {
    plugin: POSTGRES,
    client: &["psql", "-qAt", "-h127.0.0.1", "-Uadmin", "-p"],
    dump: ["", ""],
    code: "",
};
const MARIADB: DatabaseKind = DatabaseKind {
    plugin: MYSQL,
    client: &["mariadb", "-N", "-h127.0.0.1", "-uadmin", "-P"],
    dump: ["-- MariaDB dump 10.19\n\n", "-- Dump completed\n"],
    code: CODE,
};

impl DatabaseKind {
    /// Runs a statement as the server's administrator, and returns the lines of output.
    async fn query(&self, port: u16, database: &str, statement: &str) -> Result<Vec<String>> {
        let (program, options) = self.client.split_first().context("it has a name")?;
        let mut client = Command::new(program);
        client.args(options).arg(port.to_string());
        match *program {
            "psql" => client.args(["-d", database, "-c", statement]),
            _ => client.args([database, "-e", statement]),
        };

        let secrets = [("PGPASSWORD", PASSWORD), ("MYSQL_PWD", PASSWORD)];
        let output = client.envs(secrets).output().await?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{statement}: {errors}");
        let output = String::from_utf8(output.stdout)?;
        Ok(output.lines().map(str::to_owned).collect())
    }

    /// The databases of `shop`, the live one first.
    async fn databases(&self, port: u16) -> Result<Vec<String>> {
        let (database, list) = match self.plugin {
            POSTGRES => ("postgres", "SELECT datname FROM pg_database"),
            _ => ("mysql", "SHOW DATABASES"),
        };
        let mut names = self.query(port, database, list).await?;
        names.retain(|name| name.starts_with("shop_db_"));
        names.sort_unstable();
        Ok(names)
    }

    /// Stops a writer, and checks that each write is in either the live data or the replaced data, but not in both.
    async fn has_all(&self, port: u16, writer: Writer) -> Result<()> {
        writer.wait_for_writes(1).await?;
        let (written, count_query) = writer.stop();

        let mut found = 0;
        for database in self.databases(port).await? {
            // A database that an import replaced has only the imported tables, so the query may fail there.
            if let Ok(answer) = self.query(port, &database, &count_query).await {
                found += answer.first().context("it counts")?.parse::<usize>()?;
            }
        }
        ensure!(found == written, "{found} of {written} writes are there");
        Ok(())
    }
}

async fn show_service(dev: &DevProcess) -> Result<Value> {
    let show = ["service", "show", "shop", "db", "--format", "json"];
    dev.pm(&show).await?.success()?.json()
}

fn request(backup: u64) -> RestoreRequest {
    RestoreRequest { backup: Some(backup), ..RestoreRequest::default() }
}

/// Restores a backup, which may take several leaders. Returns true if a leader was killed.
async fn restore(dev: &mut DevProcess, gate: &Gate, request: RestoreRequest, messages: usize) -> Result<bool> {
    let shop = dev.application("shop").await?.id;
    let names = (shop, ServiceName::parse("db")?);

    gate.close_after(messages);
    let order = dev.client()?.change(&RESTORE, names, &request, None).await?.order;

    let ended = async |dev: &DevProcess| {
        let ended = show_service(dev).await.ok()?["ended"].take();
        let ended: EndedOrder = serde_json::from_value(ended).ok()?;
        (ended.order >= order).then_some(ended)
    };
    let is_done = eventually("the backup is restored, or its leader stopped", || async {
        let is_done = ended(dev).await.is_some();
        (is_done || gate.is_closed()).then_some(is_done)
    })
    .await?;
    if !is_done {
        dev.kill().await?;
        dev.spawn()?;
        gate.open();
        dev.ready().await?;
    }

    let ended = eventually("the backup is restored", || ended(dev)).await?;
    ensure!(ended.failure.is_none(), "{ended:?}");
    gate.open();
    Ok(!is_done)
}

/// Imports a table, and kills `pm` and its connection to the server after each number of messages.
async fn import_in_chunks(dev: &DevProcess, gate: &Gate, step: usize) -> Result<()> {
    for messages in (step.div_ceil(2)..).step_by(step) {
        gate.close_after(messages);
        let mut import = Command::new(pm_program()?)
            .args(["service", "import", "shop", "db", "--no-backup"])
            .env("XDG_CONFIG_HOME", dev.directory().join("config"))
            .stdin(fs::File::open(dev.directory().join("more"))?)
            .kill_on_drop(true)
            .spawn()?;

        tokio::select! {
            ended = import.wait() => { ended?; }
            closed = eventually("the way to the server is closed", || async {
                gate.is_closed().then_some(())
            }) => closed?,
        }

        import.kill().await?;
        let was_cut = gate.is_closed();
        gate.open();
        if !was_cut {
            break;
        }
    }

    eventually("the table is imported", || async {
        // The leader may still be busy with the last attempt.
        let import = ["service", "import", "shop", "db", "--no-backup"];
        piped(dev, &import, Some("more"), "said").await.ok()
    })
    .await
}

/// An application behind a gate, with a backup and later changes.
async fn shop_with_backup(kind: &DatabaseKind, server: &Server) -> Result<(DevProcess, Gate)> {
    let dev = DevProcess::start_isolated().await?;
    let gate = Gate::to(server.port).await?;
    let config = dev.directory().join("config");
    servers::offer(&config, kind.plugin, ("admin", gate.port)).await?;
    deploy(&dev, &application("shop", kind.plugin, "true")?).await?;

    fs::write(dev.directory().join("before"), [BEFORE, kind.code].concat())?;
    fs::write(dev.directory().join("after"), AFTER)?;
    let [header, footer] = kind.dump;
    fs::write(dev.directory().join("more"), [header, EXTRA_TABLE, footer].concat())?;

    let import = ["service", "import", "shop", "db", "--no-backup"];
    piped(&dev, &import, Some("before"), "said").await?;
    dev.pm(&["service", "backup", "shop", "db"]).await?.success()?;
    wait_tested(&dev, "shop", 1).await?;
    piped(&dev, &import, Some("after"), "said").await?;
    Ok((dev, gate))
}

/// Kills the leader during a copy, its swap, and a clone: with 50 rounds, after each message to the server.
async fn copies_survive(kind: &DatabaseKind, server: Server) -> Result<()> {
    let (mut process, gate) = shop_with_backup(kind, &server).await?;
    let dev = &mut process;
    let gate = &gate;
    let port = server.port;

    deploy(dev, &application("source", kind.plugin, "true")?).await?;
    let fill = ["service", "clone", "shop", "source", "--yes"];
    dev.pm(&fill).await?.success()?;
    dev.pm(&["service", "backup", "source"]).await?.success()?;

    let name = ServiceName::parse("check")?;
    let live = kind.databases(port).await?.remove(0);
    let copy = RestoreRequest { copy: Some(name), ..request(1) };
    let clone = RestoreRequest {
        belongs_to: Some(Origin {
            application: dev.application("source").await?.id,
            service: ServiceName::parse("db")?,
        }),
        ..RestoreRequest::default()
    };
    wait_tested(dev, "source", 2).await?;

    let mut kills = 0;
    for messages in (1..).step_by(STEP.div_ceil(rounds(1, 1, 50))) {
        let kills_before = kills;
        kills += usize::from(restore(dev, gate, copy.clone(), messages).await?);
        assert_eq!(kind.query(port, &live, SUM_QUERY).await?, ["5"], "copied after {messages} messages");

        let number = show_service(dev).await?["backups"][1]["number"].as_u64();
        let swap = request(number.context("the copy is listed")?);
        for (request, sum) in [(swap, "1"), (clone.clone(), "5")] {
            kills += usize::from(restore(dev, gate, request, messages).await?);
            assert_eq!(kind.query(port, &live, SUM_QUERY).await?, [sum], "after {messages} messages");
            if !kind.code.is_empty() {
                let rows = kind.query(port, &live, "SELECT count(*) FROM doubled").await?;
                assert_eq!(rows.len(), 1, "after {messages} messages");
            }
            delete_replaced(kind, dev, port).await?;
        }
        if kills == kills_before {
            break;
        }
    }

    println!("{kills} leaders died");
    process.mark_passed();
    Ok(())
}

async fn delete_replaced(kind: &DatabaseKind, dev: &DevProcess, port: u16) -> Result<()> {
    let replaced = show_service(dev).await?["backups"][1]["number"].to_string();
    let delete = ["service", "backup", "shop", "db", "--delete", &replaced, "--yes"];
    let count_before = kind.databases(port).await?.len();
    dev.pm(&delete).await?.success()?;
    eventually("the replaced database is deleted", || async {
        (kind.databases(port).await.ok()?.len() < count_before).then_some(())
    })
    .await
}

async fn check_survival(kind: &DatabaseKind, server: &Server) -> Result<()> {
    let (mut dev, gate) = shop_with_backup(kind, server).await?;
    let live = kind.databases(server.port).await?.remove(0);
    let step = STEP.div_ceil(rounds(1, 1, 50));
    let mut kills = 0;
    // Not through the gate, which counts the leader's messages.
    let url = local_url(&variable(&dev, "DATABASE_URL").await?, server.port)?;

    for messages in (step.div_ceil(2)..).step_by(step) {
        let writer = Writer::start(&url).await?;
        writer.wait_for_writes(1).await?;
        let has_died = restore(&mut dev, &gate, request(1), messages).await?;
        kind.has_all(server.port, writer).await?;

        let rows = kind.query(server.port, &live, SUM_QUERY).await?;
        assert_eq!(rows, ["1"], "after {messages} messages");
        if !kind.code.is_empty() {
            let rows = kind.query(server.port, &live, CODE_QUERY).await?;
            assert_eq!(rows, ["20", "0"], "after {messages} messages");
        }

        // Restore the replaced data, and delete the data that this second restore replaces.
        let replaced = show_service(&dev).await?["backups"][1]["number"].as_u64();
        let replaced = replaced.context("the replaced data is kept")?;
        let has_died_again = restore(&mut dev, &gate, request(replaced), messages).await?;
        let rows = kind.query(server.port, &live, SUM_QUERY).await?;
        assert_eq!(rows, ["5"], "after {messages} messages");

        let backup_number = show_service(&dev).await?["backups"][1]["number"].to_string();
        let delete = ["service", "backup", "shop", "db", "--delete", &backup_number, "--yes"];
        dev.pm(&delete).await?.success()?;
        eventually("only the live database is left", || async {
            let remaining = kind.databases(server.port).await.ok()?;
            (remaining == [live.clone()]).then_some(())
        })
        .await?;

        kills += usize::from(has_died) + usize::from(has_died_again);
        if !has_died && !has_died_again {
            break;
        }
    }

    let writer = Writer::start(&url).await?;
    import_in_chunks(&dev, &gate, step).await?;
    let rows = kind.query(server.port, &live, "SELECT a FROM more").await?;
    assert_eq!(rows, ["1"]);
    kind.has_all(server.port, writer).await?;

    println!("{kills} leaders died");
    ensure!(kills > 1, "no leader had to die");
    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    assert!(kind.databases(server.port).await?.is_empty());
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn postgres_has_old_or_new_data_whenever_the_leader_dies() -> Result<()> {
    check_survival(&POSTGRESQL, &servers::postgres().await?).await
}

#[tokio::test]
async fn mariadb_has_old_or_new_data_whenever_the_leader_dies() -> Result<()> {
    check_survival(&MARIADB, &servers::mariadb().await?).await
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn postgres_copies_and_clones_are_complete_whenever_the_leader_dies() -> Result<()> {
        copies_survive(&POSTGRESQL, servers::postgres().await?).await
    }

    #[tokio::test]
    async fn mariadb_copies_and_clones_are_complete_whenever_the_leader_dies() -> Result<()> {
        copies_survive(&MARIADB, servers::mariadb().await?).await
    }
}
