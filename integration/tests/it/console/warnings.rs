//! B1: no form changes an application before its warnings are confirmed.

use anyhow::{Context as _, Result, ensure};
use common::id::ApplicationId;
use integration::{DevProcess, eventually};
use reqwest::StatusCode;
use testing::{need, require};

use super::{scripts_dir, send_body};
use crate::support::pm_line;

/// The forms whose changes have a warning here, with their fields: they replace an instance that has written a file,
/// revive a secret, or open access.
const WARNED: [(&str, &str); 10] = [
    ("restart", ""),
    ("versions/2/rollback", ""),
    ("versions/1/promote", ""),
    ("rebuild", "promote=true"),
    ("variables", "name=A&value=1"),
    ("configuration", "initial={}&web/limits.memory=300M"),
    ("services", "name=files&plugin=paasmaker.service.filesystem"),
    ("services/db/rotate", ""),
    ("services/db/detach", ""),
    ("access/password", "user=guest"),
];

/// The other forms whose changes the cluster compares. A request for a review shows that they take the same path.
const OTHERS: [(&str, &str); 17] = [
    ("code-rollback", "release=1"),
    ("scale", "instance_type=web&quantity=2"),
    ("stop", ""),
    ("weight", "version=2&percent=10"),
    ("copy", "workspace=live"),
    ("publish", "workspace=live"),
    ("publish", "workspace=live&with_data=yes"),
    ("domains", "domain=new.localhost"),
    ("domains/remove", "domain=old.localhost"),
    ("access/maintenance", ""),
    ("access/error-page", "statuses=503&page=closed"),
    ("crons/add", "name=new&task=true&runspec=@daily"),
    ("crons/remove", "cron=old"),
    ("log-drains", "url=http://127.0.0.1:9/drain"),
    ("previews", "name=A&value=1"),
    ("versions/1/start", ""),
    ("versions/2/stop", ""),
];

/// Deploys an application with two secrets in a row, a database, a password and a written file.
async fn deploy_shop(dev: &DevProcess) -> Result<ApplicationId> {
    for line in [
        "workspace create live",
        "env set shop API_KEY=leaked",
        "service create shop db --plugin postgres",
        &format!("deploy {}", scripts_dir().display()),
        "env set shop API_KEY=other",
        "env set shop API_KEY=fresh",
        "release start shop 2 --yes",
        "domain add shop old.localhost",
        "cron add shop old @daily --command true",
    ] {
        pm_line(dev, line).await?;
    }

    let id = dev.application("shop").await?.id;
    assert_eq!(post(dev, id, "access/password", "user=guest&password=open+sesame+now").await?.0, StatusCode::SEE_OTHER);
    dev.pm(&["exec", "shop", "--", "sh", "-c", "mkdir invoices; echo mine > invoices/1"]).await?.success()?;
    eventually("its node has found the file", async || {
        pm_line(dev, "status shop").await.ok()?.stdout.contains("invoices").then_some(())
    })
    .await?;
    Ok(id)
}

async fn post(dev: &DevProcess, id: ApplicationId, form: &str, fields: &str) -> Result<(StatusCode, String)> {
    send_body(dev, &format!("/apps/{id}/{form}"), fields.into()).await
}

/// The ID of the comparison that a page asks about.
fn comparison_in(page: &str) -> Result<String> {
    let plain = page.replace('\\', "");
    let (_, rest) = plain.split_once(r#"name="confirms" value=""#).context(page.to_owned())?;
    Ok(rest.split('"').next().unwrap_or_default().to_owned())
}

#[tokio::test]
async fn change_with_a_warning_has_no_effect_until_it_is_confirmed() -> Result<()> {
    require(&[need::ROOT, need::POSTGRES]);
    let dev = DevProcess::start().await?;
    let id = deploy_shop(&dev).await?;
    let history = async || {
        anyhow::Ok([
            pm_line(&dev, "app export shop").await?.stdout,
            pm_line(&dev, "job list --format json").await?.stdout,
        ])
    };
    let before = history().await?;

    let archive = std::process::Command::new("tar")
        .arg("-cC")
        .arg(scripts_dir())
        .args(["app.py", "manifest.yml"])
        .output()?
        .stdout;
    let upload = async |extra_fields: &str| {
        let fields = format!("update=yes&application=shop&workspace=default&{extra_fields}\n");
        anyhow::Ok(send_body(&dev, "/new/archive", [fields.as_bytes(), &archive].concat()).await?.1)
    };

    let mut faults = Vec::new();
    for (form, fields) in WARNED {
        let (_, page) = post(&dev, id, form, fields).await?;
        if !page.contains("Warning: ") {
            faults.push(format!("{form}: {page}"));
        }
    }
    for (form, fields) in OTHERS {
        let (_, page) = post(&dev, id, form, &format!("review=yes&{fields}")).await?;
        if !page.contains("data-review") {
            faults.push(format!("{form}: {page}"));
        }
    }
    let confirmation_page = upload("").await?;
    let (_, stale_page) =
        post(&dev, id, "versions/2/rollback", &format!("confirms={}", comparison_in(&confirmation_page)?)).await?;

    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    ensure!(confirmation_page.contains("invoices"), "{confirmation_page}");
    ensure!(stale_page.contains("has changed since") && stale_page.contains("gets back a value"), "{stale_page}");
    assert_eq!(history().await?, before);

    let deployed = upload(&format!("confirms={}", comparison_in(&confirmation_page)?)).await?;
    ensure!(deployed.contains("/jobs/"), "{deployed}");
    dev.mark_passed();
    Ok(())
}

/// B2
#[tokio::test]
async fn secret_stays_unless_it_is_replaced() -> Result<()> {
    let dev = DevProcess::start().await?;
    pm_line(&dev, "env set shop API_KEY --generate").await?;
    pm_line(&dev, &format!("deploy {}", scripts_dir().display())).await?;
    let id = dev.application("shop").await?.id;

    for fields in ["value:/API_KEY=", "name=API_KEY&value=", "text=API_KEY="] {
        post(&dev, id, "variables", fields).await?;
    }

    assert_eq!(dev.application("shop").await?.versions.len(), 1);
    assert_eq!(
        post(&dev, id, "variables/reveal?name=API_KEY", "").await?.1,
        pm_line(&dev, "env get shop API_KEY").await?.stdout.trim()
    );

    post(&dev, id, "variables", "value:/API_KEY=new").await?;
    eventually("it has the new value", async || {
        (post(&dev, id, "variables/reveal?name=API_KEY", "").await.ok()?.1 == "new").then_some(())
    })
    .await?;
    ensure!(!pm_line(&dev, "env list shop").await?.stdout.contains("new"));
    dev.mark_passed();
    Ok(())
}
