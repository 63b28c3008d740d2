//! The console, in the system's browser.

mod endpoints;
mod forms;
mod operations;
mod rehearsals;
mod remedies;
mod second_day;
mod second_factor;
mod warnings;

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use common::api::runs::SESSION;
use common::api::sessions::OPEN_CONSOLE;
use common::frames::{FrameKind, frame};
use flate2::read::GzDecoder;
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, stream};
use integration::{DevProcess, PmOutput};
use reqwest::StatusCode;
use testing::{need, require};
use tokio::process::Command;

use crate::repositories::{Forge, PASSWORD};
use crate::support::http_client;

/// How long a script may take. It runs a browser and several deployments in an unoptimized build, beside other tests.
const TIMEOUT: Duration = Duration::from_secs(1_200);

fn scripts_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/console")
}

/// Runs a script in the browser.
pub(crate) async fn run_script(script: &str, dev: &DevProcess, arguments: &[&str]) -> Result<()> {
    run_script_in(script, dev.directory(), arguments).await
}

/// Runs a script in the browser. If it fails, it leaves its pictures in `directory`.
async fn run_script_in(script: &str, directory: &Path, arguments: &[&str]) -> Result<()> {
    finish_script(script_command(script, directory, arguments)).await
}

fn script_command(script: &str, directory: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new("node");
    command
        .arg(scripts_dir().join(script).with_extension("mjs"))
        .arg(need::PLAYWRIGHT.path())
        .arg(directory)
        .args(arguments)
        .env("FORGE_PASSWORD", PASSWORD)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
}

async fn finish_script(mut command: Command) -> Result<()> {
    let output = tokio::time::timeout(TIMEOUT, command.output()).await??;

    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{stderr}");
    Ok(())
}

/// Invites an administrator, and returns the invitation.
async fn invite(dev: &DevProcess, name: &str) -> Result<String> {
    invitation_in(dev.pm(&invite_command(name)).await?)
}

const fn invite_command(name: &str) -> [&str; 7] {
    ["user", "invite", name, "--role", "admin", "--format", "json"]
}

fn invitation_in(output: PmOutput) -> Result<String> {
    let invited: serde_json::Value = output.success()?.json()?;
    let invitation = invited["invitation"].as_str().context("there is one")?;
    Ok(invitation.to_owned())
}

