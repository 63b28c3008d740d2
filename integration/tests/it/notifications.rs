//! Notifications arrive at real receivers: in every format, once per cause, and also if the leader dies.

use std::path::Path;

use anyhow::{Result, ensure};
use common::api::notifications::{ChannelView, Notification};
use integration::{DevOptions, DevProcess, PmOutput, TestApp, eventually};
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;
use testing::{need, require};
use tokio::process::{Child, Command};

use crate::support::{deploy, write_certificate};

/// Debian's packages are installed for this Python.
const PYTHON: &str = "/usr/bin/python3";

/// An HTTP server and an SMTP server.
pub(crate) struct Receivers {
    directory: TempDir,
    pub(crate) http: String,
    pub(crate) smtp: String,
    /// The URLs of the servers with STARTTLS and with TLS.
    secure_smtp: [String; 2],
    _process: Child,
}

/// A message that has arrived.
#[derive(Debug, Deserialize)]
pub(crate) struct Received {
    to: String,
    id: String,
    pub(crate) body: String,
}

impl Receivers {
    pub(crate) async fn start(address: &str) -> Result<Self> {
        require(&[need::AIOSMTPD]);
        let directory = tempfile::tempdir()?;
        write_certificate(directory.path())?;

        let process = Command::new(PYTHON)
            .args(["-c", include_str!("notifications/receivers.py"), address])
            .arg(directory.path())
            .kill_on_drop(true)
            .spawn()?;
        let [http, smtp, starttls, tls]: [u16; 4] = eventually("the receivers listen", || async {
            serde_json::from_slice(&std::fs::read(directory.path().join("ports")).ok()?).ok()
        })
        .await?;

        Ok(Self {
            http: format!("http://{address}:{http}"),
            smtp: format!("smtp://{address}:{smtp}"),
            secure_smtp: [format!("smtp://localhost:{starttls}"), format!("smtps://localhost:{tls}")],
            directory,
            _process: process,
        })
    }

    /// Adds a channel that delivers to `path`; `arguments` follow `pm notify add`.
    pub(crate) async fn add(&self, logins: &Path, path: &str, arguments: &[&str]) -> Result<PmOutput> {
        let arguments = [&["notify", "add"], arguments].concat();
        PmOutput::with_input(logins, &arguments, &format!("{}{path}\r\n", self.http)).await
    }

    /// The file whose presence makes the HTTP server refuse everything.
    pub(crate) fn outage_file(&self) -> std::path::PathBuf {
        self.directory.path().join("closed")
    }

    /// The messages that have arrived at a path or an email address.
    pub(crate) fn received_at(&self, to: &str) -> Vec<Received> {
        // The file does not exist until the first message arrives.
        let text = std::fs::read_to_string(self.directory.path().join("received")).unwrap_or_default();
        text.lines()
            .filter_map(|line| serde_json::from_str::<Received>(line).ok())
            .filter(|message| message.to.starts_with(to))
            .collect()
    }

    /// Waits for a message with these words, and returns it.
    pub(crate) async fn wait_for(&self, to: &str, words: &str) -> Result<Received> {
        eventually(&format!("{to} gets `{words}`"), || async {
            self.received_at(to).into_iter().find(|message| message.body.contains(words) || message.to.contains(words))
        })
        .await
    }
}

/// A site whose build prints something that chats could take for markup, and fails.
pub(crate) fn broken_app(name: &str) -> Result<TestApp> {
    let mut site = TestApp::site(name, "never")?;
    site.prepare(&["echo 'no module <!channel> ``` é'; exit 3"])?;
    Ok(site)
}

/// Adds a channel of every kind that covers `shop`, and a ninth for `blog`.
async fn add_channels(dev: &DevProcess, receivers: &Receivers) -> Result<()> {
    let logins = dev.config_home();
    let email = ["notify", "add", "email", "ops@example.com"];
    ensure!(dev.pm(&email).await?.failure()?.stderr.contains("pm notify mail-server"));
    let server = ["notify", "mail-server", &receivers.smtp, "--from", "Paasmaker <pm@example.com>"];
    dev.pm(&server).await?.success()?;
    dev.pm(&email).await?.success()?;

    for kind in ["slack", "mattermost", "discord", "teams", "telegram", "ntfy", "webhook"] {
        let path = format!("/{kind}/s3cret?chat_id=-7");
        receivers.add(&logins, &path, &[kind, "--app", "shop"]).await?.success()?;
    }
    receivers.add(&logins, "/blog", &["webhook", "--app", "blog"]).await?.success()?;

    Ok(())
}

/// Checks the message about the deployment of [`broken_app`] at every receiver.
async fn check_formats(receivers: &Receivers) -> Result<()> {
    let title = "default/shop: the deployment of release 2 failed";
    for (to, pointer, expected) in [
        ("/slack", "/text", "&lt;!channel&gt; ''' é"),
        ("/mattermost", "/text", "< !channel> ''' é"),
        ("/discord", "/content", "Release 1 stays current"),
        ("/teams", "/attachments/0/content/body/1/inlines/0/text", "pm job follow"),
        ("/telegram", "/chat_id", "-7"),
        ("/webhook", "/output", "no module <!channel> ``` é"),
    ] {
        let body: Value = serde_json::from_str(&receivers.wait_for(to, title).await?.body)?;
        let field = body.pointer(pointer).and_then(Value::as_str);
        ensure!(field.is_some_and(|text| text.contains(expected)), "{to}: {body}");
    }

    ensure!(receivers.wait_for("/ntfy", "no module").await?.to.contains("title=default%2Fshop"));
    let mail = receivers.wait_for("ops@", title).await?;
    ensure!(mail.body.contains("no module <!channel> ``` é") && mail.id.ends_with("@example.com>"), "{mail:?}");

    Ok(())
}

