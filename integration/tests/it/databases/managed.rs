//! Servers that the cluster runs itself.

use anyhow::{Context as _, Result, ensure};
use integration::{DevOptions, DevProcess, TestApp, eventually};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use testing::{need, require};

use super::addresses::{database_url, managed_url, running, variable};
use super::mysql;
use super::writer::{Writer, query};
use super::{COUNT_IN_MYSQL, COUNT_IN_POSTGRES, MYSQL, POSTGRES, application, piped, read};
use crate::console;
use crate::support::{deploy, http_client};

/// Kills the server of a service, as the kernel does when memory is short.
pub(super) async fn kill_server(dev: &DevProcess, name: &str) -> Result<()> {
    let instances = dev.instances(name).await?;
    let pid = instances.first().and_then(|instance| instance.pid);
    let pid = i32::try_from(pid.context("the server runs")?)?;
    kill(Pid::from_raw(pid), Signal::SIGKILL).context("killing the server")
}

/// Acknowledged writes survive a crash of the server, of the agent, and of both.
#[tokio::test]
async fn managed_server_keeps_acknowledged_writes() -> Result<()> {
    require(&[need::POSTGRES]);
    let mut dev = DevProcess::start_isolated().await?;
    let shop = application("shop", "paasmaker.service.managedpostgres", COUNT_IN_POSTGRES)?;
    deploy(&dev, &shop).await?;
    assert_eq!(read(&dev, "shop", "/count").await?, "1");
    let url = database_url(&dev).await?;
    let writer = Writer::start(&url).await?;
    writer.wait_for_writes(5).await?;

    kill_server(&dev, "db.shop").await?;
    writer.wait_for_writes(5).await?;
    let refused = dev.pm(&["delete", "db.shop", "--yes"]).await?.failure()?.stderr;
    assert!(refused.contains("is the managed server of"), "{refused}");

    // The agent dies, and the next agent finds a server that has died in the meantime.
    let instances = dev.instances("db.shop").await?;
    dev.kill().await?;
    writer.wait_for_writes(5).await?;
    let pid = instances[0].pid.context("the server runs")?;
    kill(Pid::from_raw(i32::try_from(pid)?), Signal::SIGKILL)?;
    dev.spawn()?;
    dev.ready().await?;
    writer.wait_for_writes(5).await?;
    writer.finish().await?;

    deploy(&dev, &shop).await?;
    assert_eq!(read(&dev, "shop", "/count").await?, "2");

    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    let status = dev.pm(&["status", "--format", "json"]).await?.success()?;
    assert_eq!(status.json::<Value>()?, serde_json::json!([]));
    dev.mark_passed();
    Ok(())
}

/// The sample of the README, on a machine that has PostgreSQL.
#[tokio::test]
async fn readme_sample_gets_a_database_with_a_single_command() -> Result<()> {
    require(&[need::POSTGRES]);
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests/notes");
    let dev = DevProcess::start_with(DevOptions { deploy: Some(samples.into()), ..DevOptions::default() }).await?;

    let address = format!("http://{}/", dev.router()?);
    let note = "it's \"one\" \\; DROP TABLE notes";
    let http = http_client().build()?;
    let answer = eventually("the sample answers", || async {
        let answer = http.post(&address).body(note).header("host", DevProcess::host("notes")).send().await.ok()?;
        answer.error_for_status().ok()?.text().await.ok()
    })
    .await?;
    assert!(answer.contains(note), "{answer}");

    let id = dev.application("notes").await?.id;
    let absent = format!("/apps/{id}/services/absent/export");
    let (status, reason) = console::send(&dev, &absent).await?;
    assert!(status.is_server_error());
    assert!(reason.contains("there is no service with that name"), "{reason}");
    let path = format!("/apps/{id}/services/db/export");
    let (status, dump) = console::send(&dev, &path).await?;
    assert!(status.is_success() && dump.contains("CREATE TABLE") && dump.contains("DROP TABLE notes"), "{dump}");

    dev.pm(&["delete", "notes", "--yes"]).await?.success()?;
    dev.mark_passed();
    Ok(())
}

