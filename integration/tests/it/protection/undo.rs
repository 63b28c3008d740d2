//! Random sequences of all that a token may do, with visitors writing in between. Each printed undo command must
//! restore the whole application.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use common::api::{
    Endpoint, NoQuery, applications, backup_files, backups, crons, definitions, documents, domains, imports, keep,
    log_drains, notifications, protection, repositories, rules, runs, services, settings, upgrades,
};
use integration::{DevProcess, PmOutput, TestApp, eventually};
use serde_json::{Value, json};
use testing::{need, require};

use super::{PASSWORD, approve, jobs, protect, send, undo_command};
use crate::repositories::{Forge, PASSWORD as FORGE_PASSWORD, USER};
use crate::support::{deploy, pm_line};

/// The number of tests among which the operations are divided.
const SHARES: usize = 8;
const CONNECT: &str = "repository connect shop {forge} --user {user} --branch none{N} --detach <<< {password}";
const DEPLOY: &str = "deploy {shop} --yes";
const TRY: &str = "deploy {shop} --no-promote --yes";
const ADD_CRON: &str = "cron add shop task{N} @daily --uri /9{N}";
const ADD_DOMAIN: &str = "domain add shop shop{N}.localhost";
const ADD_DRAIN: &str = "app log-drain add shop --yes <<< {forge}/{N}";
const ADD_SERVICE: &str = "service create shop files{N} --plugin filesystem --yes";

const fn key<P, Q, B, A>(endpoint: &Endpoint<P, Q, B, A>) -> (&'static str, &'static str) {
    (endpoint.method.as_str(), endpoint.path)
}

/// The commands that use each endpoint. The last command calls the endpoint, and the others prepare for it.
#[rustfmt::skip]
const OPERATIONS: &[((&str, &str), &[&str])] = &[
    (key(&applications::DEPLOY), &[DEPLOY]),
    (key(&applications::REBUILD), &["deploy --rebuild shop --yes"]),
    (key(&applications::ROLLBACK), &[DEPLOY, "rollback shop --yes"]),
    (key(&applications::ACT_ON_VERSION), &[TRY, "release promote shop {release} --yes"]),
    (key(&applications::RESTART), &["restart shop"]),
    (key(&applications::COPY), &["--workspace test app publish shop --to default --code-only --yes"]),
    (key(&applications::SCALE), &["scale shop web=0"]),
    (key(&backup_files::RESTORE_FILES), &["service backup shop kept", "service restore shop --path uploads --yes"]),
    (key(&backups::RESTORE_SET), &["service backup shop --all", "service restore shop --all --yes"]),
    (key(&crons::ADD), &[ADD_CRON]),
    (key(&crons::REMOVE), &[ADD_CRON, "cron remove shop task{N} --yes"]),
    (key(&crons::START), &[ADD_CRON, "cron run shop task{N}"]),
    (key(&definitions::PUBLISH), &["--workspace test app publish shop --to default --with-data --yes"]),
    (key(&definitions::ROLL_BACK_CODE), &[DEPLOY, "rollback shop --code-only --yes"]),
    (key(&definitions::SET), &["set shop memory=9{N}M --yes"]),
    (key(&definitions::SET_PREVIEWS), &[CONNECT, "repository previews shop MODE=preview{N}"]),
    (key(&definitions::START), &["stop shop --yes", "start shop"]),
    (key(&definitions::STOP), &["stop shop --yes"]),
    (key(&documents::APPLY), &["app apply - --yes <<< applications: {shop: {variables: {LEVEL: l{N}}}}"]),
    (key(&domains::ADD), &[ADD_DOMAIN]),
    (key(&domains::REMOVE), &[ADD_DOMAIN, "domain remove shop shop{N}.localhost --yes"]),
    (key(&imports::BEGIN), &["service import shop stock <<< DROP TABLE orders;"]),
    (key(&imports::FINISH), &["service import shop db <<< CREATE TABLE other{N} (id int);"]),
    (key(&keep::CHANGE), &["keep shop more{N} --yes"]),
    (key(&log_drains::ADD), &[ADD_DRAIN]),
    (key(&log_drains::REMOVE), &[ADD_DRAIN, "app log-drain remove shop {drain} --yes"]),
    (key(&notifications::ADD), &["notify add webhook --app shop <<< {forge}/{N}"]),
    (key(&protection::RETURN), &["run shop -- true", "protect shop --restore {point} --yes"]),
    (key(&repositories::CONNECT), &[CONNECT]),
    (key(&repositories::DISCONNECT), &[CONNECT, "repository disconnect shop"]),
    (key(&repositories::RENEW), &[CONNECT, "repository credentials shop --user {user} <<< token{N}"]),
    (key(&rules::CHANGE), &["route maintenance on shop"]),
    (key(&rules::SET_WEIGHT), &[TRY, "release promote shop {release} --weight 100% --yes"]),
    (key(&runs::RUN), &["service shell shop db <<< DROP TABLE orders;"]),
    (key(&runs::RUN), &["service shell shop stock <<< DELETE FROM orders;"]),
    (key(&runs::START), &["run shop --detach -- find uploads/ -type f -delete"]),
    (key(&services::ADD), &[ADD_SERVICE]),
    (key(&services::ATTACH), &["service attach shop lent --of lender --yes"]),
    (key(&services::DETACH), &[ADD_SERVICE, "service detach shop files{N} --yes"]),
    (key(&services::RESTORE), &["service backup shop stock", "service restore shop stock --yes"]),
    (key(&services::ROTATE), &["service rotate shop db --yes"]),
    (key(&settings::CHANGE), &["env set shop KEY --yes <<< secret{N}"]),
    // Only an older `pm` uses this.
    (key(&services::IMPORT), &[]),
    // An application that comes back has no protection.
    (key(&definitions::UNDELETE), &[]),
    // This needs a second major version of PostgreSQL.
    (key(&upgrades::UPGRADE), &[]),
];

