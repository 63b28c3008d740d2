//! Two-factor authentication and sessions, with `oathtool` as the authenticator app.

use anyhow::{Context as _, Result, ensure};
use common::api::NoQuery;
use common::api::account::{Authenticator, END_SESSION, SET_SECOND_FACTOR, SecondFactorRequest, VIEW};
use common::api::sessions::{LOG_IN, LogInProof, LogInRequest};
use common::digest::Digest;
use common::secret::Secret;
use integration::{DevProcess, PmOutput};
use pacemaker_client::Client;
use testing::{need, require};
use tokio::process::Command;

use super::{invite, run_script};

const PASSWORD: &str = "correct horse battery staple";
const KEY: &str = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ";

fn secret(text: &str) -> Secret {
    Secret::new(text.to_owned())
}

async fn code(when: &str) -> Result<String> {
    let arguments = ["--totp", "--base32", "--now", when, KEY];
    let output = Command::new("oathtool").args(arguments).output().await?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Invites a user, who chooses a password. Returns a client with that session.
async fn join(dev: &DevProcess, name: &str) -> Result<Client> {
    let invitation = invite(dev, name).await?;
    let token = format!("session-{invitation}");
    let request = LogInRequest {
        hash: Digest::of(token.as_bytes()),
        proof: LogInProof::Invitation { invitation: secret(&invitation), new_password: secret(PASSWORD) },
    };
    let client = Client::new(&[dev.api()?.to_owned()], &token)?;
    client.change(&LOG_IN, (), &request, None).await?;
    Ok(client)
}

async fn log_in(dev: &DevProcess, code: &str) -> Result<PmOutput> {
    let arguments = ["login", dev.api()?, "--user", "ada"];
    let input = format!("{PASSWORD}\n{code}\n");
    PmOutput::with_input(&dev.directory().join("ada"), &arguments, &input).await
}

#[tokio::test]
async fn pm_login_needs_an_unused_code_until_an_invitation_resets_it() -> Result<()> {
    require(&[need::OATHTOOL]);
    let dev = DevProcess::start().await?;
    let ada = join(&dev, "ada").await?;
    let request = SecondFactorRequest {
        password: secret(PASSWORD),
        authenticator: Some(Authenticator {
            key: secret(KEY),
            code: secret(&code("now").await?),
            recovery_codes: vec![secret("12345-12345-12345-12345")],
        }),
    };
    ada.change(&SET_SECOND_FACTOR, (), &request, None).await?;

    let audit = dev.pm(&["audit"]).await?.success()?.stdout;
    ensure!(audit.contains("turned on two-factor"), "{audit}");

    let next_code = code("30 seconds").await?;
    log_in(&dev, &next_code).await?.success()?;
    let again = log_in(&dev, &next_code).await?.failure()?;
    ensure!(again.stderr.contains("already used"), "{again:?}");

    let recovery_code = "12345 12345 12345 12345";
    log_in(&dev, recovery_code).await?.success()?;
    log_in(&dev, recovery_code).await?.failure()?;

    let missing = log_in(&dev, "").await?.failure()?;
    ensure!(missing.stderr.contains("authenticator app"), "{missing:?}");

    // Even an administrator can end only their own sessions this way.
    let sessions = ada.get(&VIEW, (), &NoQuery {}).await?.sessions;
    let newest = sessions.first().context("there is a session")?.id;
    let omar = join(&dev, "omar").await?;
    omar.change(&END_SESSION, newest, &(), None).await?;
    ensure!(ada.get(&VIEW, (), &NoQuery {}).await?.sessions.len() == 3);

    join(&dev, "ada").await?;
    log_in(&dev, "").await?.success()?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn second_factor_and_sessions_are_managed_in_the_browser() -> Result<()> {
    require(&[need::NODE, need::CHROMIUM, need::PLAYWRIGHT, need::OATHTOOL]);
    let dev = DevProcess::start().await?;
    let invitation = invite(&dev, "ada").await?;

    run_script("account", &dev, &[dev.api()?, &invitation]).await?;

    dev.mark_passed();
    Ok(())
}
