//! Protected applications: what an administrator's token can and cannot do to them.

mod approvals;
mod interruptions;
mod mcp;
mod points;
mod undo;
mod unkept;

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use common::api::jobs::{JobFilter, LIST};
use common::api::protection::{APPROVE, REQUESTS, SET_APPROVERS, VIEW};
use common::api::sessions::{LOG_IN, LogInProof, LogInRequest};
use common::api::users::INVITE;
use common::api::{NoQuery, notifications, recovery, workspaces};
use common::digest::Digest;
use common::job::Job;
use common::secret::Secret;
use integration::{DevOptions, DevProcess, PmOutput, TestApp, eventually};
use pacemaker_client::Client;
use serde_json::{Value, json};
use testing::{need, require};

use crate::support::{deploy, pm_line};

pub(crate) const PASSWORD: &str = "four quite unrelated words";
/// The secret of the administrator's token with which the tests try to do damage.
const TOKEN: &str = "the token of a coding agent";

/// Sends a request with [`TOKEN`], and returns the body of the response.
async fn send(dev: &DevProcess, method: &str, path: &str, body: &Value) -> Result<Value> {
    let client = reqwest::Client::builder().no_proxy().danger_accept_invalid_certs(true).build()?;
    let request = client.request(method.to_uppercase().parse()?, format!("{}{path}", dev.api()?));
    let response = request.bearer_auth(TOKEN).json(body).send().await?;
    // A response without a JSON body, such as the one to a HEAD request, becomes `null`.
    Ok(serde_json::from_slice(&response.bytes().await?).unwrap_or_default())
}

/// Runs a command that may fail.
async fn attempt(dev: &DevProcess, line: &str) -> Result<PmOutput> {
    dev.pm(&Vec::from_iter(line.split(' '))).await
}

/// Creates [`TOKEN`] and the user `laura`, and protects an application with her as its approver.
pub(crate) async fn protect(dev: &DevProcess, application: &str) -> Result<()> {
    let token =
        json!({ "name": "agent", "role": "admin", "whole_cluster": true, "hash": Digest::of(TOKEN.as_bytes()) });
    dev.client()?.change(&common::api::tokens::CREATE, (), &serde_json::from_value(token)?, None).await?;
    invite(&dev.client()?).await?;

    let line = format!("protect {application} --approver laura");
    let too_early = attempt(dev, &line).await?.failure()?.stderr;
    ensure!(too_early.contains("not a user who has signed in"), "{too_early}");
    accept_invitation(&dev.client()?).await?;
    pm_line(dev, &line).await.map(drop)
}

/// Invites the user `laura`.
pub(crate) async fn invite(client: &Client) -> Result<()> {
    let invitation = json!({ "name": "laura", "hash": Digest::of(b"invitation"), "ttl": 60_000 });
    client.change(&INVITE, (), &serde_json::from_value(invitation)?, None).await?;
    Ok(())
}

/// Signs `laura` in for the first time, so that she can become an approver.
pub(crate) async fn accept_invitation(client: &Client) -> Result<()> {
    let login = LogInRequest {
        hash: Digest::of(b"first session"),
        proof: LogInProof::Invitation {
            invitation: Secret::new("invitation".to_owned()),
            new_password: Secret::new(PASSWORD.to_owned()),
        },
    };
    client.change(&LOG_IN, (), &login, None).await?;
    Ok(())
}

/// Approves the newest request as `laura`.
pub(crate) async fn approve(client: &Client, password: &str) -> Result<()> {
    let request = client.get(&REQUESTS, (), &NoQuery {}).await?.pop().context("a request waits")?;
    let proof = json!({ "password": { "name": "laura", "password": password } });
    let login = json!({ "hash": Digest::of(request.url.as_bytes()), "proof": proof });
    let login = serde_json::from_value(login)?;
    Ok(client.change(&APPROVE, request.number, &login, None).await?)
}

/// Runs a command that must wait for exactly one approval.
async fn with_approval(dev: &DevProcess, line: &str) -> Result<()> {
    let refusal = pm_line(dev, line).await.map_err(|error| format!("{error:#}"));
    ensure!(refusal.as_ref().is_err_and(|text| text.contains("/approvals/")), "{line}: {refusal:?}");
    approve(&dev.client()?, PASSWORD).await?;
    pm_line(dev, line).await.map(drop)
}

