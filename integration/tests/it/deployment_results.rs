//! The result of a deployment, for people and for programs.

use std::fs;

use anyhow::{Context as _, Result};
use integration::{DevOptions, DevProcess, TestApp, eventually};
use pacemaker_client::Client;
use serde_json::{Value, json};

use crate::support::pm_line;

async fn viewer_gets_no_command(dev: &DevProcess, deploy: &[&str]) -> Result<()> {
    let serve = |key| format!("command=env KEY={key} python3 -m http.server %(port)d");
    dev.pm(&["set", "shop", &serve("first")]).await?.success()?;
    dev.pm(deploy).await?.success()?;
    dev.pm(&["set", "shop", &serve("swordfish")]).await?.success()?;

    let created: Value = pm_line(dev, "token create eye --role viewer --whole-cluster --format json").await?.json()?;
    let viewer = Client::new(&[dev.api()?.to_owned()], created["token"].as_str().context("it has a token")?)?;
    let stories = async |client: &Client| {
        let mut text = String::new();
        for job in ["1", "2", "3"] {
            text += &serde_json::to_string(&client.job(job.parse()?).await?.story)?;
        }
        anyhow::Ok(text)
    };

    let whole = stories(&dev.client()?).await?;
    let reduced = stories(&viewer).await?;
    assert!(whole.contains("swordfish"), "{whole}");
    assert!(reduced.contains("comparison") && !reduced.contains("python3"), "{reduced}");
    Ok(())
}

