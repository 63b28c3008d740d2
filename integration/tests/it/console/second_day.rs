//! The forms that a first day does not need, with real servers behind them.

use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use integration::{DevProcess, PortRange};
use serde_json::json;
use testing::{need, require};

use super::{invite, run_script, scripts_dir};
use crate::certificates::dns;
use crate::databases::bucket;
use crate::images::registry::Registry;
use crate::notifications::Receivers;
use crate::repositories::Forge;

/// Starts a cluster and invites an administrator. Returns the cluster, the console's address, and the invitation.
async fn start() -> Result<(DevProcess, String, String)> {
    require(&[need::NODE, need::CHROMIUM, need::PLAYWRIGHT]);
    let dev = DevProcess::start().await?;
    let base = format!("http://paasmaker.localhost:{}", dev.router()?.port());
    let invitation = invite(&dev, "grace").await?;
    Ok((dev, base, invitation))
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn administration_needs_only_a_browser() -> Result<()> {
        require(&[need::KNOT]);
        let (dev, base, invitation) = start().await?;
        let receivers = Receivers::start("127.0.0.1").await?;
        let ports = PortRange::take()?;
        let dns_port = *ports.ports().start();
        let _name_server = dns::start_name_server(dev.directory(), dns_port)?;
        let buckets = dev.directory().join("buckets");
        fs::create_dir_all(buckets.join("backups"))?;
        let servers = json!({
            "bucket": format!("http://{}", bucket::serve_at(&buckets, Ipv4Addr::LOCALHOST).await?),
            "accessKey": bucket::ACCESS_KEY,
            "secretKey": bucket::SECRET,
            "http": receivers.http,
            "smtp": receivers.smtp,
            "dns": format!("127.0.0.1:{dns_port}"),
            "dnsKey": dns::KEY,
        });

        run_script("administration", &dev, &[&base, &invitation, &servers.to_string()]).await?;

        receivers.wait_for("ops@example.com", "").await?;
        receivers.wait_for("/heartbeat", "").await?;
        dev.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn second_day_needs_only_a_browser() -> Result<()> {
        require(&[need::POSTGRES]);
        let (dev, base, invitation) = start().await?;
        let receivers = Receivers::start("127.0.0.1").await?;

        run_script("second-day", &dev, &[&base, &invitation, &receivers.http]).await?;

        ensure!(!receivers.received_at("/drain").is_empty());
        dev.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn images_and_repositories_need_only_a_browser() -> Result<()> {
        let registry = Registry::start().await?;
        for tag in ["1", "2"] {
            let site = format!(
                "FROM library/busybox:1\nRUN mkdir /srv && echo version {tag} >/srv/index.html\nEXPOSE 80\n\
                 CMD exec httpd -f -h /srv"
            );
            registry.push(&format!("library/site:{tag}"), &site).await?;
        }

        let (dev, base, invitation) = start().await?;
        let forge = Forge::start(&dev).await?;
        fs::copy(scripts_dir().join("app.py"), forge.work_tree().join("serve.py"))?;
        fs::remove_file(forge.work_tree().join("manifest.yml"))?;
        forge.push("main", "Name no program").await?;

        run_script("sources", &dev, &[&base, &invitation, &registry.host, &forge.url]).await?;

        dev.mark_passed();
        Ok(())
    }
}
