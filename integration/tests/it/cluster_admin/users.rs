//! Two colleagues with one application each, on three machines: neither sees the other's.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{PmOutput, TestApp, eventually, pm_program};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::{Admin, text};

/// The application that the owner of `tea` must not see.
const OTHERS: &str = "coffee";

impl Admin {
    fn command_by(&self, token: &str, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(pm_program()?);
        command
            .args(arguments)
            .env("XDG_CONFIG_HOME", self.config())
            .env("PM_TOKEN", token)
            .env_remove("PM_URL")
            .stdin(Stdio::null())
            .kill_on_drop(true);
        Ok(command)
    }

    /// Runs `pm` with another token than the admin's.
    async fn pm_by(&self, token: &str, arguments: &[&str]) -> Result<PmOutput> {
        let output = self.command_by(token, arguments)?.output().await?;
        Ok(PmOutput {
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }

    async fn token(&self, arguments: &[&str]) -> Result<String> {
        let created = self.json(&[&["token", "create"], arguments].concat()).await?;
        Ok(text(&created["token"])?.to_owned())
    }

    /// Invites a user, who chooses a password. Returns the token of that login.
    async fn create_user(&self, name: &str, arguments: &[&str]) -> Result<String> {
        let invite = [&["user", "invite", name], arguments].concat();
        let invited = self.json(&invite).await?;

        let home = self.directory.path().join(name);
        let mut login = Command::new(pm_program()?)
            .args(["login", &format!("https://{}", self.api(2)), "--invitation"])
            .arg("--ca")
            .arg(self.data(1).join("tls/ca.pem"))
            .env("XDG_CONFIG_HOME", &home)
            .stdin(Stdio::piped())
            .spawn()?;
        let mut stdin = login.stdin.take().context("stdin is a pipe")?;
        let input = format!("{}\nfour green words\n", text(&invited["invitation"])?);
        stdin.write_all(input.as_bytes()).await?;
        drop(stdin);
        ensure!(login.wait().await?.success(), "{name} is let in");

        let saved: Value = serde_json::from_slice(&std::fs::read(home.join("paasmaker/login.json"))?)?;
        let clusters = saved["clusters"].as_object().context("there are logins")?;
        let login = clusters.values().next().context("there is one")?;
        Ok(text(&login["token"])?.to_owned())
    }

    /// Sends a request to one machine's API, and returns the status and the body.
    async fn request(&self, machine: u16, token: &str, method: &str, path: &str) -> Result<(u16, String)> {
        let client = reqwest::Client::builder().danger_accept_invalid_certs(true).no_proxy().build()?;
        let url = format!("https://{}{path}", self.api(machine));
        let method = reqwest::Method::from_bytes(method.as_bytes())?;
        let response = client.request(method, url).bearer_auth(token).send().await?;
        Ok((response.status().as_u16(), response.text().await?))
    }
}

async fn refused_channel_names_the_missing_role(admin: &Admin, token: &str) -> Result<()> {
    let add = ["notify", "add", "email", "laura@example.com"];
    let refused = admin.pm_by(token, &add).await?.failure()?.stderr;
    ensure!(refused.contains("the role `developer`") && refused.contains("--me"), "{refused}");
    Ok(())
}

/// Deploys one application for each colleague.
async fn deploy_both(admin: &Admin) -> Result<()> {
    for name in ["tea", OTHERS] {
        let mut application = TestApp::command(name, "python3 -u -m http.server %(port)d")?;
        let cron = json!({ "name": "sweep", "runspec": "0 0 1 1 *", "uri": "/" });
        application.set("/instances/0/crons", json!([cron]))?;
        admin.pm(&["deploy", application.argument()?]).await?.success()?;
    }
    Ok(())
}

#[tokio::test]
async fn users_see_only_their_own_applications() -> Result<()> {
    let mut admin = Admin::with_three_pacemakers().await?;
    deploy_both(&admin).await?;
    let laura = admin.create_user("laura", &["--app", "tea", "--role", "operator"]).await?;
    // A token that she creates for a program must stop working when she is removed.
    let create = ["token", "create", "build", "--app", "tea", "--format", "json"];
    let created: Value = admin.pm_by(&laura, &create).await?.success()?.json()?;
    let build_token = text(&created["token"])?.to_owned();
    admin.pm_by(&build_token, &["restart", "tea"]).await?.success()?;
    let omar = admin.token(&["omar", "--app", OTHERS]).await?;

    admin.pm_by(&laura, &["restart", "tea"]).await?.success()?;
    admin.pm_by(&omar, &["restart", OTHERS]).await?.success()?;
    for verb in [
        &["status"][..],
        &["job", "list"],
        &["audit"],
        &["workspace", "list"],
        &["runtime", "list"],
        &["token", "list"],
    ] {
        let output = admin.pm_by(&laura, verb).await?.success()?;
        ensure!(!output.stdout.contains(OTHERS), "{verb:?}: {}", output.stdout);
    }

    let refused = admin.pm_by(&laura, &["user", "list"]).await?.failure()?.stderr;
    assert!(refused.contains("the role `admin`"), "{refused}");
    for extra in [&["--role", "operator", "--whole-cluster"][..], &["--in", "default"]] {
        let create = [&["token", "create", "more"], extra].concat();
        admin.pm_by(&laura, &create).await?.failure()?;
    }

    refused_channel_names_the_missing_role(&admin, &laura).await?;
    every_path_to_the_other_is_closed(&admin, &laura).await?;

    // She is removed while she follows the logs.
    let mut watching = admin.command_by(&laura, &["logs", "tea", "-f"])?.spawn()?;
    let get_status = || async { admin.pm_by(&laura, &["status"]).await.ok()?.success().ok() };
    eventually("she is let in", get_status).await?;
    admin.pm(&["user", "remove", "laura", "--yes"]).await?.success()?;
    let ended = tokio::time::timeout(Duration::from_secs(10), watching.wait()).await;
    ensure!(!ended.context("she watches on")??.success());

    for machine in [1, 2, 3] {
        for token in [&laura, &build_token] {
            let (status, output) = admin.request(machine, token, "GET", "/v1/applications").await?;
            ensure!(status == 401, "machine {machine}: {status} {output}");
        }
    }

    // Her changes stay in the audit log, even when the pacemaker that recorded them is gone.
    let status = admin.wait_for_voters(3).await?;
    let leader = status["leader"].as_u64().context("one leads")?;
    admin.kill_one(u16::try_from(leader)?).await?;
    let audit = eventually("the others tell", || async {
        let audit = admin.pm(&["audit", "tea"]).await.ok()?.success().ok()?;
        Some(audit.stdout)
    })
    .await?;
    assert!(audit.contains("laura") && audit.contains("restarted"), "{audit}");
    Ok(())
}

/// Goes through all endpoints that name something, on all machines, with what belongs to the other application.
async fn every_path_to_the_other_is_closed(admin: &Admin, token: &str) -> Result<()> {
    let application = admin.json(&["status", OTHERS]).await?;
    let jobs = admin.json(&["job", "list", OTHERS]).await?;
    let version = application["versions"][0].clone();
    let instance = &version["instance_types"][0]["instances"][0]["id"];
    let run = admin.json(&["cron", "run", OTHERS, "sweep"]).await?;

    let (_, document) = admin.request(1, token, "GET", "/v1/openapi.json").await?;
    let document: Value = serde_json::from_str(&document)?;
    let paths = document["paths"].as_object().context("there are paths")?;

    let mut tried = 0;
    for (path, methods) in paths {
        let filled = path
            .replace("{application}", &application["id"].to_string())
            .replace("{job}", &jobs[0]["id"].to_string())
            .replace("{instance}", &instance.to_string())
            .replace("{run}", &run["id"].to_string())
            .replace("{workspace}", "default")
            .replace("{version}", &version["number"].to_string())
            .replace("{action}", "stop");
        // Webhooks are signed, and refused without a look at the application.
        let is_public = path.contains("replicas") || path.contains("/hooks/");
        if filled == *path || filled.contains('{') || is_public {
            continue;
        }

        for method in methods.as_object().into_iter().flat_map(|operations| operations.keys()) {
            if method == "parameters" {
                continue;
            }
            for machine in [1, 2, 3] {
                let method = method.to_uppercase();
                let (status, output) = admin.request(machine, token, &method, &filled).await?;
                ensure!(
                    [403, 404].contains(&status) && !output.contains(OTHERS),
                    "{method} {filled} on machine {machine}: {status} {output}"
                );
                tried += 1;
            }
        }
    }

    ensure!(tried >= 30, "only {tried} requests were tried");
    Ok(())
}