/// The application as a user sees it.
#[derive(Clone, Debug)]
struct Snapshot {
    definition: String,
    /// The page's first line (code and secret) and the rest (orders). `None` while the shop serves no visitors.
    page: Option<(String, String)>,
}

struct Shop {
    dev: DevProcess,
    code: TestApp,
    forge: Forge,
    /// The number of the last order, which also makes names unique.
    counter: u32,
    /// The orders that were last seen.
    orders: String,
    /// Each printed undo, with the state before its operation.
    history: Vec<(String, Snapshot)>,
}

impl Shop {
    async fn start() -> Result<Self> {
        require(&[need::POSTGRES, need::MARIADB]);
        let dev = DevProcess::start().await?;

        let mut code = TestApp::command("shop", "python3 shop.py")?;
        code.file("shop.py", include_str!("shop.py"))?;
        code.file("code", "first")?;
        code.set("/application/keep", json!(["uploads"]))?;
        let stock = json!({"STOCK": "{hostname} {port} {username} {database}", "MYSQL_PWD": "{password}"});
        let services = json!([
            {"name": "db", "plugin": "paasmaker.service.postgres", "env": {"ORDERS": "{url}"}},
            {"name": "stock", "plugin": "paasmaker.service.mysql", "env": stock},
        ]);
        deploy(&dev, code.set("/services", services)?).await?;

        pm_line(&dev, "env set shop KEY <<< first").await?;
        protect(&dev, "shop").await?;
        let forge = Forge::start(&dev).await?;
        Ok(Self { dev, code, forge, counter: 0, orders: String::new(), history: Vec::new() })
    }

    /// Creates the other applications that a command needs.
    async fn prepare_for(&self, line: &str) -> Result<()> {
        if line.starts_with("--workspace test") && pm_line(&self.dev, "workspace create test").await.is_ok() {
            pm_line(&self.dev, &format!("--workspace test deploy {}", self.code.argument()?)).await?;
        } else if line.contains("lender") {
            let mut lender = TestApp::site("lender", "")?;
            let lent = json!([{"name": "lent", "plugin": "paasmaker.service.postgres"}]);
            deploy(&self.dev, lender.set("/services", lent)?).await?;
        }
        Ok(())
    }

    /// Replaces the placeholders of a command line, and changes the shop's code for its next deployment.
    async fn fill_placeholders(&self, line: &str, number: u32) -> Result<String> {
        let client = self.dev.client()?;
        let application = self.dev.application("shop").await?;
        let mut points = client.get(&protection::VIEW, application.id, &NoQuery {}).await?.points;
        let mut drains = client.get(&log_drains::LIST, application.id, &NoQuery {}).await?;
        let release = application.versions.iter().map(|version| version.number).max();
        self.code.file("code", &format!("code{number}"))?;

        let values = [
            ("{N}", number.to_string()),
            ("{shop}", self.code.argument()?.to_owned()),
            ("{forge}", self.forge.url.clone()),
            ("{user}", USER.to_owned()),
            ("{password}", FORGE_PASSWORD.to_owned()),
            ("{release}", release.unwrap_or_default().to_string()),
            ("{point}", points.pop().unwrap_or_default().number.to_string()),
            ("{drain}", drains.pop().map(|drain| drain.id.to_string()).unwrap_or_default()),
        ];
        Ok(values.iter().fold(line.to_owned(), |line, (name, value)| line.replace(name, value)))
    }

    /// Runs a command, with an approval if it needs one, and waits until nothing else runs.
    async fn run(&self, line: &str) -> Result<PmOutput> {
        println!("pm {line}");
        let output = match pm_line(&self.dev, line).await {
            Err(error) if format!("{error:#}").contains("/approvals/") => {
                approve(&self.dev.client()?, PASSWORD).await?;
                pm_line(&self.dev, line).await?
            }
            output => output?,
        };

        eventually("all jobs have ended", async || {
            let jobs = jobs(&self.dev).await.ok()?;
            jobs.iter().all(|job| job.state.is_final()).then_some(())
        })
        .await?;
        Ok(output)
    }

