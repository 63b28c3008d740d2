//! Applications that come from a repository whenever something is pushed there.

mod checks;
mod connection;
mod deploy_key;
mod gitea;
mod held;
mod held_previews;
mod preview_data;
mod preview_servers;
mod preview_week;
mod rehearsals;
mod scrubbing;
mod workers;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac;
use common::api::NoQuery;
use common::api::packages::SOURCE;
use integration::{DevProcess, PmOutput, eventually};
use serde_json::{Value, json};
use testing::{need, require};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::sources::{MANIFEST, commit, git, push};
use crate::support::{body, http_client, pm_line};

/// The hostname that is routed to the API. Only browsers and git resolve it by themselves.
const HOST: &str = "paasmaker.localhost";
/// The things without which no copy can be scrubbed.
const AIR_GAP: [testing::Need; 3] = [need::ROOT, need::IPROUTE, need::NFTABLES];
pub(crate) const USER: &str = "ada";
pub(crate) const PASSWORD: &str = "it's a $ecret";

/// A forge with the repository `acme/shop`, and a work tree from which tests push to it.
pub(crate) struct Forge {
    directory: PathBuf,
    pub(crate) url: String,
    _server: Child,
}

impl Forge {
    pub(crate) async fn start(dev: &DevProcess) -> Result<Self> {
        let directory = dev.directory().join("forge");
        let shop = directory.join("acme/shop.git");
        fs::create_dir_all(&shop)?;
        let init = ["init", "--quiet", "--bare", "--initial-branch", "main"];
        git(&shop, &init).await?;

        let script = directory.join("forge.py");
        fs::write(&script, include_str!("repositories/forge.py"))?;
        let mut server = Command::new("python3")
            .arg(&script)
            .args([directory.to_str().context("the name is UTF-8")?, USER, PASSWORD])
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let output = server.stdout.take().context("it has an output")?;
        let port = BufReader::new(output).lines().next_line().await?.context("the forge says its port")?;
        let forge = Self { url: format!("http://127.0.0.1:{port}/acme/shop.git"), directory, _server: server };

        let work = forge.work_tree();
        fs::create_dir_all(work.join("site"))?;
        fs::write(work.join("manifest.yml"), MANIFEST)?;
        git(&work, &["init", "--quiet", "--initial-branch", "main"]).await?;
        forge.push("main", "first").await?;
        Ok(forge)
    }

    pub(crate) fn work_tree(&self) -> PathBuf {
        self.directory.join("work")
    }

    /// Commits a page with this text, and pushes it.
    pub(crate) async fn push(&self, branch: &str, text: &str) -> Result<()> {
        let work = self.work_tree();
        fs::write(work.join("site/index.html"), text)?;
        commit(&work, text).await?;
        let shop = self.directory.join("acme/shop.git");
        let shop = shop.to_str().context("the name is UTF-8")?;
        git(&work, &["push", "--quiet", shop, &format!("HEAD:{branch}")]).await
    }

    /// The context and the state of each commit status that the forge has received.
    fn statuses(&self) -> Result<Vec<(String, String)>> {
        let text = fs::read_to_string(self.directory.join("statuses"))?;
        text.lines()
            .map(|line| {
                let status: Value = serde_json::from_str(line)?;
                let field = |name: &str| status[name].as_str().unwrap_or_default().to_owned();
                Ok((field("context"), field("state")))
            })
            .collect()
    }
}

/// Connects `shop` to the forge, and returns the URL and the secret of its webhook.
async fn connect(dev: &DevProcess, forge: &Forge, extra: &[&str]) -> Result<Hook> {
    let command = ["repository", "connect", "shop", &forge.url, "--user", USER];
    let arguments = [&command, extra, &["--format", "json"]].concat();
    let config = dev.directory().join("config");
    let output = PmOutput::with_input(&config, &arguments, PASSWORD).await?.success()?.stdout;
    ensure!(!output.contains(PASSWORD), "{output}");

    let mut documents = serde_json::Deserializer::from_str(&output).into_iter::<Value>();
    let connected = documents.next().context("it says what was connected")??;
    let text = |name: &str| connected[name].as_str().map(ToOwned::to_owned);
    Ok(Hook { url: text("hook").context("where hooks go")?, secret: text("hook_secret").context("the secret")? })
}

