//! Kept paths: what an application writes next to its code persists, and is not lost without a warning.

mod kills;

use anyhow::Result;
use integration::{DevProcess, TestApp, eventually};
use serde_json::json;

use crate::support::http_client;

/// `/add` stores a note in three ways. Each response says how many notes are stored in each way.
const NOTES: &str = r#"
import http.server, os, sqlite3
class Notes(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        # The cluster's own visits create no database.
        db = sqlite3.connect("db.sqlite3" if self.path != "/" or os.path.exists("db.sqlite3") else ":memory:")
        db.execute("create table if not exists note (text)")
        if self.path == "/add":
            with db: db.execute("insert into note values ('x')")
            with open(f"uploads/{len(os.listdir('uploads'))}", "w") as file: file.write("x")
            with open("notes.new", "w") as file: file.write(open("notes.txt").read() + "x")
            os.rename("notes.new", "notes.txt")
        rows = db.execute("select count(*) from note").fetchone()[0]
        db.close()
        self.send_response(200); self.end_headers()
        self.wfile.write(f"{rows} {len(os.listdir('uploads')) - 1} {len(open('notes.txt').read())}".encode())
http.server.HTTPServer(("0.0.0.0", int(os.environ["PORT"])), Notes).serve_forever()
"#;

fn notes_app() -> Result<TestApp> {
    let application = TestApp::command("notes", "python3 notes.py")?;
    application.file("notes.py", NOTES)?;
    application.file("notes.txt", "")?;
    application.file("uploads/.gitkeep", "")?;
    Ok(application)
}

/// The same application, whose files are only kept when a user asks for that.
fn disposable_notes_app() -> Result<TestApp> {
    let mut application = notes_app()?;
    application.set("/application/env", json!({ "PAASMAKER_DISPOSABLE_PATHS": "db.sqlite3,notes.txt,uploads" }))?;
    Ok(application)
}

async fn counts(dev: &DevProcess, path: &str) -> Result<String> {
    let response = dev.get(&DevProcess::host("notes"), path).await?;
    Ok(String::from_utf8(response.body)?)
}

#[tokio::test]
async fn release_commands_migrate_the_database_of_the_running_version_or_fail() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut application = disposable_notes_app()?;
    dev.pm(&["deploy", application.argument()?]).await?.success()?;
    assert_eq!(counts(&dev, "/add").await?, "1 1 1");

    let migrate = "import sqlite3; sqlite3.connect('db.sqlite3').executescript(\
         'create table if not exists note (text); insert into note values (1)')";
    application.file("migrate.py", migrate)?;
    let release_commands = json!({"commands": ["python3 migrate.py"]});
    application.set("/application/release", release_commands)?;

    let refused = dev.pm(&["deploy", application.argument()?]).await?;
    application.set("/application/keep", json!(["db.sqlite3"]))?;
    let deployed = dev.pm(&["deploy", application.argument()?]).await?;

    let refused = refused.failure()?.stderr;
    assert!(refused.contains("pm keep notes db.sqlite3"), "{refused}");
    deployed.success()?;
    assert_eq!(counts(&dev, "/").await?, "2 0 0");

    // A path is dropped by mistake and kept again. Neither the stored file nor the newer one is lost.
    let plain = disposable_notes_app()?;
    let refused = dev.pm(&["deploy", plain.argument()?]).await?.failure()?.stderr;
    assert!(refused.contains("again with --yes"), "{refused}");
    let dropped = dev.pm(&["deploy", plain.argument()?, "--yes"]).await?.success()?;
    assert!(dropped.stderr.contains("no longer keeps `db.sqlite3`"), "{}", dropped.stderr);
    assert_eq!(counts(&dev, "/add").await?, "1 1 1");
    dev.pm(&["keep", "notes", "db.sqlite3"]).await?.success()?;
    assert_eq!(counts(&dev, "/").await?, "2 0 0");
    let list = ["run", "notes", "--", "sh", "-c", "ls /data/kept/.pm-not-carried-*"];
    assert_eq!(dev.pm(&list).await?.success()?.stdout, "db.sqlite3\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn program_without_a_protocol_version_need_not_choose_a_file() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = disposable_notes_app()?;
    dev.pm(&["deploy", application.argument()?]).await?.success()?;
    counts(&dev, "/add").await?;
    dev.pm(&["restart", "notes"]).await?.success()?;
    counts(&dev, "/count").await?;
    dev.pm(&["keep", "notes", "db.sqlite3"]).await?.failure()?;

    let secrets = std::fs::read(dev.data().join("secrets.json"))?;
    let secrets: serde_json::Value = serde_json::from_slice(&secrets)?;
    let id = dev.application("notes").await?.id;

    let response = http_client()
        .danger_accept_invalid_certs(true)
        .build()?
        .post(format!("{}/v1/applications/{id}/keep", dev.api()?))
        .bearer_auth(secrets["administrator_token"].as_str().unwrap_or_default())
        .json(&json!({"paths": ["db.sqlite3"], "remove": false}))
        .send()
        .await?;

    assert!(response.status().is_success(), "{response:?}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn files_of_replaced_and_removed_instances_come_back() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = disposable_notes_app()?;
    let pm = async |words: &str| {
        let words: Vec<&str> = words.split(' ').collect();
        dev.pm(&words).await?.success()
    };

    dev.pm(&["deploy", application.argument()?]).await?.success()?;
    assert_eq!(counts(&dev, "/add").await?, "1 1 1");
    pm("scale notes web=0").await?;
    eventually("the instance is removed", || async {
        let view = dev.application("notes").await.ok()?;
        (!view.gone.is_empty()).then_some(())
    })
    .await?;
    pm("scale notes web=1").await?;
    // This request creates an empty database.
    assert_eq!(counts(&dev, "/count").await?, "0 0 0");
    pm("env set notes COLOR=blue").await?;

    let refused = dev.pm(&["keep", "notes", "db.sqlite3"]).await?.failure()?.stderr;
    pm("keep notes db.sqlite3 notes.txt uploads --from 1").await?;

    for text in ["instance 1 (", "instance 2 (", "--from"] {
        assert!(refused.contains(text), "{refused}");
    }
    assert_eq!(counts(&dev, "/").await?, "1 1 1");

    let check = "test -s /data/kept/.pm-not-carried-*/instances/2/db.sqlite3; rm uploads/1";
    dev.pm(&["run", "notes", "--", "sh", "-ec", check]).await?.success()?;
    pm("restart notes").await?;
    assert_eq!(counts(&dev, "/").await?, "1 0 1");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn backup_warns_about_written_files_until_they_are_kept() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = notes_app()?;
    dev.pm(&["deploy", application.argument()?]).await?.success()?;
    dev.pm(&["keep", "notes", "uploads"]).await?.success()?;
    assert_eq!(counts(&dev, "/add").await?, "1 1 1");
    let advice = "`pm keep notes db.sqlite3 notes.txt`";
    eventually("the status names the written paths", || async {
        let status = dev.pm(&["status", "notes"]).await.ok()?.stdout;
        status.contains(advice).then_some(())
    })
    .await?;

    let run = dev.pm(&["run", "notes", "--", "true"]).await?.success()?.stderr;
    assert!(run.contains("do not see these files") && run.contains(advice), "{run}");

    for choice in ["kept", "--all"] {
        let warning = dev.pm(&["service", "backup", "notes", choice]).await?.success()?.stderr;
        assert!(warning.contains("No backup contains these files") && warning.contains(advice), "{warning}");
    }

    dev.pm(&["keep", "notes", "db.sqlite3", "notes.txt", "--from", "2"]).await?.success()?;
    let progress = dev.pm(&["service", "backup", "notes"]).await?.success()?.stderr;
    assert!(!progress.contains("No backup contains"), "{progress}");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn written_files_are_reported_carried_over_and_restored() -> Result<()> {
        let dev = DevProcess::start().await?;
        let application = notes_app()?;
        let pm = async |words: &str| {
            let words: Vec<&str> = words.split(' ').collect();
            dev.pm(&words).await?.success()
        };
        let deploy = ["deploy", application.argument()?];
        dev.pm(&deploy).await?.success()?;
        assert_eq!(counts(&dev, "/add").await?, "1 1 1");

        eventually("the status names the written paths", || async {
            let status = pm("status notes").await.ok()?.stdout;
            let advice = "`pm keep notes db.sqlite3 notes.txt uploads`";
            status.contains(advice).then_some(())
        })
        .await?;
        pm("keep notes db.sqlite3 ./notes.txt /app/uploads/").await?;
        assert_eq!(counts(&dev, "/add").await?, "2 2 2");

        pm("service backup notes kept").await?;
        assert_eq!(counts(&dev, "/add").await?, "3 3 3");
        dev.pm(&deploy).await?.success()?;
        assert_eq!(counts(&dev, "/add").await?, "4 4 4");
        assert_eq!(pm("run notes -- cat notes.txt").await?.stdout, "xxxx");

        pm("service restore notes kept --yes").await?;
        assert_eq!(counts(&dev, "/").await?, "2 2 2");
        dev.mark_passed();
        Ok(())
    }
}