    /// Requests a page. A path that is a number makes an order.
    async fn visit(&mut self, path: &str) -> Result<Snapshot> {
        let rules = self.dev.application("shop").await?.routing.join("\n");
        let definition = pm_line(&self.dev, "app export shop").await?.stdout + &rules;
        let is_closed = ["stopped", "maintenance", "web: 0"].iter().any(|word| definition.contains(word));
        if is_closed {
            return Ok(Snapshot { definition, page: None });
        }

        eventually("the shop serves a page", async || {
            let response = self.dev.get(&DevProcess::host("shop"), "/").await.ok()?;
            response.text().contains("\n[[").then_some(())
        })
        .await?;

        let text = self.dev.get(&DevProcess::host("shop"), path).await?.text();
        let (code, orders) = text.split_once('\n').context(text.clone())?;
        orders.clone_into(&mut self.orders);
        Ok(Snapshot { definition, page: Some((code.to_owned(), orders.to_owned())) })
    }

    async fn order(&mut self) -> Result<Snapshot> {
        self.counter += 1;
        self.visit(&format!("/{}", self.counter)).await
    }

    /// Runs a command between two orders. Returns its undo, with the state before it.
    async fn operate(&mut self, line: &str) -> Result<(String, Snapshot)> {
        let before = self.order().await?;
        let command = undo_command(&self.run(line).await?)?;
        if before.page.is_some() {
            self.history.push((command.clone(), before.clone()));
        }
        Ok((command, before))
    }

    async fn undo(&mut self, (command, before): (String, Snapshot)) -> Result<()> {
        let present = self.order().await?;
        let output = self.run(&format!("{command} --yes")).await?;
        // A command that changes nothing has no undo of its own.
        if present.page.is_some()
            && let Ok(redo) = undo_command(&output)
        {
            self.history.push((redo, present));
        }

        let mut expected_page = before.page;
        if command.contains("--no-data")
            && let Some((_, orders)) = &mut expected_page
        {
            orders.clone_from(&self.orders);
        }

        let after = self.visit("/").await?;

        ensure!(after.definition == before.definition, "{}\nis not\n{}", after.definition, before.definition);
        ensure!(after.page == expected_page, "{:?} is not {expected_page:?}", after.page);
        if expected_page.is_none() {
            self.run("start shop").await?;
        }
        Ok(())
    }
}

/// Tries one share of the operations, in a random order.
async fn undo_is_whole(share: usize) -> Result<()> {
    for seed in 0..testing::rounds::<u64>(1, 1, 3) {
        let mut shop = Shop::start().await?;
        let mut random = fastrand::Rng::with_seed(seed);
        let mut operations = OPERATIONS.to_vec();
        random.shuffle(&mut operations);
        let operations_of_share = operations.iter().skip(share).step_by(SHARES);

        for (last, preparations) in operations_of_share.filter_map(|(_, lines)| lines.split_last()) {
            let number = shop.counter;
            shop.prepare_for(last).await?;
            for line in preparations {
                shop.run(&shop.fill_placeholders(line, number).await?).await?;
            }

            let undo = shop.operate(&shop.fill_placeholders(last, number).await?).await?;
            shop.undo(undo).await.with_context(|| format!("seed {seed}: {last}"))?;

            if let Some(earlier) = random.choice(&shop.history).cloned()
                && random.bool()
            {
                shop.undo(earlier).await.with_context(|| format!("seed {seed}: an earlier undo"))?;
            }
        }
        shop.dev.mark_passed();
    }
    Ok(())
}

macro_rules! shares {
    ($($name:ident $share:literal)+) => {
        $(#[tokio::test]
        async fn $name() -> Result<()> {
            undo_is_whole($share).await
        })+
    };
}

shares! { share_0 0 share_1 1 share_2 2 share_3 3 share_4 4 share_5 5 share_6 6 share_7 7 }

mod gate {
    use super::*;

    #[tokio::test]
    async fn every_endpoint_that_makes_points_has_an_operation() -> Result<()> {
        let dev = DevProcess::start().await?;
        let document = send(&dev, "get", "/v1/openapi.json", &Value::Null).await?;
        let paths = document["paths"].as_object().context("it has paths")?;

        let mut listed = BTreeSet::new();
        for (path, methods) in paths {
            let with_points = methods.as_object().into_iter().flatten().filter(|(_, operation)| {
                operation["x-protection"].as_str().is_some_and(|name| name.starts_with("point"))
            });
            listed.extend(with_points.map(|(method, _)| format!("{} {path}", method.to_uppercase())));
        }

        let covered = OPERATIONS.iter().map(|((method, path), _)| format!("{method} {path}"));
        assert_eq!(listed, covered.collect());
        dev.mark_passed();
        Ok(())
    }
}
