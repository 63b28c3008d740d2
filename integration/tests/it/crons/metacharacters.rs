//! Each field of a cron is tried with characters that are special to a shell, a URL, a header or a terminal. The text
//! must arrive unchanged, or be refused with the position of its field.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use common::api::{CronRunState, CronRunView, CronView};
use integration::{DevProcess, Receiver, eventually};
use serde_json::{Value, json};

use super::{APP, MANUAL, check_matches};
use crate::support::deploy;

/// Texts that a program on the way could interpret, instead of passing them on.
const HOSTILE: [&str; 28] = [
    "; touch /tmp/pm-test-owned",
    "$(touch /tmp/pm-test-owned)",
    "`touch /tmp/pm-test-owned`",
    "a|b & c > d < e",
    "-x",
    "--help",
    "'single' \"double\"",
    "back\\slash \\n",
    "line\nbreak",
    "carriage\rreturn",
    "tab\there",
    "nul\0byte",
    "escape\u{1b}[2J",
    "bell\u{7}",
    "pässwörd ✓ 日本",
    "\u{202e}right to left",
    "%2e%2e/%00",
    "../../etc/passwd",
    "a/b/c",
    "a:b",
    "a?b=c&d#e",
    "{{ template }}",
    "%(port)d %s",
    "name\r\nX-Injected: yes",
    " blanks around ",
    "null",
    "*",
    "a<b>\"c\"{d}|e\\f^g`h'i~;$(j)&k",
];

/// How an expression is written in the field `uri`, which begins with a slash.
fn as_uri(text: &str) -> String {
    format!("/{text}")
}

/// The crons of the manifest, each with the name of its one hostile field.
fn crons() -> Vec<(&'static str, Value)> {
    let mut crons = Vec::new();
    for (number, text) in HOSTILE.into_iter().enumerate() {
        let plain = |field: &str| format!("{field} {number}");
        for (field, cron) in [
            ("name", json!({ "name": text, "uri": "/ok" })),
            ("uri", json!({ "name": plain("uri"), "uri": as_uri(text) })),
            ("username", json!({ "name": plain("username"), "uri": "/ok", "username": text, "password": "p" })),
            ("password", json!({ "name": plain("password"), "uri": "/ok", "username": "u", "password": text })),
            ("timezone", json!({ "name": plain("timezone"), "uri": "/ok", "timezone": text })),
            ("runspec", json!({ "name": plain("runspec"), "uri": "/ok", "runspec": text })),
        ] {
            crons.push((field, cron));
        }
    }
    crons
}

/// The index of the cron and the field in the path of a fault, such as `instances[0].crons[7].name`.
fn parse_path(path: &str) -> Option<(usize, &str)> {
    let (index, field) = path.strip_prefix("instances[0].crons[")?.split_once("].")?;
    Some((index.parse().ok()?, field))
}

