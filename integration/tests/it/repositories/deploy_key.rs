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
        let host_key = directory.join("host");
        let key = directory.join("key");
        for key in [&host_key, &key] {
            let mut keygen = Command::new("ssh-keygen");
            keygen.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(key);
            ensure!(keygen.status().await?.success(), "no key was made");
        }

        // `sshd` separates its privileges in this directory. It does so only as root, so other users may fail here.
        fs::create_dir_all("/run/sshd").unwrap_or_default();
        let ports = integration::PortRange::take()?;
        let port = *ports.ports().start();
        let mut server = Command::new(need::SSHD.path());
        server.args(["-D", "-e", "-f", "/dev/null", "-p", &port.to_string()]);
        server.arg("-h").arg(&host_key);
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
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid())?.context("the user has a name")?.name;
    let shop = forge.directory.join("acme/shop.git");
    let url = format!("ssh://{user}@127.0.0.1:{}{}", ssh.port, shop.display());

    let connect = ["repository", "connect", "shop", &url];
    let output = dev.pm(&connect).await?.success()?.stdout;
    assert!(output.contains("ssh-ed25519 "), "{output}");
    let refused = dev.pm(&["repository", "fetch", "shop"]).await?.failure()?;
    assert!(refused.stderr.contains("Permission denied"), "{}", refused.stderr);

    let key = ssh.key.to_str().context("the name is UTF-8")?;
    let connect_with_key = [&connect[..], &["--key", key]].concat();
    dev.pm(&connect_with_key).await?.success()?;
    wait_for_body(&dev, "first").await?;

    let renewed = pm_line(&dev, "repository credentials shop").await?.stdout;
    assert!(renewed.contains("ssh-ed25519 "), "{renewed}");
    dev.pm(&["repository", "fetch", "shop"]).await?.failure()?;
    pm_line(&dev, &format!("repository credentials shop --key {key}")).await?;
    pm_line(&dev, "repository fetch shop").await?;
    dev.mark_passed();
    Ok(())
}