#[tokio::test]
async fn secret_is_shown_by_name_and_audited_and_a_dry_run_waits_for_no_deployment() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut shop = TestApp::server("shop", "one")?;
    shop.prepare(&["sleep 1000"])?;
    let key = "-----BEGIN KEY-----\nswordfish\n-----END KEY-----\n";
    pm_line(&dev, &format!("env set shop DEPLOY_KEY <<< {key}")).await?;
    pm_line(&dev, &format!("deploy {} --detach", shop.argument()?)).await?;

    let dry_run = pm_line(&dev, &format!("deploy {} --dry-run", shop.argument()?)).await?;
    let value = pm_line(&dev, "env get shop DEPLOY_KEY").await?.stdout;

    assert!(dry_run.stderr.contains("is still running"), "{}", dry_run.stderr);
    assert_eq!(value, key);
    let audit = pm_line(&dev, "audit").await?.stdout;
    assert!(audit.contains("read the value of `DEPLOY_KEY`") && !audit.contains("swordfish"), "{audit}");
    let refusal = dev.pm(&["env", "get", "shop", "OTHER"]).await?.failure()?.stderr;
    assert!(refusal.contains("no variable `OTHER`"), "{refusal}");

    pm_line(&dev, "job abort 1").await?;
    eventually("the job has ended", || async { dev.application("shop").await.ok().filter(|view| view.job.is_none()) })
        .await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn verbose_adds_steps_and_digests() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut shop = TestApp::server("shop", "one")?;
    shop.prepare(&["false"])?;

    let output = dev.pm(&["deploy", shop.argument()?, "--verbose"]).await?.failure()?.stderr;

    let (_, code) = output.split_once("code: ").context("the changes include the code")?;
    assert!(code.bytes().take(16).all(|byte| byte.is_ascii_hexdigit()), "{output}");
    assert!(output.contains("prepare    FAILED") && output.contains("step `prepare` failed"), "{output}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn silent_registry_is_named_and_nothing_is_created() -> Result<()> {
    let dev = DevProcess::start_with(DevOptions { intervals: "registry=2000", ..DevOptions::default() }).await?;
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let registry = silent.local_addr()?;

    let failed = dev.pm(&["deploy", &format!("{registry}/shop:1")]).await?.failure()?.stderr;

    assert!(
        failed.contains(&format!("could not reach {registry}: the pacemaker got no response within 2s")),
        "{failed}"
    );
    assert_eq!(pm_line(&dev, "status --format json").await?.json::<Value>()?, json!([]));
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn truncated_zip_is_named_and_a_service_is_its_own_plugin_by_default() -> Result<()> {
    testing::require(&[testing::need::UNZIP]);
    let dev = DevProcess::start().await?;
    let archive = dev.directory().join("site.zip");
    fs::write(&archive, b"PK\x03\x04 and no more")?;

    let failed = dev.pm(&["deploy", &archive.to_string_lossy()]).await?.failure()?.stderr;
    let refusal = dev.pm(&["service", "create", "shop", "cache"]).await?.failure()?.stderr;

    assert!(failed.contains("it is incomplete") && !failed.contains("End-of-central"), "{failed}");
    assert!(refusal.contains("`cache`") && !refusal.contains("required arguments"), "{refusal}");
    dev.mark_passed();
    Ok(())
}

/// Writes a project that needs `variable` to start, and whose pages respond with `status`. Returns the command line
/// that deploys it.
fn write_project(dev: &DevProcess, variable: &str, status: &str) -> Result<String> {
    let project = dev.directory().join("shop");
    fs::create_dir_all(&project)?;
    fs::write(project.join("Procfile"), "web: python3 app.py\n")?;
    fs::write(project.join("needs"), variable)?;
    let program = format!(
        "import os, wsgiref.simple_server as server
assert open('needs').read() in os.environ
def page(_, start):
    start('{status}', [])
    return []
server.make_server('0.0.0.0', int(os.environ['PORT']), page).serve_forever()
"
    );
    fs::write(project.join("app.py"), program)?;
    Ok(format!("deploy {}", project.display()))
}

#[tokio::test]
async fn failed_release_is_entered_and_retried_with_the_printed_commands() -> Result<()> {
    let dev = DevProcess::start().await?;
    for (variable, run, retry) in
        [("COLOR", "run shop", "restart shop"), ("SHAPE", "run shop --release 3", "release promote shop 3")]
    {
        let deploy = write_project(&dev, variable, "200 OK")?;

        let failed = dev.pm(&Vec::from_iter(deploy.split(' '))).await?.failure()?.stderr;
        let set = pm_line(&dev, &format!("env set shop {variable}=new")).await?;
        let file = pm_line(&dev, &format!("{run} -- cat needs")).await?;
        let value = pm_line(&dev, &format!("{run} -- printenv {variable}")).await?;
        pm_line(&dev, retry).await?;

        assert!(failed.contains(run) && failed.contains(retry), "{failed}");
        assert!(set.stderr.contains(retry), "{}", set.stderr);
        assert_eq!([file.stdout.trim(), value.stdout.trim()], [variable, "new"]);
        assert_eq!(pm_line(&dev, "run shop -- cat needs").await?.stdout, variable);
    }

    let refusal = dev.pm(&["run", "shop", "--release=2", "--", "true"]).await?.failure()?.stderr;
    assert!(refusal.contains("has been replaced"));
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn rollback_to_a_release_that_never_worked_warns() -> Result<()> {
    let dev = DevProcess::start().await?;
    for status in ["500 Broken", "200 OK"] {
        pm_line(&dev, &write_project(&dev, "PORT", status)?).await?;
    }

    let back = pm_line(&dev, "rollback shop").await?.stderr;
    let forward = pm_line(&dev, "rollback shop --to 2").await?.stderr;

    assert!(back.contains("warning: release 1 may never"), "{back}");
    assert!(!forward.contains("may never"), "{forward}");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn failed_deployment_has_its_plan_its_error_and_its_next_steps_also_afterwards() -> Result<()> {
        let dev = DevProcess::start().await?;
        let project = dev.directory().join("shop");
        fs::create_dir(&project)?;
        fs::write(project.join("Procfile"), "# The site.\nweb: python3 app.py\n")?;
        fs::write(project.join("app.py"), "raise ValueError('no luck')\n")?;
        let deploy = ["deploy", project.to_str().context("it is UTF-8")?, "--format=json"];

        let dry_run: Value = dev.pm(&[&deploy[..], &["--dry-run"]].concat()).await?.success()?.json()?;
        assert_eq!(pm_line(&dev, "status --format json").await?.json::<Value>()?, json!([]));
        let failed: Value = serde_json::from_str(&dev.pm(&deploy).await?.failure()?.stderr)?;

        let error = &failed["error"];
        let plan = error["plan"].as_array().context("it has a plan")?;
        let start = plan.iter().find(|item| item["file"] == "Procfile" && item["line"] == 2);
        assert_eq!(start.context("it has the command")?["text"], "`web` runs `python3 app.py`");
        assert_eq!([&error["plan"], &error["comparison"]], [&dry_run["plan"], &dry_run["comparison"]]);
        assert!(error["why"].to_string().starts_with("\"ValueError: no luck"), "{error}");
        assert_eq!(error["failure"]["code"], "exited");

        for step in error["next_steps"].as_array().context("it has next steps")?.iter().take(2) {
            let command = step["command"].as_str().context("it is a text")?;
            let output = pm_line(&dev, command.trim_start_matches("pm ")).await?.stdout;
            assert!(output.contains("no luck"), "{command}: {output}");
        }

        let job_details = pm_line(&dev, &format!("job show {}", error["job"])).await?.stdout;
        assert!(job_details.contains("Procfile:2: `web` runs"), "{job_details}");
        viewer_gets_no_command(&dev, &deploy).await?;
        dev.mark_passed();
        Ok(())
    }
}
