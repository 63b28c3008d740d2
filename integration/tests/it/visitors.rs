//! Clients that reach the cluster through its routers: `pm` over HTTPS, and how a client's address is determined.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use integration::{DevOptions, DevProcess, PmOutput, TestApp, default_timeout, eventually, pm_program};
use reqwest::{Client, RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;

const HOST: &str = "paasmaker.localhost";
const PASSWORD: &str = "four green words";

fn administrator_token(dev: &DevProcess) -> Result<String> {
    let text = fs::read_to_string(dev.data().join("secrets.json"))?;
    let secrets: Value = serde_json::from_str(&text)?;
    Ok(secrets["administrator_token"].as_str().context("the secret is text")?.to_owned())
}

#[tokio::test]
async fn pm_works_over_https_through_routers() -> Result<()> {
    let options = DevOptions { https: true, ..DevOptions::default() };
    let dev = DevProcess::start_with(options).await?;
    let url = format!("https://{HOST}:{}", dev.https()?.port());
    let root = dev.pm(&["cert", "root"]).await?.success()?.stdout;
    let root_file = dev.directory().join("root.pem");
    fs::write(&root_file, root)?;
    let root = root_file.to_str().context("the name is UTF-8")?;
    let token = administrator_token(&dev)?;
    let home = tempfile::tempdir()?;
    let home = home.path();

    let untrusted = PmOutput::with_input(home, &["login", &url, "--token-stdin"], &token).await?;
    let output = untrusted.failure()?.stderr;
    assert!(output.contains("was not signed") && output.contains("pm domain cert root"), "{output}");

    // The hostname gets its certificate a moment after the start.
    let program = pm_program()?;
    eventually("pm trusts whom the machine trusts", || async {
        let output = Command::new(&program)
            .args(["--url", &url, "status"])
            .env("PM_TOKEN", &token)
            .env("XDG_CONFIG_HOME", home)
            .env("SSL_CERT_FILE", root)
            .output()
            .await
            .ok()?;
        output.status.success().then_some(())
    })
    .await?;

    let login = ["login", &url, "--ca", root, "--token-stdin"];
    PmOutput::with_input(home, &login, &token).await?.success()?;

    let shop = TestApp::site("shop", "ready")?;
    // This file is too large to be sent in one piece.
    let noise: Vec<u8> = (0..9_000_000_u32).map(|index| index.wrapping_mul(2_654_435_761).to_be_bytes()[0]).collect();
    fs::write(Path::new(shop.argument()?).join("noise"), noise)?;
    PmOutput::of(home, &["deploy", shop.argument()?]).await?.success()?;
    let status = PmOutput::of(home, &["status", "shop"]).await?.success()?;
    assert!(status.stdout.contains("running"), "{}", status.stdout);
    responds_during_request(home).await?;
    dev.mark_passed();
    Ok(())
}

/// Checks that `pm run` prints the answer to each line of input before it gets the next line.
async fn responds_during_request(home: &Path) -> Result<()> {
    let mut run = Command::new(pm_program()?)
        .args(["run", "shop", "--", "cat"])
        .env("XDG_CONFIG_HOME", home)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut input = run.stdin.take().context("it has an input")?;
    let mut output = BufReader::new(run.stdout.take().context("it has an output")?).lines();

    for line in ["first", "second"] {
        input.write_all(format!("{line}\n").as_bytes()).await?;
        let answered = tokio::time::timeout(default_timeout(), output.next_line()).await;
        assert_eq!(answered.context("it answers at once")??.as_deref(), Some(line));
    }

    drop(input);
    ensure!(run.wait().await?.success(), "it ends well");
    Ok(())
}

/// The base URL of a request, and its headers.
type Target<'a> = (&'a str, &'a [(&'static str, &'static str)]);

/// Builds a POST request whose source address is `127.0.0.{from}`.
fn request_from((url, headers): Target<'_>, from: u8, path: &str) -> Result<RequestBuilder> {
    let address = IpAddr::V4(Ipv4Addr::new(127, 0, 0, from));
    let request = Client::builder().no_proxy().local_address(address).build()?.post(format!("{url}{path}"));
    let add_header = |request: RequestBuilder, (name, value): &(&str, &str)| request.header(*name, *value);
    Ok(headers.iter().fold(request, add_header))
}

async fn make_workspace(target: Target<'_>, from: u8, token: &str) -> Result<()> {
    let name = format!("from{from}");
    let body = json!({ "name": name, "stub": name });
    let created = request_from(target, from, "/v1/workspaces")?.json(&body).bearer_auth(token).send().await?;
    ensure!(created.status().is_success(), "{created:?}");
    Ok(())
}

async fn try_password(target: Target<'_>, from: u8, password: &str) -> Result<Response> {
    let secret = format!("{from} {password} {target:?}");
    let hash = common::digest::Digest::of(secret.as_bytes());
    let password = json!({ "name": "ada", "password": password });
    let body = json!({ "hash": hash, "proof": { "password": password } });
    request_from(target, from, "/v1/sessions")?.json(&body).send().await.context("logging in")
}

#[tokio::test]
async fn clients_are_identified_by_address_and_cannot_spoof_it() -> Result<()> {
    let dev = DevProcess::start_with(DevOptions { intervals: "login_delay=60000", ..DevOptions::default() }).await?;
    let invite = ["user", "invite", "ada", "--role", "viewer", "--whole-cluster", "--format", "json"];
    let invited: Value = dev.pm(&invite).await?.success()?.json()?;
    let invitation = invited["invitation"].as_str().context("it is printed")?;
    let home = tempfile::tempdir()?;
    let login = ["login", dev.api()?, "--invitation"];
    let input = format!("{invitation}\n{PASSWORD}\n");
    PmOutput::with_input(home.path(), &login, &input).await?.success()?;
    let router = format!("http://{}", dev.router()?);
    let host_header = [("host", HOST)];

    for _ in 0..7 {
        try_password((&router, &host_header), 2, "wrong").await?;
    }
    let throttled = try_password((&router, &host_header), 2, PASSWORD).await?;
    assert_eq!(throttled.status(), StatusCode::TOO_MANY_REQUESTS);
    let other_client = try_password((&router, &host_header), 3, PASSWORD).await?;
    assert!(other_client.status().is_success(), "{other_client:?}");

    let forged = "192.0.2.9";
    let spoofed = [("host", HOST), ("pm-visitor", "192.0.2.9 key"), ("pm-router", "word"), ("x-forwarded-for", forged)];
    // Forged headers neither end the delay of a throttled client, nor hide the addresses of other clients.
    let throttled = try_password((&router, &spoofed), 2, PASSWORD).await?;
    assert_eq!(throttled.status(), StatusCode::TOO_MANY_REQUESTS);
    let api = dev.api()?;
    for (url, from) in [(router.as_str(), 4), (api, 5)] {
        let other_client = try_password((url, &spoofed), from, PASSWORD).await?;
        assert!(other_client.status().is_success(), "{other_client:?}");
    }

    for (url, from) in [(router.as_str(), 6), (api, 7)] {
        make_workspace((url, &spoofed), from, &administrator_token(&dev)?).await?;
    }
    let audit = dev.pm(&["audit"]).await?.success()?.stdout;
    for from in 6..=7 {
        assert!(audit.contains(&format!("127.0.0.{from}")), "{audit}");
    }
    assert!(!audit.contains(forged), "{audit}");
    dev.mark_passed();
    Ok(())
}