/// People often empty a database by recreating its schema, which then belongs to the application. A dump from
/// elsewhere names accounts that do not exist here.
async fn has_its_schema_again(dev: &DevProcess, url: &str) -> Result<()> {
    let reset_sql = "DROP SCHEMA public CASCADE; CREATE SCHEMA public; CREATE TABLE anew (a int)";
    query(url, reset_sql).await.context("the schema is made anew")?;
    dev.pm(&["service", "backup", "shop"]).await?.success()?;

    // Only an administrator adds such an extension; all dumps from Heroku have it.
    let dump = "CREATE SCHEMA heroku_ext;\n\
                CREATE EXTENSION IF NOT EXISTS pg_stat_statements WITH SCHEMA heroku_ext;\n\
                CREATE TABLE public.old (a int);\nALTER TABLE public.old OWNER TO somebody;\n\
                COPY public.old (a) FROM stdin;\n1\n\\.\n\
                -- Name: TABLE old; Type: ACL; Schema: public; Owner: somebody\n--\n\n\
                GRANT ALL ON TABLE public.old TO others;\n";
    std::fs::write(dev.directory().join("old.sql"), dump)?;
    let import = ["service", "import", "shop"];
    piped(dev, &import, Some("old.sql"), "said").await?;
    assert_eq!(query(url, "SELECT a FROM old").await.as_deref(), Some("1"));

    let restore = ["service", "restore", "shop", "db", "--yes"];
    dev.pm(&restore).await?.success()?;

    assert_eq!(query(url, "SELECT count(*) FROM anew").await.as_deref(), Some("0"));
    assert_eq!(query(url, "SELECT a FROM old").await, None);
    Ok(())
}

/// The old password is valid until no process uses it, and no longer.
#[tokio::test]
async fn rotated_password_stays_valid_until_no_process_uses_it() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start_isolated().await?;
    let shop = application("shop", POSTGRES, COUNT_IN_POSTGRES)?;
    deploy(&dev, &shop).await?;
    let old = database_url(&dev).await?;

    deploy(&dev, &TestApp::site("blog", "ready")?).await?;
    let attach = ["service", "attach", "blog", "db", "--of", "shop"];
    dev.pm(&attach).await?.success()?;

    dev.pm(&["service", "rotate", "shop"]).await?.success()?;

    eventually("whoever shares the database has the new password", || async {
        let read = ["run", "blog", "--", "printenv", "DATABASE_URL"];
        let output = dev.pm(&read).await.ok()?.stdout;
        let shared = managed_url(&dev, "db.shop", output.trim()).await.ok()?;
        query(&shared, "SELECT 1").await?;
        (shared != old).then_some(())
    })
    .await?;

    // The application has started once more, and still owns the table that it created before.
    assert_eq!(read(&dev, "shop", "/count").await?, "2");
    let new = database_url(&dev).await?;
    assert_ne!(old, new);
    eventually("the old password counts no more", || async { query(&old, "SELECT 1").await.is_none().then_some(()) })
        .await?;
    assert_eq!(query(&new, "SELECT count(*) FROM starts").await.as_deref(), Some("2"));

    deploy(&dev, &shop).await?;
    dev.pm(&["rollback", "shop"]).await?.success()?;
    assert!(query(&new, "SELECT count(*) FROM starts").await.is_some());
    dev.pm(&["delete", "blog", "--yes"]).await?.success()?;
    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    dev.mark_passed();
    Ok(())
}

/// A trigger still works after the password of its account is rotated, and after a backup is then restored.
async fn keeps_triggers(dev: &DevProcess) -> Result<()> {
    let statement = async |statement: &str| {
        let client = format!("/run/paasmaker/pm service client import db <<< \"{statement}\"");
        let run = ["exec", &running(dev).await?, "--", "bash", "-c", &client];
        Ok::<_, anyhow::Error>(dev.pm(&run).await?.success()?.stdout.trim().to_owned())
    };

    statement(
        "create table log (a int); create trigger t after insert on starts for each row insert into log values (1)",
    )
    .await?;
    dev.pm(&["service", "backup", "shop", "db"]).await?.success()?;

    dev.pm(&["service", "rotate", "shop", "db"]).await?.success()?;
    statement("insert into starts values ()").await?;
    assert_ne!(statement("select count(*) from log").await?, "count(*)\n0");

    dev.pm(&["service", "restore", "shop", "db", "--yes"]).await?.success()?;

    statement("insert into starts values ()").await?;
    assert_eq!(statement("select count(*) from log").await?, "count(*)\n1");
    Ok(())
}

