//! A repository is fetched over SSH, with a deploy key.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, eventually};
use testing::{need, require};
use tokio::process::{Child, Command};

use super::{Forge, wait_for_body};
use crate::support::pm_line;

/// An SSH server that runs as the test's user, and accepts one key.
struct Ssh {
    port: u16,
    key: PathBuf,
    _server: Child,
}

impl Ssh {
    async fn start(directory: &Path) -> Result<Self> {
        fs::create_dir_all(directory)?;
        let (host, key) = (directory.join("host"), directory.join("key"));
        for key in [&host, &key] {
            let mut keygen = Command::new("ssh-keygen");
            keygen.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(key);
            ensure!(keygen.status().await?.success(), "no key was made");
        }
        // It separates its privileges there.
        fs::create_dir_all("/run/sshd").unwrap_or_default();
        let ports = integration::PortRange::take()?;
        let port = *ports.ports().start();
        let mut server = Command::new(need::SSHD.path());
        server.args(["-D", "-e", "-f", "/dev/null", "-p", &port.to_string()]);
        server.arg("-h").arg(&host);
        for option in [
            "ListenAddress=127.0.0.1".to_owned(),
            "PidFile=none".to_owned(),
            "StrictModes=no".to_owned(),
            "PasswordAuthentication=no".to_owned(),
            format!("AuthorizedKeysFile={}", key.with_extension("pub").display()),
        ] {
            server.args(["-o", &option]);
        }
        let server = server.stderr(Stdio::null()).kill_on_drop(true).spawn()?;
        eventually("the server listens", || async { tokio::net::TcpStream::connect(("127.0.0.1", port)).await.ok() })
            .await?;
        Ok(Self { port, key, _server: server })
    }
}

#[tokio::test]
async fn repository_is_fetched_with_a_deploy_key() -> Result<()> {
    require(&[need::SSHD]);
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    let ssh = Ssh::start(&dev.directory().join("ssh")).await?;
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid())?;
    let user = user.context("the user has a name")?.name;
    let shop = forge.directory.join("acme/shop.git");
    let url = format!("ssh://{user}@127.0.0.1:{}{}", ssh.port, shop.display());

    let unknown = ["repository", "connect", "shop", &url];
    let keygen = dev.pm(&unknown).await?.success()?.stdout;
    assert!(keygen.contains("ssh-ed25519 "), "{keygen}");
    let refused = dev.pm(&["repository", "fetch", "shop"]).await?.failure()?;
    assert!(refused.stderr.contains("Permission denied"), "{}", refused.stderr);

    let key = ssh.key.to_str().context("the name is UTF-8")?;
    let known = [&unknown[..], &["--key", key]].concat();
    dev.pm(&known).await?.success()?;
    wait_for_body(&dev, "first").await?;

    let renewed = pm_line(&dev, "repository credentials shop").await?.stdout;
    assert!(renewed.contains("ssh-ed25519 "), "{renewed}");
    dev.pm(&["repository", "fetch", "shop"]).await?.failure()?;
    pm_line(&dev, &format!("repository credentials shop --key {key}")).await?;
    pm_line(&dev, "repository fetch shop").await?;
    dev.mark_passed();
    Ok(())
}