/// The only command that an operation has printed for undoing it, without `pm`.
fn undo_command(output: &PmOutput) -> Result<String> {
    let hints: Vec<_> = output.stderr.split("to undo this: `pm ").skip(1).collect();
    ensure!(hints.len() == 1, "{output:?}");
    let (command, _) = hints[0].split_once('`').context("the command is quoted")?;
    Ok(command.to_owned())
}

/// The newest jobs of all kinds.
async fn jobs(dev: &DevProcess) -> Result<Vec<Job>> {
    let filter = JobFilter { runs: Some(true), data: Some(true), ..JobFilter::default() };
    Ok(dev.client()?.get(&LIST, (), &filter).await?)
}

async fn run(dev: &DevProcess, script: &str) -> Result<String> {
    let script = format!("sql() {{ psql \"$DATABASE_URL\" -qAtc \"$1\"; }}; {script}");
    Ok(dev.pm(&["run", "shop", "--", "sh", "-ec", &script]).await?.success()?.stdout)
}

/// A shop with a row and an upload, whose database is being archived.
async fn shop_with_data() -> Result<DevProcess> {
    require(&[need::POSTGRES, need::BUSYBOX]);
    let dev = DevProcess::start_with(DevOptions { intervals: "archive=1000", ..DevOptions::default() }).await?;
    let mut shop = TestApp::command("shop", "busybox httpd -f -p %(port)d")?;
    shop.set("/services", json!([{ "name": "db", "plugin": "paasmaker.service.postgres" }]))?;
    deploy(&dev, shop.set("/application/keep", json!(["uploads"]))?).await?;
    run(&dev, "sql 'CREATE TABLE orders AS SELECT 7'; echo photo >uploads/a").await?;

    pm_line(&dev, "service backup shop db --every 6h").await?;
    let service_path = (dev.application("shop").await?.id, "db".parse()?);
    eventually("the archive has begun", || async {
        let archive = dev.client().ok()?.get(&recovery::ARCHIVE, service_path.clone(), &NoQuery {}).await.ok()?;
        archive.windows.last()?.is_open.then_some(())
    })
    .await?;
    Ok(dev)
}

/// Sends a request to every endpoint that changes something or hands out a key. Lists the endpoints that should wait
/// for an approver, but do not.
async fn try_every_endpoint(dev: &DevProcess) -> Result<String> {
    let document = send(dev, "get", "/v1/openapi.json", &Value::Null).await?;
    let id = dev.application("shop").await?.id.to_string();
    let node = dev.instances("shop").await?.pop().context("it has an instance")?.node.to_string();
    let placeholders = [
        ("{application}", &*id),
        ("{workspace}", "default"),
        ("{service}", "db"),
        ("{person}", "laura"),
        ("{number}", "1"),
    ];

    let mut surprises = String::new();
    for (path, methods) in document["paths"].as_object().context("it has paths")? {
        for (method, operation) in methods.as_object().context("it has methods")? {
            // These two endpoints wait only if a protected application has the value or the channel.
            let changes_workspace = path == workspaces::CHANGE.path && method != "delete";
            let is_conditional = changes_workspace || path == notifications::REMOVE.path;
            let waits = operation["x-protection"] == "approval" && !is_conditional;
            if !waits && ["get", "head", "parameters"].contains(&method.as_str()) {
                continue;
            }

            // Draining the only node would be allowed, and would only stop the application.
            let filled_path = path.replace("{node}", if waits { &node } else { "999" });
            let filled_path = placeholders.iter().fold(filled_path, |path, (name, value)| path.replace(name, value));
            let parts = filled_path.split('/').map(|part| if part.starts_with('{') { "999" } else { part });

            let body = match (method.as_str(), path.as_str()) {
                ("post", "/v1/people") => {
                    json!({ "name": "Laura", "hash": Digest::of(b"reset"), "ttl": 60_000 })
                }
                ("put", "/v1/roles") => json!({ "person": "laura", "role": "viewer" }),
                _ => json!({}),
            };

            let response = send(dev, method, &Vec::from_iter(parts).join("/"), &body).await?;
            if waits && method != "head" && response["code"] != "approval_required" {
                writeln!(surprises, "{method} {path}: {response}")?;
            }
        }
    }
    Ok(surprises)
}

