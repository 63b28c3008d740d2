//! The shop is behind a login, so no anonymous page shows what a migration breaks. The verdict is right all the same,
//! and promotions and rollbacks heed it.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use common::api::rehearsals::{ProblemKind, Rehearsal, Verdict};
use integration::{DevProcess, PmOutput, eventually};

use super::project::{ACCESS_LOG, APP, Engine, PAGES, Project, Release, python, wait_for_access_log};
use crate::needs::assert_has;
use crate::support::pm_line;

/// The value of the cookie that logs a visitor in.
const SESSION: &str = "d41d8cd98f00b204";

/// A development cluster with the shop, its orders, and the visits of a user who is logged in.
struct PrivateShop {
    dev: DevProcess,
    project: Project,
}

impl PrivateShop {
    async fn open(engine: Engine) -> Result<Self> {
        engine.require();
        let dev = DevProcess::start_isolated().await?;
        let mut project = Project::new(dev.directory().join("project"), engine);
        project.variables.insert("SESSION", SESSION.to_owned());
        project.migrates_at_start = matches!(engine, Engine::Sqlite);

        dev.pm(&["deploy", project.write(Release::First)?]).await?.success()?;
        pm_line(&dev, &format!("run {APP} -- {} data.py fill 100", python())).await?;
        let shop = Self { dev, project };
        shop.use_and_back_up().await?;
        Ok(shop)
    }

    async fn use_and_back_up(&self) -> Result<()> {
        // The cluster begins to count a release's statements a moment after its switch, so the backup comes first.
        pm_line(&self.dev, "service backup shop --all").await?;

        for page in PAGES {
            ensure!(self.status_of(page)? == "200", "{page}");
        }
        wait_for_access_log(async || self.dev.pm(&ACCESS_LOG).await).await
    }

    /// The status of a page for the user who is logged in.
    fn status_of(&self, path: &str) -> Result<String> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--output", "/dev/null", "--write-out", "%{http_code}"]);
        curl.args(["--cookie", &format!("session={SESSION}"), "--header", &format!("Host: {}", DevProcess::host(APP))]);
        Ok(String::from_utf8(curl.arg(format!("http://{}{path}", self.dev.router()?)).output()?.stdout)?)
    }

    async fn store_login(&self, cookie: &str) -> Result<PmOutput> {
        PmOutput::with_input(&self.dev.config_home(), &["release", "login", APP], cookie).await
    }

    async fn rehearse(&self, release: Release) -> Result<Rehearsal> {
        self.rehearse_with(&["deploy", "--rehearse", self.project.write(release)?]).await
    }

    /// Locks are not the subject here, and a busy machine makes them longer.
    async fn rehearse_with(&self, command: &[&str]) -> Result<Rehearsal> {
        let output = self.dev.pm(&[command, &["--max-lock", "1m", "--format", "json"]].concat()).await?;
        ensure!(!output.stdout.contains(SESSION), "the results have the login");
        output.json().with_context(|| output.stderr.clone())
    }

    /// Runs the command of `pm` that a message has between backticks, and that begins with these words.
    async fn follow_advice(&self, message: &str, start: &str) -> Result<()> {
        let command = message.split('`').find(|part| part.starts_with(start)).with_context(|| message.to_owned())?;
        pm_line(&self.dev, &format!("{} --yes", command.trim_start_matches("pm "))).await.map(drop)
    }
}

fn messages(rehearsal: &Rehearsal) -> String {
    rehearsal.problems.iter().map(|problem| format!("{}: {}\n", problem.message, problem.output)).collect()
}

/// Rehearses the careless release, and returns its results after all its changes were accepted.
async fn careless_release_fails_without_a_login(shop: &PrivateShop) -> Result<Rehearsal> {
    let failed = shop.rehearse(Release::Careless).await?;

    assert_eq!(failed.verdict, Some(Verdict::Failed), "{failed:#?}");
    assert_has(
        &messages(&failed),
        &[
            "the column `orders_order.coupon` is gone or renamed, but release 1 names it in orders/models.py:10",
            "the column `orders_order.tax` is newly required without a default",
            "the table `orders_order` has lost 40 of its 100 rows",
        ],
    );
    assert_has(&failed.untried.join("\n"), &["2 of 4 pages, which are behind a login", "`pm release login shop`"]);

    let accept = "release rehearse shop 2 --accept orders_order.coupon --accept orders_order.tax --accept orders_order";
    shop.rehearse_with(&Vec::from_iter(accept.split(' '))).await
}