/// Connects `shop`, opens a pull request whose preview gets scrubbed data, and waits until its branch is deployed.
pub(crate) async fn preview_with_data(dev: &DevProcess, forge: &Forge, scrub: &str, files: &str) -> Result<()> {
    require(&AIR_GAP);
    let hook = connect(dev, forge, &["--pull-requests"]).await?;
    dev.pm(&["repository", "previews", "shop", "--scrub", scrub, "--files", files]).await?.success()?;
    forge.push("idea", "an idea").await?;
    hook.deliver("pull_request", &pull_request_event("opened", "acme/shop")).await?;
    wait_for_preview(dev).await
}

/// Waits until the pull request has a result, and expects that its branch was deployed.
async fn wait_for_preview(dev: &DevProcess) -> Result<()> {
    let fetch = eventually("the pull request has a result", || async {
        let view: Value = dev.pm(&["repository", "show", "shop", "--format=json"]).await.ok()?.json().ok()?;
        view["fetches"].as_array()?.iter().find(|fetch| fetch["source"] == "#7").cloned()
    })
    .await?;
    ensure!(fetch["failure"].is_null(), "{fetch}");
    Ok(())
}

struct Hook {
    url: String,
    secret: String,
}

impl Hook {
    /// Sends an event as GitHub would, through the router. Returns the status and the body of the response.
    async fn send(&self, event: &str, payload: &Value, secret: &str) -> Result<(u16, String)> {
        let body = serde_json::to_vec(payload)?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        let signature = hmac::sign(&key, &body);
        let digits = signature.as_ref().iter().map(|byte| format!("{byte:02x}"));

        let response = http_client()
            .build()?
            .post(self.url.replacen(HOST, "127.0.0.1", 1))
            .header("host", HOST)
            .header("x-github-event", event)
            .header("x-hub-signature-256", format!("sha256={}", digits.collect::<String>()))
            .header("content-type", "application/json")
            .body(body)
            .send()
            .await?;
        Ok((response.status().as_u16(), response.text().await?))
    }

    async fn deliver(&self, event: &str, payload: &Value) -> Result<(u16, String)> {
        self.send(event, payload, &self.secret).await
    }
}

fn push_event(repository: &str, branch: &str) -> Value {
    json!({
        "ref": format!("refs/heads/{branch}"),
        "after": "1".repeat(40),
        "repository": { "full_name": repository, "default_branch": "main" },
    })
}

fn pull_request_event(action: &str, from: &str) -> Value {
    let repository = |name: &str| json!({ "full_name": name });
    json!({
        "action": action,
        "repository": repository("acme/shop"),
        "pull_request": {
            "number": 7,
            "head": { "ref": "idea", "repo": repository(from) },
            "base": { "ref": "main", "repo": repository("acme/shop") },
        },
    })
}

async fn wait_for_body(dev: &DevProcess, text: &str) -> Result<()> {
    eventually(&format!("the shop says {text}"), || async { (body(dev, "shop").await.ok()? == text).then_some(()) })
        .await
}

