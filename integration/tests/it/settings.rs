//! Settings and secrets: set by command, seen by the application, readable nowhere else.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, PmOutput, TestApp, eventually};
use serde_json::{Value, json};

const SECRET: &str = "open-sesame-4711";

/// Responds with the values of `API_KEY` and `LEVEL`, and prints them too.
pub(crate) const SERVER: &str = r#"
import http.server, os, sys
told = os.environ.get("API_KEY", "no key") + " " + os.environ.get("LEVEL", "no level")
print("told", told, flush=True)
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", str(len(told)))
        self.end_headers()
        self.wfile.write(told.encode())
    def log_message(self, *_):
        pass
http.server.ThreadingHTTPServer(("0.0.0.0", int(sys.argv[1])), Handler).serve_forever()
"#;

/// Adds the files below a directory that contain `text` to `matches`.
fn files_with(directory: &Path, text: &str, matches: &mut Vec<String>) -> Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let metadata = std::fs::symlink_metadata(&path)?;
        // Only root may enter the work directory of an overlay.
        if metadata.is_dir() && !path.ends_with("work/work") {
            files_with(&path, text, matches)?;
        } else if metadata.is_file() {
            // A file that cannot be read counts as empty.
            let bytes = std::fs::read(&path).unwrap_or_default();
            if bytes.windows(text.len()).any(|part| part == text.as_bytes()) {
                matches.push(path.display().to_string());
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn settings_change_without_losing_requests_and_roll_back_with_their_release() -> Result<()> {
    let dev = DevProcess::start().await?;
    let application = TestApp::command("level", "python3 -u server.py %(port)d")?;
    application.file("server.py", SERVER)?;
    dev.pm(&["deploy", application.argument()?]).await?.success()?;
    let host = DevProcess::host("level");
    let load = dev.load(&host, 4)?;
    load.wait_for(100).await?;

    for level in ["one", "two", "three"] {
        let setting = format!("LEVEL={level}");
        dev.pm(&["env", "set", "level", &setting]).await?.success()?;
        assert_eq!(dev.get(&host, "/").await?.text(), format!("no key {level}"));
    }

    // A change whose release does not start has no effect.
    dev.pm(&["env", "set", "level", "PYTHONHOME=/nowhere"]).await?.failure()?;
    let listed = dev.pm(&["env", "list", "level"]).await?.success()?.stdout;
    assert!(!listed.contains("PYTHONHOME"), "{listed}");
    let table = dev.pm(&["release", "list", "level"]).await?.success()?.stdout;
    let failed: Vec<&str> = table.lines().filter(|row| row.contains(" failed ")).collect();
    assert!(matches!(failed[..], [row] if row.contains("PYTHONHOME")), "{table}");

    dev.pm(&["release", "rollback", "level"]).await?.success()?;
    assert_eq!(dev.get(&host, "/").await?.text(), "no key two");
    dev.pm(&["release", "rollback", "level", "r1"]).await?.success()?;
    assert_eq!(dev.get(&host, "/").await?.text(), "no key no level");

    load.stop().await.all_answered()?;
    let releases: Value = dev.pm(&["release", "list", "level", "--format", "json"]).await?.success()?.json()?;
    let releases = releases.as_array().context("it is a list")?;
    let last = releases.iter().find(|release| release["number"] == 4).context("there is the third change")?;
    assert_eq!(last["change"], "set `LEVEL`");
    assert_eq!(last["repeats"], 1);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn workspace_secrets_and_references_reach_the_application_and_are_listed() -> Result<()> {
    let dev = DevProcess::start().await?;
    let home = dev.directory().join("config");
    let arguments = ["workspace", "set", "default", "--secret", "API_KEY"];
    let output = PmOutput::with_input(&home, &arguments, SECRET).await?.success()?.stdout;
    assert!(output.contains("secrets    API_KEY"), "{output}");
    dev.pm(&["env", "set", "bot", "LEVEL=${{app.hostname}}"]).await?.success()?;
    let application = TestApp::command("bot", "python3 -u server.py %(port)d")?;
    application.file("server.py", SERVER)?;

    dev.pm(&["deploy", application.argument()?]).await?.success()?;

    let host = DevProcess::host("bot");
    let response = dev.get(&host, &format!("/hook/{SECRET}")).await?;
    assert_eq!(response.text(), format!("{SECRET} {host}"));
    let printed = dev.pm(&["run", "bot", "--", "printenv", "LEVEL"]).await?;
    assert_eq!(printed.success()?.stdout.trim(), host);

    let requests = eventually("the router has logged the request", || async {
        let output = dev.pm(&["logs", "bot", "--requests"]).await.ok()?;
        output.stdout.contains("/hook/").then_some(output.stdout)
    })
    .await?;
    assert!(requests.contains("/hook/••• "), "{requests}");

    let listed = dev.pm(&["env", "list", "bot"]).await?.success()?.stdout;
    for (name, source) in [("API_KEY", "workspace"), ("PORT", "platform")] {
        let is_row = |line: &str| line.starts_with(name) && line.ends_with(source);
        assert!(listed.lines().any(is_row), "{listed}");
    }

    let values = ["env", "set", "bot", "SMTP_URL=smtp://me:Zq81xKp2vv@mail.test", "NEXT_PUBLIC_KEY=readable"];
    dev.pm(&values).await?.success()?;
    let exported = dev.pm(&["env", "export", "bot"]).await?.success()?.stdout;
    assert!(exported.contains("# SMTP_URL is a secret") && exported.contains("readable"), "{exported}");
    let revealed = dev.pm(&["env", "get", "bot", "SMTP_URL"]).await?.success()?.stdout;
    assert!(revealed.contains("Zq81xKp2vv"), "{revealed}");

    let unknown = dev.pm(&["env", "set", "bot", "A=${{services.db.url}}"]).await?;
    assert!(unknown.failure()?.stderr.contains("unknown service `db`"));
    let removed = dev.pm(&["workspace", "set", "default", "--env", "API_KEY="]).await?;
    assert!(!removed.success()?.stdout.contains("API_KEY"));
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn secret_reaches_the_application_without_leaking_to_files_or_logs() -> Result<()> {
        let mut dev = DevProcess::start().await?;
        let home = dev.directory().join("config");
        let output = PmOutput::with_input(&home, &["env", "set", "keys", "API_KEY"], SECRET).await?.success()?;
        assert!(output.stdout.contains("next deployment"), "{}", output.stdout);

        let mut application = TestApp::command("keys", "python3 -u server.py %(port)d")?;
        application.file("server.py", SERVER)?;
        let commands = json!({ "commands": ["echo built with $API_KEY"] });
        let commands = json!([{ "plugin": "paasmaker.prepare.shell", "parameters": commands }]);
        application.set("/application/prepare", json!({ "commands": commands }))?;
        let crons = json!([{ "runspec": "@yearly", "uri": "/" }]);
        application.set("/instances/0/crons", crons)?;

        let deployed = dev.pm(&["deploy", application.argument()?]).await?.success()?;

        let host = DevProcess::host("keys");
        let response = dev.get(&host, "/").await?;
        assert_eq!(response.text(), format!("{SECRET} no level"));
        let logs = dev.pm(&["logs", "keys"]).await?.success()?.stdout;
        assert!(logs.contains("told ••• no level"), "{logs}");
        let build = dev.pm(&["job", "show", "1"]).await?.success()?.stdout;
        for output in [&logs, &deployed.stderr, &build] {
            assert!(!output.contains(SECRET), "{output}");
        }
        let listed = dev.pm(&["env", "list", "keys"]).await?.success()?.stdout;
        assert!(listed.contains("API_KEY") && !listed.contains(SECRET), "{listed}");

        // Setting the same value again changes nothing.
        let again = PmOutput::with_input(&home, &["env", "set", "keys", "API_KEY"], SECRET);
        assert!(again.await?.success()?.stdout.contains("Nothing changed"));

        let arguments = ["run", "keys", "--", "printenv", "PM_CRON_KEY"];
        let cron_key = dev.pm(&arguments).await?.success()?.stdout;
        assert_eq!(cron_key.trim().len(), 64);
        dev.kill().await?;
        let mut leaking_files = Vec::new();
        files_with(&dev.data(), SECRET, &mut leaking_files)?;
        files_with(&dev.data(), cron_key.trim(), &mut leaking_files)?;
        ensure!(leaking_files.is_empty(), "the secret can be read in {leaking_files:?}");

        // The secret survives a restart of the agent.
        dev.spawn()?;
        dev.ready().await?;
        dev.pm(&["restart", "keys"]).await?.success()?;
        assert_eq!(dev.get(&host, "/").await?.text(), format!("{SECRET} no level"));
        dev.mark_passed();
        Ok(())
    }
}