#[tokio::test]
async fn email_uses_tls_and_authentication_and_server_replies_stay_private() -> Result<()> {
    let receivers = Receivers::start("127.0.0.1").await?;
    let options =
        DevOptions { trusted: Some(receivers.directory.path().join("certificate.pem")), ..DevOptions::default() };
    let dev = DevProcess::start_with(options).await?;
    let set_server = async |url: &str, password: &str| {
        let arguments = ["notify", "mail-server", url, "--from", "pm@example.com", "--user", "pm"];
        PmOutput::with_input(&dev.config_home(), &arguments, password).await?.success()
    };
    let refusal = async |channel| {
        let tested = dev.pm(&["notify", "test", channel]).await?;
        anyhow::Ok(tested.failure()?.stderr)
    };

    set_server(&receivers.smtp, "s3cret").await?;
    for address in ["ops@example.com", "nobody@example.com"] {
        dev.pm(&["notify", "add", "email", address]).await?.success()?;
    }
    ensure!(refusal("1").await?.contains("no connection"), "a password needs TLS");

    for url in &receivers.secure_smtp {
        set_server(&url.replace("localhost", "127.0.0.1"), "s3cret").await?;
        ensure!(refusal("1").await?.contains("no connection"), "the certificate has another name");
        set_server(url, "wrong").await?;
        ensure!(refusal("1").await?.contains("responded with 535"));
        set_server(url, "s3cret").await?;
        dev.pm(&["notify", "test", "1"]).await?.success()?;
    }

    ensure!(receivers.received_at("ops@").len() == 2);
    let refused = refusal("2").await?;
    ensure!(refused.contains("550") && !refused.contains("ldap.internal"), "{refused}");
    let log = std::fs::read_to_string(dev.data().join("pm.log"))?;
    ensure!(log.contains("ldap.internal") && !log.contains("s3cret"));
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn finished_deployment_reports_request_counts_during_the_switchover() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy(&dev, &TestApp::site("shop", "one")?).await?;
    let load = dev.load(&DevProcess::host("shop"), 1)?;
    eventually("the requests are in the statistics", || async {
        let top: Value = dev.pm(&["top", "--format", "json"]).await.ok()?.json().ok()?;
        top["series"][0]["points"].as_array()?.iter().any(|point| point["requests"].as_u64() > Some(10)).then_some(())
    })
    .await?;

    let output = dev.pm(&["deploy", TestApp::site("shop", "two")?.argument()?]).await?.success()?.stderr;

    let tally = load.stop().await;
    let line = output.lines().find_map(|line| line.strip_suffix(" requests during the switch, 0 failed"));
    let count = line.and_then(|count| count.replace(',', "").parse::<u64>().ok());
    ensure!(count.is_some_and(|count| (1..tally.answered).contains(&count)), "{output}");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn failed_deployment_and_its_resolution_are_reported_in_every_format() -> Result<()> {
        let receivers = Receivers::start("127.0.0.1").await?;
        let dev = DevProcess::start().await?;
        for name in ["shop", "blog"] {
            deploy(&dev, &TestApp::site(name, "one")?).await?;
        }
        add_channels(&dev, &receivers).await?;

        dev.pm(&["deploy", broken_app("shop")?.argument()?]).await?.failure()?;

        check_formats(&receivers).await?;

        deploy(&dev, &TestApp::site("shop", "two")?).await?;

        let resolved: Notification = serde_json::from_str(&receivers.wait_for("/webhook", "Resolved").await?.body)?;
        ensure!(
            resolved.is_over && receivers.received_at("/webhook")[0].body.contains(&resolved.cause),
            "{resolved:?}"
        );
        ensure!(receivers.received_at("/webhook").len() == 2 && receivers.received_at("/blog").is_empty());

        dev.pm(&["notify", "test", "9"]).await?.success()?;
        ensure!(receivers.received_at("/blog").len() == 1);

        std::fs::write(receivers.outage_file(), "")?;
        let refused = dev.pm(&["notify", "test", "9"]).await?.failure()?.stderr;
        ensure!(refused.contains("responded with 503"), "{refused}");

        let listed = dev.pm(&["notify", "list", "--format", "json"]).await?.success()?;
        ensure!(listed.json::<Vec<ChannelView>>()?.len() == 9);
        let audit = dev.pm(&["audit"]).await?.success()?.stdout;
        for text in [listed.stdout, audit, std::fs::read_to_string(dev.data().join("pm.log"))?] {
            ensure!(!text.contains("s3cret"), "{text}");
        }
        dev.mark_passed();
        Ok(())
    }
}
