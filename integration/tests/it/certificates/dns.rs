//! DNS providers: a real name server for RFC 2136, moto for Route 53, and stand-ins for the two that cannot be started.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use integration::{DevOptions, DevProcess, PmOutput, PortRange, eventually};
use testing::{need, require};
use tokio::net::TcpStream;
use tokio::process::Child;

use super::authority::{Authority, run};
use super::{ANY, SHOP, certificate_expiry};
use crate::repositories::{Forge, PASSWORD, USER};
use crate::support::http_client;

/// The TSIG key, in base64.
pub(crate) const KEY: &str = "c2VjcmV0IG9mIHRoZSB0ZXN0IHpvbmUsIDMyIGJ5dGU=";
/// Another client is waiting for the TXT record.
const ZONE: &str =
    "$TTL 60\n@ SOA ns admin 1 60 60 60 60\n@ NS ns\nns A 127.0.0.1\n_acme-challenge.shops TXT foreign\n";

async fn set(dev: &DevProcess, words: &str, secret: &str) -> Result<PmOutput> {
    let arguments: Vec<&str> = ["cert", "dns"].into_iter().chain(words.split(' ')).collect();
    PmOutput::with_input(&dev.config_home(), &arguments, secret).await
}

/// Starts a name server for `example.test`, which accepts updates with the key `acme`.
pub(crate) fn start_name_server(dir: &Path, port: u16) -> Result<Child> {
    let directory = dir.display();
    let configuration = format!(
        "server:\n  listen: 127.0.0.1@{port}\n  rundir: {directory}\ndatabase:\n  storage: {directory}\n\
         key:\n  - id: acme\n    algorithm: hmac-sha256\n    secret: {KEY}\n\
         acl:\n  - id: acme\n    key: acme\n    action: update\n\
         zone:\n  - domain: example.test\n    file: {directory}/zone\n    acl: acme\n"
    );
    fs::write(dir.join("knot.conf"), configuration)?;
    fs::write(dir.join("zone"), ZONE)?;
    run(dir, "knotd", &["-c", "knot.conf"])
}

async fn wait_for_port(port: u16) -> Result<()> {
    let poll = || async { TcpStream::connect(("127.0.0.1", port)).await.ok().map(drop) };
    eventually("the server listens", poll).await
}

#[tokio::test]
async fn a_wildcard_gets_its_certificate_through_signed_updates() -> Result<()> {
    require(&[need::ROOT, need::PEBBLE, need::KNOT, need::KDIG]);
    let options = DevOptions {
        deploy: Some(Path::new(env!("CARGO_MANIFEST_DIR")).join("../manifests/hello")),
        ..DevOptions::default()
    };
    let dev = DevProcess::start_with(options).await?;
    let dir = dev.directory();
    let ports = PortRange::take()?;
    let port = *ports.ports().start();
    let _knot = start_name_server(dir, port)?;

    let records = async || {
        let output = tokio::process::Command::new("kdig")
            .args(["@127.0.0.1", "+tcp", "+short", "-p", &port.to_string()])
            .args(["_acme-challenge.shops.example.test", "TXT"])
            .output()
            .await
            .ok()?;
        String::from_utf8(output.stdout).ok().filter(|text| !text.is_empty())
    };
    eventually("the zone is loaded", records).await?;

    let authority = Authority::start_with(&dev, 3600, Some(port)).await?;
    authority.is_used_by(&dev).await?;

    let words = format!("Example.test RFC2136 --server 127.0.0.1:{port} --key-id acme");
    let refused = set(&dev, &words, "d3Jvbmc=").await?.failure()?;
    set(&dev, &words, &format!("{KEY}\r\n")).await?.success()?;
    eventually("the sample is there", || async { dev.application("hello").await.ok() }).await?;
    dev.pm(&["domain", "add", "hello", ANY]).await?.success()?;

    ensure!(refused.stderr.contains("check the key"), "{refused:?}");
    eventually("the wildcard has a certificate", || async { certificate_expiry(&dev, ANY).await.ok()? }).await?;

    // One wildcard covers all previews, and is ordered before the first of them exists.
    let forge = Forge::start(&dev).await?;
    dev.pm(&["cluster", "hostname", "apps.example.test"]).await?.success()?;
    let connect = ["repository", "connect", "shop", &forge.url, "--user", USER, "--pull-requests"];
    PmOutput::with_input(&dev.config_home(), &connect, PASSWORD).await?.success()?;
    let for_previews = || async { certificate_expiry(&dev, "*.previews.apps.example.test").await.ok()? };
    eventually("previews have a wildcard", for_previews).await?;
    ensure!(records().await.as_deref() == Some("\"foreign\"\n"));

    // X13: no request for this name would reach a router.
    dev.pm(&["domain", "add", "hello", SHOP]).await?.success()?;
    eventually("the name has a certificate", || async { certificate_expiry(&dev, SHOP).await.ok()? }).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dns_records_are_added_and_removed_without_touching_unrelated_ones() -> Result<()> {
    let moto = need::MOTO.path().join("python");
    let dev = DevProcess::start().await?;
    let ports = PortRange::take()?;
    let port = *ports.ports().start();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/certificates/providers.py");
    let _servers = tokio::process::Command::new(moto)
        .args([script, &port.to_string()])
        .current_dir(dev.directory())
        .kill_on_drop(true)
        .spawn()?;
    wait_for_port(port).await?;

    for (provider, port) in [("cloudflare", port), ("hetzner", port), ("route53 --key-id AKIA1", port + 1)] {
        let words = |zone| format!("{zone} {provider} --endpoint http://127.0.0.1:{port}");
        set(&dev, &words("example.test"), "right-4711").await?.success()?;
        let refused = set(&dev, &words("other.test"), "right-4711").await?.failure()?;
        ensure!(refused.stderr.contains("zone"), "{refused:?}");
    }
    let words = format!("example.test cloudflare --endpoint http://127.0.0.1:{port}");
    let refused = set(&dev, &words, "wrong-4711").await?.failure()?.stderr;

    ensure!(refused.contains("Invalid access token") && !refused.contains("4711"), "{refused}");
    let client = http_client().build()?;
    let history: Vec<String> = client.get(format!("http://127.0.0.1:{port}/history")).send().await?.json().await?;
    let expected = ["cloudflare", "hetzner", "route53"]
        .map(|name| [format!(r#"{name}: "foreign" "paasmaker-test""#), format!(r#"{name}: "foreign""#)]);
    ensure!(history == expected.concat(), "{history:?}");

    ensure!(dev.pm(&["cert", "dns"]).await?.stdout.contains("route53"));
    set(&dev, "example.test none", "").await?.success()?;
    ensure!(!dev.pm(&["cert", "dns"]).await?.stdout.contains("example.test"));
    dev.mark_passed();
    Ok(())
}
