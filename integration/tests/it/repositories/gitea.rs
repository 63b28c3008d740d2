//! A real Gitea: its webhook, polls, and checks.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use integration::{DevOptions, DevProcess, PmOutput, TestApp, eventually, lasts};
use serde_json::{Value, json};
use testing::{need, require};
use tokio::process::{Child, Command};

use super::wait_for_body;
use crate::protection;
use crate::support::{body, deploy, http_client, pm_line};

const PASSWORD: &str = "password-of-ada";
/// The file in which Gitea logs each request.
const LOG: &str = "gitea.log";
pub(super) const REPOSITORY: &str = "/repos/ada/shop";

pub(super) struct Gitea {
    url: String,
    _server: Child,
}

impl Gitea {
    /// Starts Gitea with the private repository `ada/shop`. Its webhooks go to the router, whatever their hostname.
    pub(super) async fn start(dev: &DevProcess) -> Result<Self> {
        let home = dev.directory().join("gitea");
        let router = dev.router()?;
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let settings = format!(
            "I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true\n[server]\nHTTP_ADDR = 127.0.0.1\nHTTP_PORT = {port}\n\
             DISABLE_SSH = true\n\
             [database]\nDB_TYPE = sqlite3\n[security]\nINSTALL_LOCK = true\n[cron.update_checker]\nENABLED = false\n\
             [webhook]\nALLOWED_HOST_LIST = *\nPROXY_URL = http://{router}\nPROXY_HOSTS = *.localhost:*\n"
        );
        fs::create_dir_all(home.join("custom/conf"))?;
        fs::write(home.join("custom/conf/app.ini"), settings)?;

        let gitea = |line: &str| {
            let mut command = Command::new(need::GITEA.path());
            command
                .args(line.split(' '))
                .env("GITEA_WORK_DIR", &home)
                .env("HOME", &home)
                .env("USER", "root")
                .kill_on_drop(true);
            command
        };

        let create_user = format!(
            "admin user create --username ada --password {PASSWORD} --email ada@example.com \
             --must-change-password=false"
        );
        for line in ["migrate", &create_user] {
            let output = gitea(line).output().await?;
            ensure!(output.status.success(), "{output:?}");
        }

        let forge = Self {
            url: format!("http://127.0.0.1:{port}"),
            _server: gitea("web").stdout(fs::File::create(dev.directory().join(LOG))?).spawn()?,
        };
        let repository = json!({ "name": "shop", "private": true, "default_branch": "main" });
        eventually("Gitea has the repository", || async { forge.send("POST", "/user/repos", &repository).await.ok() })
            .await?;
        Ok(forge)
    }

    pub(super) async fn send(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let request = http_client().build()?.request(method.parse()?, format!("{}/api/v1{path}", self.url));
        let response = request.basic_auth("ada", Some(PASSWORD)).json(body).send().await?.error_for_status()?;
        // A response without a JSON body becomes `null`.
        Ok(serde_json::from_slice(&response.bytes().await?).unwrap_or_default())
    }

    /// Commits a page with this text, and returns the commit.
    async fn push(&self, text: &str) -> Result<String> {
        self.push_file("index.html", text).await
    }

    pub(super) async fn push_file(&self, name: &str, text: &str) -> Result<String> {
        self.commit(name, text, json!({ "branch": "main" })).await
    }

    /// Commits a file to the branch of a pull request that `open` has made.
    pub(super) async fn push_to(&self, branch: &str, name: &str, text: &str) -> Result<String> {
        self.commit(name, text, json!({ "branch": branch })).await
    }

    async fn commit(&self, name: &str, text: &str, mut body: Value) -> Result<String> {
        let path = format!("{REPOSITORY}/contents/{name}");
        // The request fails if the file is new.
        let on_branch = format!("{path}?ref={}", body["branch"].as_str().unwrap_or_default());
        let old_file = self.send("GET", &on_branch, &Value::Null).await.unwrap_or_default();
        let method = if old_file["sha"].is_null() { "POST" } else { "PUT" };

        body["content"] = STANDARD.encode(text).into();
        body["sha"] = old_file["sha"].clone();
        let pushed = self.send(method, &path, &body).await?;
        Ok(pushed["commit"]["sha"].as_str().context("it names the commit")?.to_owned())
    }

    /// Opens a pull request from a new branch that changes one file, and returns its number.
    pub(super) async fn open(&self, branch: &str, name: &str, text: &str) -> Result<u64> {
        self.commit(name, text, json!({ "branch": "main", "new_branch": branch })).await?;
        let request = json!({ "head": branch, "base": "main", "title": branch });
        let opened = self.send("POST", &format!("{REPOSITORY}/pulls"), &request).await?;
        opened["number"].as_u64().context("it has a number")
    }

