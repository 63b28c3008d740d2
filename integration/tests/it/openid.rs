//! Logging in at a real OpenID Connect provider, with a browser that submits every form.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use common::api::NoQuery;
use common::api::protection::REQUESTS;
use integration::{DevProcess, PmOutput, TestApp, pm_program};
use testing::{need, require};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use crate::console;
use crate::support::pm_line;

/// The address to which the provider sends the browser back.
const REDIRECT_URI: &str = "http://127.0.0.1:4259/";
/// A command that needs an approval.
const END_PROTECTION: &str = "protect wiki --off";
/// How long a browser and a provider may take.
const TIMEOUT: Duration = Duration::from_secs(60);

fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/openid")
}

/// The provider's process and its output. The pipe must stay open, because the provider exits if it is closed.
struct Provider {
    _process: Child,
    _output: Lines<BufReader<ChildStdout>>,
}

/// Starts the provider, and returns it with its address.
async fn start_provider(modules: &Path, console: &str) -> Result<(Provider, String)> {
    let mut provider = Command::new("node")
        .arg(sources().join("provider.mjs"))
        .arg(modules)
        .arg(REDIRECT_URI)
        .arg(format!("{console}/sign-in/provider/done"))
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .context("starting the provider")?;

    let output = provider.stdout.take().context("stdout is a pipe")?;
    let mut output = BufReader::new(output).lines();
    let issuer = output.next_line().await?;
    let provider = Provider { _process: provider, _output: output };
    Ok((provider, issuer.context("the provider tells its address")?))
}

fn login(dev: &DevProcess, user: &str, device: bool) -> Result<Command> {
    let mut command = Command::new(pm_program()?);
    command
        .args(["login", dev.api()?])
        .args(device.then_some("--device"))
        .env("XDG_CONFIG_HOME", dev.directory().join(user))
        .env("BROWSER", sources().join("browser.py"))
        .env("BROWSER_USER", user)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    Ok(command)
}

/// Logs in with the browser of this machine.
async fn with_browser(dev: &DevProcess, user: &str) -> Result<PmOutput> {
    let output = tokio::time::timeout(TIMEOUT, login(dev, user, false)?.output()).await??;
    Ok(PmOutput {
        code: output.status.code(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    })
}

/// Logs in with a browser on another device. Returns whether the login succeeded, and all of standard error.
async fn with_device(dev: &DevProcess, user: &str) -> Result<(bool, String)> {
    let mut pm = login(dev, user, true)?.spawn()?;
    let mut lines = BufReader::new(pm.stderr.take().context("stderr is a pipe")?).lines();
    let mut output = String::new();

    let logging_in = async {
        while let Some(line) = lines.next_line().await? {
            if let Some((_, url)) = line.split_once("device: ") {
                let browser =
                    Command::new(sources().join("browser.py")).arg(url).env("BROWSER_USER", user).output().await?;
                ensure!(browser.status.success(), "{browser:?}");
            }
            output.push_str(&line);
            output.push('\n');
        }
        Ok(pm.wait().await?.success())
    };

    let logged_in = tokio::time::timeout(TIMEOUT, logging_in).await??;
    Ok((logged_in, output))
}

/// Protects `wiki` with Ada as its approver, and asks to end the protection. Returns the number of the request.
async fn request_approval(dev: &DevProcess) -> Result<String> {
    pm_line(dev, "protect wiki --approver ada@example.com").await?;
    let command = Vec::from_iter(END_PROTECTION.split(' '));
    dev.pm(&command).await?.failure()?;
    let request = dev.client()?.get(&REQUESTS, (), &NoQuery {}).await?.pop();
    Ok(request.context("a request waits")?.number.to_string())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn users_log_in_with_openid_and_get_roles_from_their_groups() -> Result<()> {
        require(&[need::NODE, need::CHROMIUM, need::PLAYWRIGHT]);
        let modules = need::OIDC_PROVIDER.path();
        let dev = DevProcess::start().await?;
        let port = dev.router()?.port();
        let console = format!("http://paasmaker.localhost:{port}");
        let (_provider, issuer) = start_provider(&modules, &console).await?;
        dev.pm(&["user", "provider", &issuer]).await?.success()?;
        dev.pm(&["user", "role", "group:developers", "developer", "--whole-cluster"]).await?.success()?;
        let show_user = |user: &str| {
            let home = dev.directory().join(user);
            async move { PmOutput::of(&home, &["user", "show"]).await?.success() }
        };

        with_browser(&dev, "ada").await?.success()?;
        let ada = show_user("ada").await?.stdout;
        assert!(ada.contains("ada@example.com") && ada.contains("developer of everything"), "{ada}");

        let wiki = TestApp::site("wiki", "<h1>Handbook</h1>")?;
        dev.pm(&["deploy", wiki.argument()?]).await?.success()?;
        dev.pm(&["access", "login", "wiki"]).await?.success()?;
        let wiki = format!("http://{}:{port}/?page=1", DevProcess::host("wiki"));
        let request = request_approval(&dev).await?;
        console::run_script("company", &dev, &[&console, &wiki, &request]).await?;
        pm_line(&dev, END_PROTECTION).await?;

        // Another device of hers, without a browser.
        let (logged_in, output) = with_device(&dev, "ada").await?;
        assert!(logged_in, "{output}");

        // He is in no group that has a role, until he is invited.
        let (logged_in, output) = with_device(&dev, "omar").await?;
        assert!(!logged_in && output.contains("has no role here"), "{output}");
        dev.pm(&["user", "invite", "Omar@example.com", "--role", "viewer", "--whole-cluster"]).await?.success()?;
        let (logged_in, output) = with_device(&dev, "omar").await?;
        assert!(logged_in, "{output}");
        assert!(show_user("omar").await?.stdout.contains("viewer of everything"));

        // Mallory claims Ada's email address.
        let output = with_browser(&dev, "mallory").await?.failure()?.stderr;
        assert!(
            output.contains("has not verified the address `ada@example.com`")
                || output.contains("`ada@example.com` already exists"),
            "{output}"
        );

        // She loses the rights that her group loses.
        dev.pm(&["user", "role", "group:developers", "none"]).await?.success()?;
        let home = dev.directory().join("ada");
        let output = PmOutput::of(&home, &["status"]).await?.failure()?.stderr;
        assert!(output.contains("has no role"), "{output}");
        dev.mark_passed();
        Ok(())
    }
}