#[tokio::test]
async fn schema_of_mariadb_fails_a_release_until_its_changes_are_accepted() -> Result<()> {
    let shop = PrivateShop::open(Engine::MariaDb).await?;

    let accepted = careless_release_fails_without_a_login(&shop).await?;

    assert_eq!(accepted.verdict, Some(Verdict::Passed), "{accepted:#?}");
    pm_line(&shop.dev, "release promote shop 2").await?;
    shop.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn schema_of_sqlite_is_compared_after_a_release_has_migrated_at_its_start() -> Result<()> {
    let shop = PrivateShop::open(Engine::Sqlite).await?;

    let accepted = careless_release_fails_without_a_login(&shop).await?;

    assert_eq!(accepted.verdict, Some(Verdict::Passed), "{accepted:#?}");
    shop.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn statement_of_production_proves_a_break_and_the_rollback_offers_the_earlier_data() -> Result<()> {
    let shop = PrivateShop::open(Engine::Postgres).await?;
    let dev = &shop.dev;

    let accepted = careless_release_fails_without_a_login(&shop).await?;

    assert!(accepted.problems.iter().all(|problem| problem.kind == ProblemKind::BreaksCurrentRelease));
    assert_has(
        &messages(&accepted),
        &["a statement that release 1 has run 1 time in", "orders_order.coupon does not exist"],
    );

    let refusal = dev.pm(&["release", "promote", APP, "2"]).await?.failure()?.stderr;
    assert_has(&refusal, &["has failed its rehearsal", "--yes"]);
    pm_line(dev, "release promote shop 2 --yes").await?;

    let refusal = dev.pm(&["rollback", APP]).await?.failure()?.stderr;
    assert_has(&refusal, &["the migration of release 2 breaks the older code"]);
    shop.follow_advice(&refusal, "pm service restore shop db").await?;
    pm_line(dev, "rollback shop").await?;

    // The restore has closed the connections that the application keeps.
    eventually("the older release shows an order that was deleted", || async {
        (shop.status_of("/orders/100/").ok()? == "200").then_some(())
    })
    .await?;
    shop.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn column_that_is_dropped_in_two_releases_passes_twice_with_a_stored_login() -> Result<()> {
    let shop = PrivateShop::open(Engine::Postgres).await?;
    let dev = &shop.dev;
    shop.store_login(&format!("\u{feff}Cookie: session={SESSION}\r\n")).await?.success()?;

    for (release, number) in [(Release::UnusedColumn, 2), (Release::DroppedLater, 3)] {
        let rehearsal = shop.rehearse(release).await?;

        assert_eq!(rehearsal.verdict, Some(Verdict::Passed), "{rehearsal:#?}");
        assert!(rehearsal.migration.as_ref().is_some_and(|effects| effects.statements >= 2), "{rehearsal:#?}");
        assert!(rehearsal.pages.iter().all(|page| page.new.as_ref().is_some_and(|new| new.status == Some(200))));

        pm_line(dev, &format!("release promote shop {number}")).await?;
        shop.use_and_back_up().await?;
    }

    let refusal = dev.pm(&["rollback", APP, "1"]).await?.failure()?.stderr;
    assert_has(&refusal, &["has changed `orders_order.coupon`", "only shown that release 2 does not need it"]);
    pm_line(dev, "rollback shop").await?;
    assert_eq!(shop.status_of("/orders/")?, "200");

    shop.store_login("session=expired").await?.success()?;
    let proof = shop.rehearse_with(&["release", "rehearse", APP]).await?;
    assert_eq!(proof.verdict, Some(Verdict::Passed), "{proof:#?}");
    assert_has(&proof.untried.join("\n"), &["the stored login does not open them"]);
    shop.dev.mark_passed();
    Ok(())
}