/// The indexes of the crons that `pm app validate` refuses. Checks that each fault names the hostile field.
async fn refused_cron_indexes(dev: &DevProcess, crons: &[(&'static str, Value)]) -> Result<BTreeSet<usize>> {
    let mut receiver = Receiver::new(APP)?;
    for (_, cron) in crons {
        add(&mut receiver, cron)?;
    }

    let directory = receiver.application().argument()?;
    let output = dev.pm(&["validate", directory, "--format", "json"]).await?.failure()?;
    let output: Value = serde_json::from_str(&output.stderr).context("reading the faults")?;
    let faults = output["error"]["faults"].as_array().context("faults")?;

    let mut refused = BTreeSet::new();
    for fault in faults {
        let path = fault["path"].as_str().context("a fault has a path")?;
        let (index, field) = parse_path(path).with_context(|| format!("{fault}"))?;
        ensure!(field == crons[index].0, "{fault} is about {}", crons[index].1);
        ensure!(fault["line"].as_u64() > Some(1), "{fault}");
        refused.insert(index);
    }
    Ok(refused)
}

fn add(receiver: &mut Receiver, cron: &Value) -> Result<()> {
    let text = |key: &str| cron[key].as_str();
    receiver
        .cron(text("name").context("a name")?, text("runspec").unwrap_or(MANUAL), text("uri").context("a uri")?, cron)
        .map(|_| ())
}

#[tokio::test]
async fn special_characters_in_cron_fields_arrive_unchanged_or_are_rejected() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut accepted = Vec::new();
    // A type has at most a hundred crons, so the crons of each field are validated separately.
    for field in ["name", "uri", "username", "password", "timezone", "runspec"] {
        let candidates: Vec<_> = crons().into_iter().filter(|(hostile_field, _)| *hostile_field == field).collect();
        let refused = refused_cron_indexes(&dev, &candidates).await?;
        ensure!(refused.len() < candidates.len() || ["timezone", "runspec"].contains(&field));
        accepted.extend(
            candidates.into_iter().enumerate().filter(|(index, _)| !refused.contains(index)).map(|(_, cron)| cron),
        );
    }

    println!("{} of {} texts were taken", accepted.len(), crons().len());
    ensure!(accepted.iter().all(|(field, _)| *field != "timezone"));

    let mut receiver = Receiver::new(APP)?;
    for (_, cron) in &accepted {
        add(&mut receiver, cron)?;
    }
    deploy(&dev, receiver.application()).await?;
    let listed: Vec<CronView> = super::pm_json(&dev, &["cron", "list", APP]).await?;
    ensure!(listed.len() == accepted.len());

    for (field, cron) in &accepted {
        let run = if *field == "name" { run_with_pm(&dev, cron).await } else { run_with_api(&dev, cron).await };
        let run = run.with_context(|| format!("the {field} of {cron}"))?;
        check_received(&receiver, cron, &run).with_context(|| format!("the {field} of {cron}"))?;
    }

    let table = dev.pm(&["cron", "list", APP]).await?.success()?.stdout;
    let is_control = |character: char| character.is_control() && character != '\n';
    ensure!(!table.contains(is_control), "{table:?}");
    ensure!(!std::path::Path::new("/tmp/pm-test-owned").exists());
    dev.mark_passed();
    Ok(())
}

/// Runs a cron with `pm`, as a person does, and checks its history and its log.
async fn run_with_pm(dev: &DevProcess, cron: &Value) -> Result<CronRunView> {
    let name = cron["name"].as_str().context("a name")?;
    let arguments = ["cron", "run", "--format", "json", "--", APP, name];
    let run: CronRunView = dev.pm(&arguments).await?.success()?.json()?;

    let arguments = ["cron", "history", "--format", "json", "--", APP, name];
    let runs: Vec<CronRunView> = dev.pm(&arguments).await?.success()?.json()?;
    ensure!(runs.len() == 1 && runs[0] == run, "{runs:?}");

    let log = dev.pm(&["cron", "log", &run.id.to_string()]).await?.success()?.stdout;
    ensure!(log.contains("\ndone: /ok\n"), "{log:?}");
    Ok(run)
}

/// Runs a cron through the API, because starting `pm` for each cron would take too long.
async fn run_with_api(dev: &DevProcess, cron: &Value) -> Result<CronRunView> {
    let client = dev.client()?;
    let application = dev.application(APP).await?.id;
    let name = cron["name"].as_str().context("a name")?;
    // The idempotency key is sent as a header, so it cannot contain the hostile name itself.
    let key = format!("hostile-{}", common::digest::Digest::of(cron.to_string().as_bytes()));
    let run_id = client.start_cron_run(application, name, &key).await?.id;

    eventually("the run has ended", || async {
        let run = client.cron_run(run_id).await.ok()?;
        run.state.is_final().then_some(run)
    })
    .await
}

fn check_received(receiver: &Receiver, cron: &Value, run: &CronRunView) -> Result<()> {
    ensure!(run.state == CronRunState::Succeeded, "{run:?}");
    let name = cron["name"].as_str().context("a name")?;
    ensure!(run.cron == format!("web/{name}"), "{run:?}");

    let calls = receiver.calls()?;
    check_matches(run, &calls)?;
    let call = calls.last().context("a call")?;
    ensure!(call.run == run.id.0, "{call:?}");
    ensure!(Some(call.uri.as_str()) == cron["uri"].as_str(), "{call:?}");
    let credentials = cron["username"].as_str().map(|username| {
        let password = cron["password"].as_str().unwrap_or_default();
        format!("{username}:{password}")
    });
    ensure!(call.credentials == credentials, "{call:?}");
    Ok(())
}
