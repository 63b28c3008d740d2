//! Logins that succeed, and logins that are refused.

use std::path::Path;

use anyhow::{Context as _, Result};
use integration::{DevProcess, PmOutput, pm_program};
use serde_json::Value;

async fn log_in(home: &Path, url: &str, token: &str) -> Result<PmOutput> {
    log_in_with(home, &[url, "--token-stdin"], token).await
}

/// Runs `pm login` with `secrets` on its standard input.
async fn log_in_with(home: &Path, arguments: &[&str], secrets: &str) -> Result<PmOutput> {
    PmOutput::with_input(home, &[&["login"], arguments].concat(), secrets).await
}

fn token(dev: &DevProcess, name: &str) -> Result<String> {
    let text = std::fs::read_to_string(dev.data().join("secrets.json"))?;
    let secrets: Value = serde_json::from_str(&text)?;
    secrets[name].as_str().map(str::to_owned).context("the secret is text")
}

#[tokio::test]
async fn another_user_logs_in_with_a_token() -> Result<()> {
    let dev = DevProcess::start().await?;
    let home = tempfile::tempdir()?;
    let token = token(&dev, "administrator_token")?;

    let output = log_in(home.path(), dev.api()?, &format!("{token}\n")).await?.success()?;

    assert!(!output.stdout.contains(&token) && !output.stderr.contains(&token));
    PmOutput::of(home.path(), &["status"]).await?.success()?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn a_wrong_token_is_refused_and_not_kept() -> Result<()> {
    let dev = DevProcess::start().await?;
    let home = tempfile::tempdir()?;

    let output = log_in(home.path(), dev.api()?, "wrong").await?.failure()?;

    assert!(output.stderr.contains("pm login"), "{}", output.stderr);
    assert!(!home.path().join("paasmaker/login.json").exists());
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn node_token_cannot_be_used_as_a_user_token() -> Result<()> {
    let dev = DevProcess::start().await?;
    let home = tempfile::tempdir()?;
    let token = token(&dev, "node_token")?;

    log_in(home.path(), dev.api()?, &token).await?;
    let output = tokio::process::Command::new(pm_program()?)
        .args(["--url", dev.api()?, "workspace", "create", "stolen"])
        .env("XDG_CONFIG_HOME", home.path())
        .env("PM_TOKEN", &token)
        .output()
        .await?;

    assert_eq!(output.status.code(), Some(1));
    let list = dev.pm(&["workspace", "list"]).await?.success()?;
    assert!(!list.stdout.contains("stolen"));
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn failed_logins_are_throttled_and_do_not_reveal_which_users_exist() -> Result<()> {
    let dev = DevProcess::start().await?;
    let url = dev.api()?;
    let home = tempfile::tempdir()?;
    let invited: Value = dev.pm(&["user", "invite", "ada", "--format", "json"]).await?.success()?.json()?;
    let invitation = invited["invitation"].as_str().context("it is printed")?;
    let input = format!("{invitation}\nfour green words\n");
    let output = log_in_with(home.path(), &[url, "--invitation"], &input).await?;
    assert!(output.failure()?.stderr.contains("has no role"));

    let mut refusals_by_user = Vec::new();
    for name in ["ada", "nobody"] {
        // On a busy machine, the first delays run out between two attempts, so it can take many attempts.
        let mut refusals = Vec::new();
        for _ in 0..12 {
            let refused = log_in_with(home.path(), &[url, "--user", name], "wrong\n").await?;
            refusals.push(refused.failure()?.stderr.replace(char::is_numeric, ""));
            refusals.dedup();
            if refusals.len() > 1 {
                break;
            }
        }
        assert!(refusals[0].contains("the password is wrong"), "{}", refusals[0]);
        assert!(refusals[1..].concat().contains("too many failed logins"), "{refusals:?}");
        refusals_by_user.push(refusals);
    }

    assert_eq!(refusals_by_user[0], refusals_by_user[1], "nobody learns who there is");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn workspace_flag_is_optional_when_there_is_only_one_workspace() -> Result<()> {
    let dev = DevProcess::start().await?;
    dev.pm(&["workspace", "create", "live"]).await?.success()?;
    let created = dev.pm(&["token", "create", "ci", "--in", "live"]).await?.success()?.stdout;
    let token = created.split_whitespace().next().context("it prints the token")?;
    let home = tempfile::tempdir()?;
    let hello = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests/hello");

    for arguments in [["deploy", hello], ["restart", "hello"]] {
        let output = tokio::process::Command::new(pm_program()?)
            .args(arguments)
            .env("XDG_CONFIG_HOME", home.path())
            .env("PM_URL", dev.api()?)
            .env("PM_TOKEN", token)
            .output()
            .await?;
        assert!(output.status.success(), "{output:?}");
    }

    assert_eq!(dev.get("web.hello.live.localhost", "/").await?.status, 200);
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn invited_user_chooses_a_password() -> Result<()> {
        let dev = DevProcess::start().await?;
        let url = dev.api()?;
        let homes = [tempfile::tempdir()?, tempfile::tempdir()?];
        let [laptop, desk] = [homes[0].path(), homes[1].path()];
        let invited: Value = dev
            .pm(&["user", "invite", "ada", "--role", "viewer", "--whole-cluster", "--format", "json"])
            .await?
            .success()?
            .json()?;
        let invitation = invited["invitation"].as_str().context("it is told")?;

        let short = format!("{invitation}\nshort\n");
        let output = log_in_with(laptop, &[url, "--invitation"], &short).await?.failure()?.stderr;
        assert!(output.contains("12 to 256 characters"), "{output}");

        let input = format!("{invitation}\r\nfour gr\u{fc}ne words\r\n");
        log_in_with(laptop, &[url, "--invitation"], &input).await?.success()?;
        let again = log_in_with(desk, &[url, "--invitation"], &input).await?;
        assert!(again.failure()?.stderr.contains("was already used"));

        // Her other keyboard sends the umlaut as two code points.
        let decomposed_password = "four gru\u{308}ne words\n";
        let uppercase = [url, "--user", "Ada"];
        log_in_with(desk, &uppercase, decomposed_password).await?.success()?;
        let output = PmOutput::of(desk, &["user", "show"]).await?.success()?;
        assert!(output.stdout.contains("viewer of everything"), "{}", output.stdout);

        let old_and_new_password = format!("{decomposed_password}five more words are better\n");
        log_in_with(desk, &[url, "--user", "ada", "--new-password"], &old_and_new_password).await?.success()?;
        PmOutput::of(desk, &["status"]).await?.success()?;
        PmOutput::of(laptop, &["status"]).await?.failure()?;

        PmOutput::of(desk, &["logout"]).await?.success()?;
        let output = PmOutput::of(desk, &["status"]).await?.failure()?;
        assert!(output.stderr.contains("you are not logged in"), "{}", output.stderr);
        dev.mark_passed();
        Ok(())
    }
}