    pub(super) async fn close(&self, number: u64) -> Result<()> {
        self.send("PATCH", &format!("{REPOSITORY}/pulls/{number}"), &json!({ "state": "closed" })).await.map(drop)
    }

    /// Waits until the only comment on a pull request has a text, and returns it.
    pub(super) async fn comment_with(&self, number: u64, text: &str) -> Result<String> {
        let path = format!("{REPOSITORY}/issues/{number}/comments");
        let condition = format!("the comment on #{number} says {text}");
        let found = eventually(&condition, || async {
            let comments: Vec<Value> =
                serde_json::from_value(self.send("GET", &path, &Value::Null).await.ok()?).ok()?;
            comments.last()?["body"].as_str()?.contains(text).then_some(comments)
        });

        let comments = match found.await {
            Ok(comments) => comments,
            Err(error) => return Err(error.context(self.send("GET", &path, &Value::Null).await?)),
        };
        ensure!(comments.len() == 1, "{comments:?}");
        Ok(comments[0]["body"].as_str().unwrap_or_default().to_owned())
    }

    async fn set_status(&self, commit: &str, context: &str, state: &str) -> Result<()> {
        let status = json!({ "context": context, "state": state });
        self.send("POST", &format!("{REPOSITORY}/statuses/{commit}"), &status).await.map(drop)
    }

    pub(super) async fn hooks(&self) -> Result<Vec<Value>> {
        Ok(serde_json::from_value(self.send("GET", &format!("{REPOSITORY}/hooks"), &Value::Null).await?)?)
    }

    /// Connects `shop` with a new token, which has this name.
    pub(super) async fn connect(&self, dev: &DevProcess, token: &str, options: &str) -> Result<String> {
        let token = self
            .send("POST", "/users/ada/tokens", &json!({ "name": token, "scopes": ["write:repository", "write:issue"] }))
            .await?;
        let url = format!("{}/ada/shop.git", self.url);
        let mut arguments = vec!["repository", "connect", "shop", &url, "--user", "ada"];
        arguments.extend(options.split(' '));
        let config = dev.config_home();
        let secret = token["sha1"].as_str().context("it has a secret")?;
        Ok(PmOutput::with_input(&config, &arguments, secret).await?.success()?.stdout)
    }
}

pub(super) async fn start() -> Result<(DevProcess, Gitea)> {
    require(&[need::GITEA]);
    let intervals = "repository_poll=1000,repository_checks=1000";
    let dev = DevProcess::start_with(DevOptions { intervals, ..DevOptions::default() }).await?;
    let gitea = Gitea::start(&dev).await?;
    Ok((dev, gitea))
}

async fn wait_for_reason(dev: &DevProcess, reason: &str) -> Result<()> {
    eventually(&format!("the cluster says that it {reason}"), || async {
        let output = pm_line(dev, "repository show shop").await.ok()?.stdout;
        output.contains(reason).then_some(())
    })
    .await
}