#[tokio::test]
async fn push_to_a_forge_deploys_only_if_its_webhook_is_authentic() -> Result<()> {
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;

    let push = push_event("acme/shop", "main");
    let hook = connect(&dev, &forge, &[]).await?;
    wait_for_body(&dev, "first").await?;
    forge.push("main", "second").await?;

    let forged = hook.send("push", &push, "guess").await?;
    assert_eq!(forged.0, 403, "{}", forged.1);
    let other_repository = hook.deliver("push", &push_event("acme/bakery", "main")).await?;
    assert_eq!(other_repository.0, 422, "{}", other_repository.1);
    let other_branch = hook.deliver("push", &push_event("acme/shop", "idea")).await?;
    assert_eq!(other_branch, (200, "`idea` is not deployed.\n".to_owned()));
    assert_eq!(hook.deliver("ping", &push).await?.0, 200);
    assert_eq!(body(&dev, "shop").await?, "first");

    assert_eq!(hook.deliver("push", &push).await?.0, 202);
    wait_for_body(&dev, "second").await?;
    eventually("the forge has heard of it", || async {
        let statuses = forge.statuses().ok()?;
        let expected = ["pending", "success"].map(|state| ("paasmaker: shop in default".to_owned(), state.to_owned()));
        (statuses == expected).then_some(())
    })
    .await?;

    // Somebody replays a request that they have seen.
    assert_eq!(hook.deliver("push", &push).await?.0, 202);
    let fetched = dev.pm(&["repository", "fetch", "shop"]).await?.success()?;
    assert!(fetched.stdout.contains("release 2"), "{}", fetched.stdout);
    let output = dev.pm(&["repository", "show", "shop"]).await?.success()?;
    assert!(!output.stdout.contains("release 3"), "{}", output.stdout);
    let tokens = dev.pm(&["token", "list"]).await?.success()?.stdout;
    assert!(!tokens.contains("repository"), "{tokens}");

    // Connecting the repository again needs no new credentials, and keeps the webhook.
    let again = dev.pm(&["repository", "connect", "shop", &forge.url, "--branch", "main"]).await?.success()?;
    assert!(again.stdout.contains("The webhook stays the same"), "{}", again.stdout);
    assert_eq!(hook.deliver("push", &push).await?.0, 202);

    let disconnect = ["repository", "disconnect", "shop"];
    dev.pm(&disconnect).await?.success()?;
    assert_eq!(hook.deliver("push", &push).await?.0, 403, "strangers are not told whether there is a repository");
    let refusal = dev.pm(&disconnect).await?.failure()?.stderr;
    assert!(refusal.contains("`shop` has no repository"), "{refusal}");
    assert_eq!(body(&dev, "shop").await?, "second");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn protected_application_outlives_the_preview_next_to_it() -> Result<()> {
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    preview_with_data(&dev, &forge, "true", "").await?;
    let project = forge.work_tree();
    pm_line(&dev, &format!("deploy {} --as blog --workspace shop-pr-7", project.display())).await?;
    crate::protection::protect(&dev, "blog --workspace shop-pr-7").await?;

    pm_line(&dev, "repository disconnect shop").await?;

    integration::lasts(std::time::Duration::from_secs(6)).await;
    let status = pm_line(&dev, "status blog --workspace shop-pr-7").await?;
    assert!(status.stdout.contains("is protected"), "{}", status.stdout);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn commit_yields_the_same_package_however_it_is_deployed() -> Result<()> {
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    for workspace in ["pushed", "fetched"] {
        dev.pm(&["workspace", "create", workspace]).await?.success()?;
    }

    let work = forge.work_tree();
    let directory = work.to_str().context("the name is UTF-8")?;
    dev.pm(&["deploy", directory]).await?.success()?;
    let (accepted, output) = push(&dev, &work, &[&git_url(&dev, "pushed")?, "main"]).await?;
    ensure!(accepted, "{output}");
    connect(&dev, &forge, &["--workspace", "fetched"]).await?;

    let client = dev.client()?;
    let mut packages = Vec::new();
    for application in client.applications(None, None).await? {
        let source = client.get(&SOURCE, application.id, &NoQuery {}).await?;
        packages.push(source.package);
    }
    assert_eq!(packages.len(), 3);
    assert!(packages.iter().all(|package| *package == packages[0]), "{packages:?}");
    dev.mark_passed();
    Ok(())
}

/// The URL that deploys `shop` to a workspace, through the router.
fn git_url(dev: &DevProcess, workspace: &str) -> Result<String> {
    let secrets: Value = serde_json::from_slice(&fs::read(dev.data().join("secrets.json"))?)?;
    let token = secrets["administrator_token"].as_str();
    Ok(format!(
        "http://me:{}@paasmaker.localhost:{}/git/{workspace}/shop.git",
        token.context("the administrator has a token")?,
        dev.router()?.port()
    ))
}

#[tokio::test]
async fn push_to_a_url_needs_no_pm() -> Result<()> {
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    let work = forge.work_tree();
    let url = git_url(&dev, "default")?;

    let (accepted, output) = push(&dev, &work, &[&url, "main"]).await?;
    assert!(accepted && output.contains("Switched the traffic"), "{output}");
    wait_for_body(&dev, "first").await?;

    let with_wrong_token = url.replace("me:", "me:not");
    let (accepted, output) = push(&dev, &work, &[&with_wrong_token, "main"]).await?;
    assert!(!accepted && output.contains("The token is not known"), "{output}");

    // Of two concurrent pushes, the second does not replace a commit that it has not seen.
    let ada = clone_with_commit(&dev, &work, "ada").await?;
    let bob = clone_with_commit(&dev, &work, "bob").await?;
    let arguments = [url.as_str(), "main"];
    let both = tokio::try_join!(push(&dev, &ada, &arguments), push(&dev, &bob, &arguments))?;
    let ((ada_won, ada_output), (bob_won, bob_output)) = &both;
    assert!(ada_won != bob_won, "{both:?}");
    wait_for_body(&dev, if *ada_won { "ada" } else { "bob" }).await?;
    let rejected = if *ada_won { bob_output } else { ada_output };
    assert!(rejected.contains("another commit was deployed"), "{rejected}");

    // The cache of earlier pushes may disappear at any time.
    let cache = dev.data().join("heart/cache");
    fs::remove_dir_all(&cache)?;
    let winner = if *ada_won { &ada } else { &bob };
    fs::write(winner.join("site/index.html"), "last")?;
    commit(winner, "Say the last word").await?;
    let (accepted, output) = push(&dev, winner, &arguments).await?;
    assert!(accepted, "{output}");
    wait_for_body(&dev, "last").await?;
    dev.mark_passed();
    Ok(())
}

/// Clones a repository, and commits a page with the text `name` in the clone.
async fn clone_with_commit(dev: &DevProcess, from: &Path, name: &str) -> Result<PathBuf> {
    let directory = dev.directory().join(name);
    let from = from.to_str().context("the name is UTF-8")?;
    git(dev.directory(), &["clone", "--quiet", from, name]).await?;
    fs::write(directory.join("site/index.html"), name)?;
    commit(&directory, name).await?;
    Ok(directory)
}

#[tokio::test]
async fn folder_is_deployed_only_when_it_or_its_manifest_changes() -> Result<()> {
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    let work = forge.work_tree();
    let write = |path: &str, text: &str| fs::write(work.join(path), text);
    fs::create_dir_all(work.join("back end/site"))?;
    write("back end/site/index.html", "one")?;
    write("live.yml", MANIFEST)?;
    forge.push("main", "elsewhere").await?;
    connect(&dev, &forge, &["--dir", "back end", "--manifest", "live.yml"]).await?;
    assert_eq!(body(&dev, "shop").await?, "one");

    let releases_after_push = async |subject: &str| {
        forge.push("main", subject).await?;
        dev.pm(&["repository", "fetch", "shop"]).await?.success()?;
        anyhow::Ok(dev.application("shop").await?.versions.len())
    };

    assert_eq!(releases_after_push("another folder").await?, 1);
    write("live.yml", &format!("{MANIFEST}    quantity: 2\n"))?;
    assert_eq!(releases_after_push("the manifest").await?, 2);

    let pm = integration::pm_program()?;
    let mut remote = Command::new(pm);
    remote.args(["git", "remote", "shop"]).current_dir(&work).env("XDG_CONFIG_HOME", dev.config_home());
    ensure!(remote.output().await?.status.success());

    write("back end/site/index.html", "two")?;
    commit(&work, "the folder").await?;
    let (accepted, output) = push(&dev, &work, &["-o", "dir=../..", "paasmaker", "main"]).await?;
    assert!(!accepted && output.contains("no directory `../..`"), "{output}");
    let (accepted, output) = push(&dev, &work, &["paasmaker", "main"]).await?;
    assert!(accepted, "{output}");
    assert_eq!(body(&dev, "shop").await?, "two");

    write("site/index.html", "again")?;
    commit(&work, "another folder").await?;
    let (accepted, output) = push(&dev, &work, &["paasmaker", "main"]).await?;
    assert!(accepted && output.contains("Nothing has changed"), "{output}");
    dev.mark_passed();
    Ok(())
}

/// The project has no manifest, and cannot be planned without the variable `REGION`.
#[tokio::test]
async fn the_plan_of_a_preview_knows_the_variables_of_its_original() -> Result<()> {
    require(&[need::VENV]);
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    let work = forge.work_tree();
    fs::remove_file(work.join("manifest.yml"))?;
    fs::write(work.join("requirements.txt"), "")?;
    fs::write(work.join("config.py"), "REGION = os.environ['REGION']\n")?;
    fs::write(work.join("Procfile"), "web: python -m http.server $PORT --directory site")?;

    forge.push("main", "first").await?;
    pm_line(&dev, "workspace set default --env REGION=north").await?;

    let hook = connect(&dev, &forge, &["--pull-requests"]).await?;
    wait_for_body(&dev, "first").await?;
    forge.push("idea", "an idea").await?;

    let opened = pull_request_event("opened", "acme/shop");
    assert_eq!(hook.deliver("pull_request", &opened).await?.0, 202);

    eventually("the preview runs, and asks for a login", || async {
        let response = dev.get("web.shop.shop-pr-7.localhost", "/").await.ok()?;
        (response.status == 401).then_some(())
    })
    .await?;
    let variables = pm_line(&dev, "--workspace shop-pr-7 env list shop").await?.stdout;
    assert!(variables.contains("north"), "{variables}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn failed_push_keeps_its_reason_however_long_its_plan_is() -> Result<()> {
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    connect(&dev, &forge, &[]).await?;
    let work = forge.work_tree();
    fs::remove_file(work.join("manifest.yml"))?;
    let workers = (0..40).map(|number| format!("worker{number}: sleep 1000\n"));
    let release = "release: echo 'error: the table is locked'; false\n".to_owned();
    fs::write(work.join("Procfile"), workers.chain([release]).collect::<String>())?;
    forge.push("main", "broken").await?;

    dev.pm(&["repository", "fetch", "shop"]).await?.failure()?;

    let show = ["repository", "show", "shop", "--format=json"];
    let view: Value = dev.pm(&show).await?.success()?.json()?;
    let error = &view["fetches"][1]["error"];
    assert_eq!([&error["code"], &error["job"]], [&json!("job_failed"), &json!(2)]);
    let text = dev.pm(&show[..3]).await?.success()?.stdout;
    assert!(text.contains("why: error: the table is locked"), "{text}");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn pull_request_has_a_workspace_as_long_as_it_is_open() -> Result<()> {
        let dev = DevProcess::start().await?;
        let forge = Forge::start(&dev).await?;
        let hook = connect(&dev, &forge, &["--pull-requests"]).await?;
        dev.pm(&["env", "set", "shop", "PLACE=here"]).await?.success()?;
        forge.push("idea", "an idea").await?;
        let read = async |path: &str| {
            let response = dev.get("web.shop.shop-pr-7.localhost", path).await?;
            anyhow::Ok((response.status, response.text()))
        };

        let from_fork = hook.deliver("pull_request", &pull_request_event("opened", "eve/shop")).await?;
        assert!(from_fork.1.contains("are not deployed"), "{}", from_fork.1);
        let same_repo = hook.deliver("pull_request", &pull_request_event("opened", "acme/shop")).await?;
        assert_eq!(same_repo, (202, "#7 will be deployed.\n".to_owned()));
        eventually("the preview asks for a login", || async { (read("/").await.ok()?.0 == 401).then_some(()) }).await?;

        dev.pm(&["--workspace", "shop-pr-7", "access", "login", "shop", "off", "--yes"]).await?.success()?;
        eventually("the idea can be looked at", || async {
            (read("/").await.ok()? == (200, "an idea".to_owned())).then_some(())
        })
        .await?;
        assert_eq!(read("/place").await?, (200, "here\n".to_owned()));
        assert_eq!(body(&dev, "shop").await?, "first");

        let closed = hook.deliver("pull_request", &pull_request_event("closed", "acme/shop")).await?;
        assert_eq!(closed.0, 202, "{}", closed.1);
        let is_gone = || async {
            let listed = dev.pm(&["workspace", "list"]).await.ok()?.success().ok()?;
            (!listed.stdout.contains("shop-pr-7")).then_some(())
        };
        eventually("the workspace is gone", is_gone).await?;
        assert_eq!(read("/").await?.0, 404);
        assert_eq!(body(&dev, "shop").await?, "first");

        // A disconnected repository cannot report that a pull request was closed, so its previews are deleted.
        hook.deliver("pull_request", &pull_request_event("reopened", "acme/shop")).await?;
        eventually("it is there again", || async { (read("/").await.ok()?.0 == 401).then_some(()) }).await?;
        dev.pm(&["repository", "disconnect", "shop"]).await?.success()?;
        eventually("the workspace is gone for good", is_gone).await?;
        dev.mark_passed();
        Ok(())
    }
}