/// The old password is valid until no process uses it. The server keeps both passwords when it restarts.
async fn redis_changes_its_password(dev: &DevProcess) -> Result<()> {
    let old = variable(dev, "REDIS_URL").await?;
    let get = async |url: &str| {
        let get = ["run", "shop", "--", "redis-cli", "-u", url, "get", "key"];
        let output = dev.pm(&get).await.ok()?.stdout;
        (output.trim() == "value").then_some(())
    };

    dev.pm(&["service", "rotate", "shop", "cache"]).await?.success()?;
    let new = variable(dev, "REDIS_URL").await?;
    assert_ne!(old, new);
    eventually("the old password counts no more", || async { get(&old).await.is_none().then_some(()) }).await?;

    kill_server(dev, "cache.shop").await?;
    eventually("the new one counts", || get(&new)).await
}

mod gate {
    use super::*;

    /// Without an offer, a manifest of 2013 gets a managed server.
    #[tokio::test]
    async fn backups_are_made_and_restored() -> Result<()> {
        require(&[need::POSTGRES]);
        let dev = DevProcess::start_isolated().await?;
        let shop = application("shop", POSTGRES, COUNT_IN_POSTGRES)?;
        deploy(&dev, &shop).await?;

        let output = dev.pm(&["service", "backup", "shop"]).await?.success()?.stdout;
        assert!(output.contains("Made backup 1 of `db`"), "{output}");
        let url = database_url(&dev).await?;
        let changed = query(&url, "INSERT INTO starts DEFAULT VALUES; CREATE TABLE other (a int)").await;
        ensure!(changed.is_some(), "the database takes changes");

        let restore = ["service", "restore", "shop", "db", "--yes"];
        dev.pm(&restore).await?.success()?;

        let count = query(&url, "SELECT count(*) FROM starts").await;
        assert_eq!(count.as_deref(), Some("1"));
        assert_eq!(query(&url, "SELECT 1 FROM other").await, None);
        has_its_schema_again(&dev, &url).await?;

        let plan = ["service", "backup", "shop", "--every", "24", "--keep", "3"];
        dev.pm(&plan).await?.success()?;
        let show = ["service", "show", "shop", "--format", "json"];
        let details: Value = dev.pm(&show).await?.success()?.json()?;
        assert_eq!(details["plan"], serde_json::json!({ "hours": 24, "keep": 3 }));
        assert_eq!(details["server"], "db.shop");
        assert!(details["bytes"].as_u64() > Some(0), "{details}");

        dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
        dev.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn mariadb_and_redis_run_in_the_cluster_too() -> Result<()> {
        require(&[need::MARIADB, need::REDIS]);
        let dev = DevProcess::start_isolated().await?;
        let shop = application("shop", MYSQL, COUNT_IN_MYSQL)?;
        deploy(&dev, &shop).await?;
        assert_eq!(read(&dev, "shop", "/count").await?, "1");

        let create = ["service", "create", "shop", "cache", "--plugin", "paasmaker.service.redis"];
        dev.pm(&create).await?.success()?;
        assert_eq!(read(&dev, "shop", "/count").await?, "2");
        let set_key = r#"redis-cli -u "$REDIS_URL" set key value"#;
        let run = ["run", "shop", "--", "sh", "-c", set_key];
        assert_eq!(dev.pm(&run).await?.success()?.stdout.trim(), "OK");

        kill_server(&dev, "cache.shop").await?;
        let read_key = ["run", "shop", "--", "sh", "-c", r#"redis-cli -u "$REDIS_URL" get key"#];
        eventually("the key is there again", || async {
            let output = dev.pm(&read_key).await.ok()?;
            (output.stdout.trim() == "value").then_some(())
        })
        .await?;

        redis_changes_its_password(&dev).await?;

        let refusal = dev.pm(&["service", "delete", "shop", "cache", "--yes"]).await?.failure()?.stderr;
        assert!(refusal.contains("pm service detach"), "{refusal}");
        dev.pm(&["service", "detach", "shop", "cache", "--yes"]).await?.success()?;
        let list = dev.pm(&["service", "list", "shop"]).await?.success()?.stdout;
        assert!(list.contains("kept until"), "{list}");

        keeps_triggers(&dev).await?;
        mysql::code_is_restored(&dev).await?;
        dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
        dev.mark_passed();
        Ok(())
    }
}
