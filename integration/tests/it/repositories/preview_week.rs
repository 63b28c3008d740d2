//! A week of pull requests, with a real Gitea, and an authority that has the limits of Let's Encrypt.

use std::collections::BTreeSet;
use std::net::TcpListener;

use anyhow::{Context as _, Result};
use common::api::repositories::RepositoryView;
use integration::{DevOptions, DevProcess, eventually};
use reqwest::Certificate;
use serde_json::json;
use testing::{need, require};

use super::gitea::{Gitea, REPOSITORY};
use crate::certificates::authority::Authority;
use crate::support::{http_client, pm_line};

const CLUSTER: &str = "apps.example.test";
const PRODUCTION: &str = "web.shop.default.apps.example.test";
const DAYS: u64 = 6;
const PULL_REQUESTS_PER_DAY: u64 = 10;

/// A site whose release command migrates the outside database, if it has the address.
const MANIFEST: &str = r#"
manifest: {format: 1}
application:
  name: shop
  release: {commands: ['[ -z "$DATABASE_URL" ] || [[ $PM_METADATA != *shop-pr-* ]] || : > /dev/tcp/127.0.0.1/OUTSIDE']}
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}
"#;

struct Week {
    dev: DevProcess,
    gitea: Gitea,
    authority: Authority,
    /// The stand-in for production's database.
    outside: TcpListener,
    /// The hostnames that previews have had.
    hostnames: BTreeSet<String>,
}

impl Week {
    async fn begin() -> Result<Self> {
        let batches = [1, 26, 51].map(|first| format!("p{first}.previews.{CLUSTER}"));
        let hosts = [&batches[..], &[PRODUCTION.to_owned(), format!("paasmaker.{CLUSTER}")]].concat();
        let options = DevOptions { https: true, hosts, intervals: "repository_poll=3000", ..DevOptions::default() };
        let dev = DevProcess::start_with(options).await?;
        let gitea = Gitea::start(&dev).await?;
        let authority = Authority::start_with_limits(&dev).await?;
        authority.is_used_by(&dev).await?;
        pm_line(&dev, &format!("cluster hostname {CLUSTER}")).await?;

        let outside = TcpListener::bind("127.0.0.1:0")?;
        outside.set_nonblocking(true)?;
        let port = outside.local_addr()?.port();
        pm_line(&dev, &format!("env set shop DATABASE_URL <<< postgres://shop:live@127.0.0.1:{port}/shop")).await?;
        gitea.push_file("manifest.yml", &MANIFEST.replace("OUTSIDE", &port.to_string())).await?;
        gitea.push_file("site/index.html", "main").await?;
        gitea.connect(&dev, "week", "--pull-requests --public-previews").await?;
        pm_line(&dev, "repository previews shop --sleep 5s").await?;

        let week = Self { dev, gitea, authority, outside, hostnames: BTreeSet::new() };
        week.set_webhook(true).await?;
        Ok(week)
    }

    /// Gitea does not trust the authority, so its webhook goes straight to the API.
    async fn set_webhook(&self, is_active: bool) -> Result<()> {
        let hook = &self.gitea.hooks().await?[0];
        let (_, id) = hook["config"]["url"].as_str().and_then(|url| url.rsplit_once('/')).context("it has a URL")?;
        let url = format!("{}/v1/hooks/{id}", self.dev.api()?.trim_end_matches('/'));
        let change = json!({ "active": is_active, "events": ["push", "pull_request"], "config": { "url": url } });
        self.gitea.send("PATCH", &format!("{REPOSITORY}/hooks/{}", hook["id"]), &change).await.map(drop)
    }

    /// Waits until a browser that trusts only the authority gets this page.
    async fn expect_page(&self, hostname: &str, text: &str) -> Result<()> {
        let root = Certificate::from_pem(self.authority.root().await?.as_bytes())?;
        let address = self.dev.https()?;
        let client = http_client().resolve(hostname, address).tls_certs_only([root]).build()?;
        let url = format!("https://{hostname}:{}/", address.port());
        let page = || async { (client.get(&url).send().await.ok()?.text().await.ok()? == text).then_some(()) };
        eventually(&format!("{hostname} says {text}"), page).await
    }