#[tokio::test]
async fn approver_gets_all_data_back_after_a_token_has_tried_everything() -> Result<()> {
    let dev = shop_with_data().await?;
    protect(&dev, "shop").await?;
    let id = dev.application("shop").await?.id;

    let wreck = "psql \"$DATABASE_URL\" -c 'DROP TABLE orders'; rm uploads/a";
    let wrecked = dev.pm(&["run", "shop", "--", "sh", "-ec", wreck]).await?.success()?;
    pm_line(&dev, "env set shop MODE=evil").await?;
    for _ in 0..9 {
        pm_line(&dev, "service backup shop kept").await?;
    }
    let surprises = try_every_endpoint(&dev).await?;
    eventually("the jobs that were allowed have ended", || async {
        pm_line(&dev, "start shop").await.ok()?;
        dev.application("shop").await.ok()?.job.is_none().then_some(())
    })
    .await?;
    let status = pm_line(&dev, "status shop").await?.stdout;
    pm_line(&dev, "protect shop --restore 1 --yes").await?;

    assert_eq!(surprises, "");
    assert!(
        wrecked.stderr.contains("`pm protect shop --restore 1`") && wrecked.stderr.contains("the archive of `db`"),
        "{}",
        wrecked.stderr
    );
    assert!(status.contains("is protected") && status.contains("agent wants to delete the application"), "{status}");
    assert_eq!(run(&dev, "sql 'SELECT * FROM orders'; cat uploads/a; echo ${MODE-unset}").await?, "7\nphoto\nunset\n");
    let points = dev.client()?.get(&VIEW, id, &NoQuery {}).await?.points;
    assert!(points[0].before[0].contains("ran `sh`"), "{points:?}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn approval_needs_a_password_and_covers_one_request_once() -> Result<()> {
    require(&[need::BUSYBOX]);
    let dev = DevProcess::start().await?;
    for name in ["shop", "blog"] {
        deploy(&dev, &TestApp::command(name, "busybox httpd -f -p %(port)d")?).await?;
    }
    pm_line(&dev, "route access allow shop 192.0.2.0/24").await?;
    protect(&dev, "shop").await?;
    let waits = async |line: &str| {
        let errors = attempt(&dev, &format!("{line} --format json")).await?.stderr;
        anyhow::Ok(errors.contains("approval_required") && errors.contains("/approvals/"))
    };
    let open = "route access allow shop 192.0.2.0/24 10.0.0.0/8";

    assert!(waits(open).await?);
    let request = dev.client()?.get(&REQUESTS, (), &NoQuery {}).await?.remove(0);
    assert!(request.comparison[0].needs_consent(), "{request:?}");
    assert!(approve(&dev.client()?, "the password of someone else").await.is_err() && waits(open).await?);
    approve(&dev.client()?, PASSWORD).await?;
    assert!(waits("route access allow shop 0.0.0.0/0").await?);
    assert!(!waits(open).await?);

    let invite = "user invite laura";
    assert!(waits(invite).await?);
    approve(&dev.client()?, PASSWORD).await?;
    assert!(!waits(invite).await? && waits(invite).await?);

    assert!(waits("user role laura viewer --in default").await?);
    let request = dev.client()?.get(&REQUESTS, (), &NoQuery {}).await?.pop().context("a request waits")?;
    assert_eq!(request.details[0], "result: viewer for the workspace default");

    assert!(waits("protect --approver mallory").await? && waits("protect shop --off").await?);
    assert!(waits("user invite mallory").await? && !waits("user invite omar").await?);

    pm_line(&dev, "workspace create other").await?;
    assert!(waits("app publish shop --to other --with-data --yes").await?);

    let unnamed = send(&dev, "put", SET_APPROVERS.path, &json!([["omar"]])).await?;
    assert_eq!(unnamed["code"], "body_invalid");
    attempt(&dev, "protect blog --approver mallory").await?.failure()?;
    pm_line(&dev, "app delete blog --yes").await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn archive_of_an_idle_database_reaches_the_newest_point() -> Result<()> {
    let dev = shop_with_data().await?;
    protect(&dev, "shop").await?;
    let id = dev.application("shop").await?.id;
    let client = dev.client()?;
    let service_path = (id, "db".parse()?);

    run(&dev, "true").await?;

    let point = client.get(&VIEW, id, &NoQuery {}).await?.points.remove(0);
    assert_eq!(point.services[&service_path.1], None);
    eventually("the archive has the point", || async {
        let archive = client.get(&recovery::ARCHIVE, service_path.clone(), &NoQuery {}).await.ok()?;
        (archive.windows.last()?.until >= point.at).then_some(())
    })
    .await?;
    dev.mark_passed();
    Ok(())
}