#[tokio::test]
async fn everyday_console_tasks_work_in_a_browser() -> Result<()> {
    require(&[need::NODE, need::CHROMIUM, need::PLAYWRIGHT]);
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    for file in ["app.py", "manifest.yml"] {
        std::fs::copy(scripts_dir().join(file), forge.work_tree().join(file))?;
    }
    forge.push("main", "Open the shop").await?;
    let invitation = invite(&dev, "grace").await?;

    // Through the router, as from any other machine.
    let base = format!("http://paasmaker.localhost:{}", dev.router()?.port());
    run_script("day", &dev, &[&base, &invitation, &forge.url]).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn first_day_needs_only_a_browser() -> Result<()> {
    require(&[need::NODE, need::CHROMIUM, need::PLAYWRIGHT, need::POSTGRES, need::VENV]);
    let dev = DevProcess::start().await?;
    let archive = dev.directory().join("shop.tar.gz");
    std::fs::write(dev.directory().join("Procfile"), "web: python3 app.py $PORT")?;
    std::fs::write(dev.directory().join("requirements.txt"), "")?;
    let tar_status = Command::new("tar")
        .current_dir(dev.directory())
        .arg("czf")
        .arg(&archive)
        .args(["Procfile", "requirements.txt", "-C"])
        .arg(scripts_dir())
        .arg("app.py")
        .status()
        .await?;
    ensure!(tar_status.success());
    let invitation = invite(&dev, "grace").await?;

    let base = format!("http://paasmaker.localhost:{}", dev.router()?.port());
    let arguments = [&base, &invitation, &*archive.to_string_lossy()];
    run_script("first-day", &dev, &arguments).await?;
    dev.mark_passed();
    Ok(())
}

/// C2, C6, C7
#[tokio::test]
async fn failure_leads_with_its_error_and_the_missing_variable() -> Result<()> {
    require(&[need::NODE, need::CHROMIUM, need::PLAYWRIGHT]);
    let dev = DevProcess::start().await?;
    let project = dev.directory().join("project");
    std::fs::create_dir(&project)?;

    let crash = "import os\nprint('loading\\n' * 40, flush=True)\nos.environ['MAIL_FROM']\n";
    let two_crashes = format!("{crash}os.environ['MAIL_TO']\n");
    let established = "established-shop-with-a-long-name";
    let deployments = [
        ("guestbook", crash),
        (established, ""),
        (established, two_crashes.as_str()),
        ("catalog", ""),
        ("catalog", crash),
    ];
    for (name, start) in deployments {
        let manifest = include_str!("console/manifest.yml").replace("shop", name);
        let program = [start, include_str!("console/app.py")].concat();
        std::fs::write(project.join("manifest.yml"), manifest)?;
        std::fs::write(project.join("app.py"), program)?;
        let deployed = dev.pm(&["deploy", &*project.to_string_lossy()]).await?;
        assert_eq!(deployed.success().is_ok(), start.is_empty());
    }
    let invitation = invite(&dev, "grace").await?;

    let base = format!("http://paasmaker.localhost:{}", dev.router()?.port());
    run_script("failure", &dev, &[&base, &invitation]).await?;

    // The old code was never restarted: the two attempts are the only new releases.
    let releases = dev.application(established).await?.versions;
    let repeated: Vec<_> = releases.iter().map(|release| release.repeats.map(|number| number.0)).collect();
    assert_eq!(repeated, [Some(2), Some(2), None, None]);
    assert!(releases[0].is_current);
    dev.mark_passed();
    Ok(())
}

fn browser() -> Result<reqwest::Client> {
    Ok(http_client().redirect(reqwest::redirect::Policy::none()).build()?)
}

/// Sends an empty form as the administrator. Returns the status and the text of the response.
pub(crate) async fn send(dev: &DevProcess, path: &str) -> Result<(StatusCode, String)> {
    send_body(dev, path, Vec::new()).await
}

/// Signs in as the administrator, and returns the session's cookie.
async fn session_cookie(dev: &DevProcess) -> Result<String> {
    let opened = dev.client()?.change(&OPEN_CONSOLE, (), &(), None).await?;
    let browser = browser()?;
    let api = dev.api()?;
    let url = format!("{api}{}", opened.path.reveal());
    let signed_in = browser.get(url).send().await?;

    let cookie = signed_in.headers().get("set-cookie").context("the browser is signed in")?.to_str()?;
    let session = cookie.split(';').next().unwrap_or_default();
    Ok(session.to_owned())
}

/// The HTML of a page, as the administrator sees it.
pub(crate) async fn read(dev: &DevProcess, path: &str) -> Result<String> {
    let session = session_cookie(dev).await?;
    let response = browser()?.get(format!("{}{path}", dev.api()?)).header("cookie", session).send().await?;
    Ok(response.error_for_status()?.text().await?)
}

/// Sends a form with its fields, and perhaps a file.
async fn send_body(dev: &DevProcess, path: &str, body: Vec<u8>) -> Result<(StatusCode, String)> {
    let session = session_cookie(dev).await?;
    let browser = browser()?;
    let api = dev.api()?;
    // These are the headers that a browser sends.
    let response = browser
        .post(format!("{api}{path}"))
        .header("accept-encoding", "gzip")
        .header("sec-fetch-site", "same-origin")
        .header("content-type", "application/x-www-form-urlencoded")
        .header("cookie", session)
        .body(body)
        .send()
        .await?;
    if !response.headers().contains_key("content-encoding") {
        return Ok((response.status(), response.text().await?));
    }

    let status = response.status();
    let compressed = response.bytes().await?;
    let mut text = String::new();
    GzDecoder::new(&compressed[..]).read_to_string(&mut text)?;
    Ok((status, text))
}

#[tokio::test]
async fn a_user_runs_at_most_ten_commands_at_once() -> Result<()> {
    let dev = DevProcess::start().await?;
    let secrets: serde_json::Value = serde_json::from_slice(&std::fs::read(dev.data().join("secrets.json"))?)?;
    let token = secrets["administrator_token"].as_str().context("the cluster has a token")?;
    let url = format!("{}{}", dev.api()?, SESSION.path);
    // This command waits for the end of its input, which never comes.
    let start = async || {
        let begin = frame(FrameKind::Begin, br#"["app", "validate"]"#);
        let input = stream::iter([std::io::Result::Ok(begin)]).chain(stream::pending());
        let request = browser()?.post(&url).bearer_auth(token);
        anyhow::Ok(request.body(reqwest::Body::wrap_stream(input)).send().await?)
    };

    let running = try_join_all((0..10).map(|_| start())).await?;
    let refused = start().await?;

    ensure!(running.iter().all(|response| response.status().is_success()));
    ensure!(refused.status() == StatusCode::CONFLICT);
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn console_sign_in_link_works_only_once() -> Result<()> {
        let dev = DevProcess::start().await?;
        let opened = dev.client()?.change(&OPEN_CONSOLE, (), &(), None).await?;
        let url = format!("{}{}", dev.api()?, opened.path.reveal());
        let browser = browser()?;

        let first = browser.get(&url).send().await?;
        let second = browser.get(&url).send().await?;

        let cookie = first.headers().get("set-cookie").context("the browser is signed in")?.to_str()?;
        ensure!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Lax"));
        ensure!(second.headers().get("set-cookie").is_none());

        let session = cookie.split(';').next().unwrap_or_default();
        let page = browser.get(dev.api()?).header("cookie", session).send().await?;
        let policy = page.headers().get("content-security-policy");
        ensure!(policy.is_some_and(|policy| !policy.as_bytes().windows(6).any(|part| part == b"unsafe")));
        ensure!(page.text().await?.contains("Sign out"));

        // This request comes from a page of an application, which is another site of the same domain.
        let sign_out = format!("{}/sign-out", dev.api()?);
        let forged =
            browser.post(sign_out).header("cookie", session).header("sec-fetch-site", "same-site").send().await?;
        ensure!(forged.status() == 403);
        dev.mark_passed();
        Ok(())
    }
}
