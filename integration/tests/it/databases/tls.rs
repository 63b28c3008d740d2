//! Offered servers that have TLS, and what happens when they lose it.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, PmOutput, eventually};
use serde_json::Value;

use super::servers::{self, PASSWORD, Server};
use super::{COUNT_IN_MYSQL, COUNT_IN_POSTGRES, MYSQL, POSTGRES, application, piped, read};
use crate::support::deploy;

const REDIS: &str = "paasmaker.service.redis";

#[tokio::test]
async fn offered_servers_are_reached_with_tls_and_never_again_without() -> Result<()> {
    let dev = DevProcess::start_isolated().await?;

    check_postgres(&dev).await.context("PostgreSQL")?;
    check_mariadb(&dev).await.context("MariaDB")?;
    check_redis(&dev).await.context("Redis")?;

    dev.mark_passed();
    Ok(())
}

async fn check_postgres(dev: &DevProcess) -> Result<()> {
    let mut server = servers::postgres().await?;
    let pem = server.write_certificate()?;
    let rules = server.directory().join("only-tls.conf");
    fs::write(&rules, "hostssl all all all scram-sha-256\n")?;
    let only_tls = [
        "-cssl=on".to_owned(),
        format!("-cssl_cert_file={pem}"),
        format!("-cssl_key_file={pem}"),
        format!("-chba_file={}", rules.display()),
    ];
    server.restart_with(&only_tls).await?;

    offer_with_tls(dev, &server, POSTGRES, "admin").await?;
    deploy(dev, &application("shop", POSTGRES, COUNT_IN_POSTGRES)?).await?;
    check_loss_of_tls(dev, &mut server, "shop", POSTGRES).await
}

async fn check_mariadb(dev: &DevProcess) -> Result<()> {
    let mut server = servers::mariadb().await?;
    // This waits until the server has started, and can be stopped.
    server.offer(dev, MYSQL, "admin").await?;
    let pem = server.write_certificate()?;
    let only_tls = [format!("--ssl-cert={pem}"), format!("--ssl-key={pem}"), "--require-secure-transport".to_owned()];
    server.restart_with(&only_tls).await?;

    offer_with_tls(dev, &server, MYSQL, "admin").await?;
    deploy(dev, &application("blog", MYSQL, COUNT_IN_MYSQL)?).await?;
    check_loss_of_tls(dev, &mut server, "blog", MYSQL).await
}

async fn check_redis(dev: &DevProcess) -> Result<()> {
    let mut server = servers::redis().await?;
    let pem = server.write_certificate()?;
    let port = server.port;
    let only_tls =
        format!("--port 0 --tls-port {port} --tls-cert-file {pem} --tls-key-file {pem} --tls-auth-clients no");
    let arguments: Vec<String> = only_tls.split(' ').map(str::to_owned).collect();
    server.restart_with(&arguments).await?;

    offer_with_tls(dev, &server, REDIS, "default").await?;
    deploy(dev, &application("cache", REDIS, "true")?).await?;

    let services: Value = serde_json::from_str(&read(dev, "cache", "/services").await?)?;
    assert!(services["db"]["url"].as_str().is_some_and(|url| url.starts_with("rediss://")));
    piped(dev, &["service", "export", "cache", "db"], None, "keys").await
}

async fn offer_with_tls(dev: &DevProcess, server: &Server, plugin: &str, user: &str) -> Result<()> {
    // The first offer may have been made while the server was still starting.
    for _ in 0..2 {
        server.offer(dev, plugin, user).await?;
    }

    let offers = dev.pm(&["offer", "list"]).await?.success()?.stdout;
    ensure!(offers.contains(&format!(":{} (TLS)", server.port)), "{offers}");
    Ok(())
}

/// Exports with TLS, turns it off at the server, and checks that only `--tls-optional` allows plain text.
async fn check_loss_of_tls(dev: &DevProcess, server: &mut Server, name: &str, plugin: &str) -> Result<()> {
    let export = ["service", "export", name, "db"];
    assert_eq!(read(dev, name, "/count").await?, "1");
    piped(dev, &export, None, "dump.sql").await?;

    server.restart_with(&[]).await?;
    let config = dev.directory().join("config");
    let port = server.port.to_string();
    let add = ["offer", "add", plugin, "--host", "127.0.0.1", "--port", &port, "--user", "admin"];
    eventually("the offer still requires TLS", || async {
        let output = PmOutput::with_input(&config, &add, PASSWORD).await.ok()?;
        output.stderr.contains("--tls-optional").then_some(())
    })
    .await?;
    assert!(piped(dev, &export, None, "dump.sql").await.is_err());

    let add_optional = [&add[..], &["--tls-optional"]].concat();
    eventually("the server is reached without TLS", || async {
        PmOutput::with_input(&config, &add_optional, PASSWORD).await.ok()?.success().ok()
    })
    .await?;
    Ok(())
}
