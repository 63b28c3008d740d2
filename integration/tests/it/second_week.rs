//! The things that a site needs after its first page: a domain, mail, time zones, and tabs that stay open.

mod chores;
mod open_tabs;

use anyhow::Result;
use integration::{DevProcess, TestApp, eventually};
use serde_json::json;
use testing::{need, require};

use crate::catalog::site::Site;
use crate::needs::{assert_has, write};
use crate::notifications::Receivers;
use crate::support::deploy;

/// Runs a shell's command line in which `pm` talks to this cluster.
async fn run(dev: &DevProcess, line: &str) -> Result<String> {
    Site::Dev(dev).run(line).await
}

/// Counts its visits in a session, and sends a mail at `/?mail`.
const PHP_PAGE: &str = r#"<?php
session_start();
echo $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1, ' ', ini_get('upload_max_filesize');
if (isset($_GET['mail'])) echo mail('ann@example.com', 'Reset', "Hello\n.\nAnn") ? ' sent' : ' failed';
"#;

mod gate {
    use super::*;

    /// G2, H12
    #[tokio::test]
    async fn url_follows_the_first_domain_from_the_next_release_on() -> Result<()> {
        let dev = DevProcess::start().await?;
        let mut application = TestApp::command("shop", "python3 -m http.server %(port)d")?;
        application.startup(&[r#"printf %s "$SITE_URL" >index.html"#])?;
        deploy(&dev, application.set("/application/env", json!({ "SITE_URL": "${{app.url}}" }))?).await?;
        let generated = DevProcess::host("shop");
        let url = async || anyhow::Ok(dev.get(&generated, "/").await?.text());

        let added = run(&dev, "pm domain add shop shop.localhost; pm domain add shop a-customer.localhost").await?;
        assert_has(&added, &["`shop.localhost` becomes its URL with the next release, which `pm restart shop` makes"]);
        assert_has(&url().await?, &[&generated]);

        run(&dev, "pm env set shop A=1").await?;
        assert_has(&url().await?, &["//shop.localhost"]);
        assert_eq!(run(&dev, "pm env get shop SITE_URL").await?.trim(), url().await?);

        run(&dev, "pm domain add shop www.localhost --primary; pm restart shop").await?;
        assert_has(&url().await?, &["//www.localhost"]);
        assert_has(&run(&dev, "pm app export shop").await?, &["primary: true"]);

        run(&dev, "pm domain add shop www.localhost --no-primary; pm restart shop").await?;
        assert_has(&url().await?, &[&generated]);
        assert_has(&run(&dev, "pm cluster status || true").await?, &["pm domain add shop www.localhost --primary"]);
        dev.mark_passed();
        Ok(())
    }

    /// G12
    #[tokio::test]
    async fn php_sends_mail_keeps_its_sessions_and_follows_the_limit_for_bodies() -> Result<()> {
        require(&[need::PHP_FPM]);
        let dev = DevProcess::start().await?;
        let receivers = Receivers::start("127.0.0.1").await?;
        run(&dev, &format!("pm deploy {}", write(&dev, "shop", &[("index.php", PHP_PAGE)])?)).await?;
        let request =
            format!("curl -sS -b jar -c jar -H 'Host: {}' http://{}", DevProcess::host("shop"), dev.router()?);
        let get = async |query: &str| run(&dev, &format!("{request}/?{query}")).await;

        assert_eq!(get("mail").await?, "1 256M failed");
        let status = async || run(&dev, "pm status shop").await.ok();
        eventually("it is reported", async || status().await.filter(|text| text.contains("pm env set shop SMTP_URL")))
            .await?;
        assert_has(&run(&dev, "pm logs shop").await?, &["no mail server is set"]);

        run(&dev, &format!("pm env set shop SMTP_URL={}?from=shop@example.com", receivers.smtp)).await?;
        run(&dev, "pm set shop limits.body=1G").await?;
        assert_eq!(get("mail").await?, "2 1024M sent");
        run(&dev, r#"pm run shop -- php -r 'exit(mail("ann@example.com", "Cron", "") ? 0 : 1);'"#).await?;

        let bodies = Vec::from_iter(receivers.received_at("ann@example.com").into_iter().map(|mail| mail.body));
        assert_eq!(
            Vec::from_iter(bodies.iter().map(|body| body.trim().replace('\r', ""))),
            ["Reset\nHello\n.\nAnn", "Cron"]
        );
        assert!(status().await.is_some_and(|text| !text.contains("mail was not sent")));
        dev.mark_passed();
        Ok(())
    }
}