#[tokio::test]
async fn webhook_is_created_and_polls_cover_for_it_without_undoing_a_rollback() -> Result<()> {
    let (dev, gitea) = start().await?;
    gitea.push("first").await?;

    assert!(gitea.connect(&dev, "first", "--poll=false").await?.contains("Gitea has the webhook"));
    gitea.push("by webhook").await?;
    wait_for_body(&dev, "by webhook").await?;

    gitea.connect(&dev, "second", "--poll").await?;
    let hooks = gitea.hooks().await?;
    assert_eq!(hooks.len(), 1);
    gitea.send("PATCH", &format!("{REPOSITORY}/hooks/{}", hooks[0]["id"]), &json!({ "active": false })).await?;
    gitea.push("by poll").await?;
    wait_for_body(&dev, "by poll").await?;

    eventually("it is rolled back", || async { pm_line(&dev, "rollback shop").await.ok()?.success().ok() }).await?;
    // The leader looks for due polls every five seconds.
    lasts(Duration::from_secs(11)).await;
    assert_eq!(body(&dev, "shop").await?, "by webhook");

    gitea.send("DELETE", "/users/ada/tokens/second", &Value::Null).await?;
    wait_for_reason(&dev, "refused the token").await?;

    pm_line(&dev, "cluster hostname moved.localhost").await?;
    gitea.connect(&dev, "third", "--detach").await?;
    let moved_hooks = gitea.hooks().await?;
    assert_eq!(moved_hooks.len(), 1);
    assert_ne!(moved_hooks[0]["config"]["url"], hooks[0]["config"]["url"]);

    pm_line(&dev, "repository disconnect shop").await?.success()?;
    assert!(gitea.hooks().await?.is_empty());
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn commit_is_deployed_only_once_all_its_checks_have_passed() -> Result<()> {
    let (mut dev, gitea) = start().await?;
    let replaced = gitea.push("replaced").await?;
    gitea.connect(&dev, "first", "--wait-for-checks").await?;
    wait_for_reason(&dev, "is waiting for its first check").await?;

    let commit = gitea.push("checked").await?;
    gitea.set_status(&commit, "tests", "failure").await?;
    // The failed check is on another page than the newest ones.
    for number in 0..60 {
        gitea.set_status(&commit, &format!("lint {number}"), "success").await?;
    }
    wait_for_reason(&dev, "has failed its checks: tests").await?;

    gitea.set_status(&replaced, "tests", "success").await?;
    dev.kill().await?;
    dev.spawn()?;
    dev.ready().await?;
    assert!(dev.application("shop").await?.versions.is_empty());
    gitea.set_status(&commit, "tests", "success").await?;

    wait_for_body(&dev, "checked").await?;
    assert_eq!(dev.application("shop").await?.versions.len(), 1);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn corrected_folder_is_deployed_and_later_polls_leave_the_api_alone() -> Result<()> {
    let (dev, gitea) = start().await?;
    let commit = gitea.push("corrected").await?;
    gitea.connect(&dev, "first", "--wait-for-checks").await?;
    gitea.connect(&dev, "second", "--dir=missing").await?;
    gitea.set_status(&commit, "tests", "success").await?;
    wait_for_reason(&dev, "the last deployment failed").await?;

    gitea.connect(&dev, "third", "--dir=.").await?;

    wait_for_body(&dev, "corrected").await?;
    let requests = |path: &str| fs::read_to_string(dev.directory().join(LOG)).map(|log| log.matches(path).count());
    let checks = requests("/status?")?;
    let polls = requests("/info/refs")?;
    // A poll takes two requests, because git first tries without the token.
    eventually("the cluster has polled twice", || async { (requests("/info/refs").ok()? >= polls + 4).then_some(()) })
        .await?;
    assert!(checks > 0 && requests("/status?")? == checks);
    dev.mark_passed();
    Ok(())
}

/// G9
#[tokio::test]
async fn pull_request_gets_a_preview_only_once_it_touches_the_folder() -> Result<()> {
    let (dev, gitea) = start().await?;
    gitea.push_file("site/index.html", "main").await?;
    gitea.connect(&dev, "first", "--pull-requests --public-previews --dir=site").await?;
    let number = gitea.open("notes", "notes/plan.md", "one").await?;
    wait_for_reason(&dev, "does not change the folder").await?;

    // The folder now differs from that of the main branch, but not because of the pull request.
    gitea.push_file("site/index.html", "newer").await?;
    gitea.push_to("notes", "notes/plan.md", "two").await?;
    wait_for_body(&dev, "newer").await?;
    let fetched = pm_line(&dev, &format!("repository fetch shop --pull-request {number}")).await?.stdout;
    assert!(fetched.contains("has no preview"), "{fetched}");
    assert!(!pm_line(&dev, "workspace list").await?.stdout.contains("shop-pr-"));

    gitea.push_to("notes", "site/about.html", "about").await?;
    gitea.comment_with(number, "runs at http://p1.previews.localhost").await?;
    assert_eq!(dev.get("p1.previews.localhost", "/about.html").await?.body, b"about");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn commit_with_a_warning_is_deployed_after_its_approval() -> Result<()> {
    require(&[need::BUSYBOX]);
    let (dev, gitea) = start().await?;
    let mut shop = TestApp::command("shop", "busybox httpd -f -p %(port)d")?;
    let manifest = fs::read_to_string(format!("{}/manifest.yml", shop.argument()?))?;
    let exports = json!([{ "name": "exports", "plugin": "paasmaker.service.filesystem" }]);
    deploy(&dev, shop.set("/services", exports)?).await?;
    protection::protect(&dev, "shop").await?;
    gitea.push("without exports").await?;
    gitea.connect(&dev, "first", "--wait-for-checks").await?;

    let commit = gitea.push_file("manifest.yml", &manifest).await?;
    gitea.set_status(&commit, "tests", "success").await?;
    wait_for_reason(&dev, "needs an approval, and then `pm repository fetch`").await?;
    protection::approve(&dev.client()?, protection::PASSWORD).await?;
    pm_line(&dev, "repository fetch shop").await?;

    assert_eq!(body(&dev, "shop").await?, "without exports");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn renamed_repository_is_still_deployed_and_a_failure_names_its_new_address() -> Result<()> {
    let (dev, gitea) = start().await?;
    let commit = gitea.push("renamed").await?;
    gitea.connect(&dev, "first", "--wait-for-checks").await?;

    gitea.send("PATCH", REPOSITORY, &json!({ "name": "store" })).await?;
    let path = format!("/repos/ada/store/statuses/{commit}");
    let status = json!({ "context": "tests", "state": "success" });
    gitea.send("POST", &path, &status).await?;

    wait_for_body(&dev, "renamed").await?;
    drop(gitea);
    wait_for_reason(&dev, "ada/store").await?;
    dev.mark_passed();
    Ok(())
}
