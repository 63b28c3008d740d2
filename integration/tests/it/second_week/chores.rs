//! The usual environment of an application, and the chores that take one command.

use anyhow::Result;
use integration::{DevProcess, TestApp};
use serde_json::{Value, json};
use testing::{need, require};

use super::run;
use crate::needs::{assert_has, write};
use crate::support::deploy;

async fn start_with_database(plugin: &str) -> Result<DevProcess> {
    let dev = DevProcess::start_isolated().await?;
    let mut application = TestApp::command("shop", "python3 -m http.server %(port)d")?;
    let service = json!([{ "name": "db", "plugin": format!("paasmaker.service.{plugin}") }]);
    deploy(&dev, application.set("/services", service)?).await?;
    Ok(dev)
}

/// Empties a database twice, and brings its data back each time. `read` prints `kept` while the data is there.
async fn check_reset(dev: &DevProcess, fill: &str, read: &str) -> Result<()> {
    let shell =
        async |input: &str| run(dev, &format!("echo \"{input}\" | pm service shell shop db 2>&1 || true")).await;
    shell(fill).await?;

    for _ in 0..2 {
        let reset: Value = serde_json::from_str(&run(dev, "pm service reset shop db --yes --format json").await?)?;
        assert!(!shell(read).await?.contains("kept"));

        run(dev, &format!("pm service restore shop db --backup {} --yes", reset["replaced"])).await?;
        assert_has(&shell(read).await?, &["kept"]);
    }
    Ok(())
}

const FILL: &str = "CREATE TABLE notes (note text); INSERT INTO notes VALUES ('kept');";
const READ: &str = "SELECT note FROM notes;";

/// H12
#[tokio::test]
async fn postgres_shows_the_address_that_its_application_has_and_can_be_emptied() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = start_with_database("postgres").await?;

    let own = run(&dev, "pm app exec shop -- printenv DATABASE_URL").await?;
    assert_eq!(run(&dev, "pm env get shop DATABASE_URL").await?.trim(), own.trim());
    let shown: Value = serde_json::from_str(&run(&dev, "pm service show shop db --credentials --format json").await?)?;
    let [password, host] = ["password", "hostname"].map(|key| shown[key].as_str().unwrap_or_default());
    assert_has(&own, &[&format!(":{password}@{host}:{}/", shown["port"])]);
    assert!(!run(&dev, "pm service show shop db").await?.contains(password));

    check_reset(&dev, FILL, READ).await?;
    dev.mark_passed();
    Ok(())
}

/// G3
#[tokio::test]
async fn mariadb_knows_the_time_zones_and_can_be_emptied() -> Result<()> {
    require(&[need::MARIADB]);
    let dev = start_with_database("mysql").await?;
    let convert = r#"echo "SELECT CONVERT_TZ('2026-07-01 22:30', 'UTC', 'Europe/Berlin');" | pm service shell shop db"#;

    assert_has(&run(&dev, convert).await?, &["2026-07-02 00:30"]);
    check_reset(&dev, FILL, READ).await?;
    run(&dev, "pm service restart shop db").await?;

    assert_has(&run(&dev, convert).await?, &["2026-07-02 00:30"]);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn redis_can_be_emptied() -> Result<()> {
    require(&[need::REDIS]);
    let dev = start_with_database("redis").await?;

    check_reset(&dev, "SET note kept", "GET note").await?;

    dev.mark_passed();
    Ok(())
}

/// G4
#[tokio::test]
async fn imported_crontab_runs_with_the_locale_of_its_application() -> Result<()> {
    require(&[need::LOCALES]);
    let dev = DevProcess::start().await?;
    deploy(&dev, &TestApp::command("shop", "python3 -m http.server %(port)d")?).await?;
    let crontab = "\u{feff}MAILTO=\"\"\r\n0 3 * * * cd /var/www/shop && /usr/bin/date -d 2027-03-01 +\\%B 2>&1\r\n";
    let file = write(&dev, "old", &[("crontab", crontab)])? + "/crontab";
    run(&dev, "pm env set shop LANG=de_DE.UTF-8").await?;

    let imported = run(&dev, &format!("pm cron import shop {file}; pm cron import shop {file}")).await?;

    assert_has(&imported, &["date -d 2027-03-01 +%%B", "has all of these jobs already"]);
    assert_has(&run(&dev, "pm cron run shop date").await?, &["März"]);
    dev.mark_passed();
    Ok(())
}