    /// Waits until a pull request's comment names a new hostname, at which its page is.
    async fn expect_preview(&mut self, number: u64, text: &str) -> Result<()> {
        let comment = self.gitea.comment_with(number, "runs at").await?;
        let (_, url) = comment.split_once("://").context("the comment has a URL")?;
        let hostname = url.split([':', '/']).next().unwrap_or_default();

        assert!(comment.contains("`pm repository previews shop DATABASE_URL`"), "{comment}");
        assert!(self.hostnames.insert(hostname.to_owned()), "{hostname} was used before");
        self.expect_page(hostname, text).await
    }

    /// Opens the pull requests of a day, and ships a fix while they are deployed. Returns their numbers.
    async fn work(&mut self, day: u64) -> Result<Vec<u64>> {
        let mut numbers = Vec::new();
        for idea in 0..PULL_REQUESTS_PER_DAY {
            let branch = format!("idea-{day}-{idea}");
            numbers.push(self.gitea.open(&branch, "site/index.html", &branch).await?);
        }

        let fix = format!("fix {day}");
        self.gitea.push_file("site/index.html", &fix).await?;
        if day == 3 {
            self.dev.kill().await?;
            self.dev.spawn()?;
            self.dev.ready().await?;
        }
        self.expect_page(PRODUCTION, &fix).await?;

        for (idea, number) in numbers.iter().enumerate() {
            self.expect_preview(*number, &format!("idea-{day}-{idea}")).await?;
        }
        Ok(numbers)
    }

    async fn wait_for_previews(&self, count: usize) -> Result<()> {
        eventually(&format!("there are {count} previews"), || async {
            let workspaces = pm_line(&self.dev, "workspace list").await.ok()?.stdout;
            (workspaces.matches("shop-pr-").count() == count).then_some(())
        })
        .await
    }
}

#[tokio::test]
async fn sixty_pull_requests_get_trusted_previews_and_nothing_is_left_of_the_closed_ones() -> Result<()> {
    require(&[need::ROOT, need::GITEA, need::PEBBLE]);
    let mut week = Week::begin().await?;

    for day in 0..DAYS {
        // On two days, the cluster learns of everything only from its polls.
        week.set_webhook(day % 3 != 1).await?;
        let numbers = week.work(day).await?;
        if day + 1 < DAYS {
            for number in numbers {
                week.gitea.close(number).await?;
            }
            week.wait_for_previews(0).await?;
        }
    }

    // The eleventh displaces one, which comes back with the command in its comment.
    let extra = week.gitea.open("extra", "site/index.html", "extra").await?;
    week.expect_preview(extra, "extra").await?;
    let displaced = eventually("a preview is displaced", || async {
        let view: RepositoryView = pm_line(&week.dev, "repository show shop --format json").await.ok()?.json().ok()?;
        Some(view.previews?.pull_requests.iter().find(|preview| !preview.status.has_preview())?.pull_request)
    })
    .await?;
    let command = format!("repository fetch shop --pull-request {displaced}");
    week.gitea.comment_with(displaced, &format!("`pm {command}`")).await?;
    pm_line(&week.dev, &command).await?;
    week.expect_preview(displaced, &format!("idea-{}-{}", DAYS - 1, (displaced - 1) % PULL_REQUESTS_PER_DAY)).await?;
    week.wait_for_previews(10).await?;

    for number in extra - PULL_REQUESTS_PER_DAY..=extra {
        week.gitea.close(number).await?;
    }
    week.wait_for_previews(0).await?;
    week.gitea.comment_with(extra, "the pull request is closed").await?;

    let orders = week.authority.orders()?;
    assert_eq!(orders.iter().filter(|names| names.contains(".previews.")).count(), 3, "{orders:#?}");
    assert!(orders.iter().all(|names| !names.contains("-pr-")), "{orders:#?}");
    assert!(week.outside.accept().is_err(), "a preview has connected to production's database");
    assert_eq!(pm_line(&week.dev, "workspace list").await?.stdout.lines().count(), 2);
    week.dev.mark_passed();
    Ok(())
}
