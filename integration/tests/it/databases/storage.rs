//! Buckets of applications, on a server that requires a key for every request and creates accounts as Amazon does.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, PmOutput, PortRange, eventually};
use serde_json::Value;
use testing::need;
use tokio::process::{Child, Command};

use super::{application, read};
use crate::support::deploy;

const BUCKET: &str = "paasmaker.service.s3bucket";
/// Prints the variables that applications of 2013 and current clients read.
const PRINT_ENV: &str = "env | grep -E '^(AWS_|BUCKET_NAME)'";
/// The number of unsigned requests that create the first account. No key can exist before that account does.
const UNSIGNED: &str = "3";

type Variables = BTreeMap<String, String>;

struct Storage {
    programs: PathBuf,
    port: u16,
    _ports: PortRange,
    _server: Child,
    /// The variables of the account that creates other accounts.
    admin: Variables,
}

impl Storage {
    async fn start() -> Result<Self> {
        let programs = need::MOTO.path();
        let ports = PortRange::take()?;
        let port = *ports.ports().start();
        let server = Command::new(programs.join("moto_server"))
            .args(["-H", "127.0.0.1", "-p", &port.to_string()])
            .env("INITIAL_NO_AUTH_ACTION_COUNT", UNSIGNED)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        eventually("the server listens", || async { tokio::net::TcpStream::connect(("127.0.0.1", port)).await.ok() })
            .await?;

        let anonymous = [
            ("AWS_ENDPOINT_URL_S3", format!("http://127.0.0.1:{port}")),
            ("AWS_DEFAULT_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", "nobody".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "nothing".to_owned()),
        ]
        .map(|(name, value)| (name.to_owned(), value));
        let mut storage = Self { programs, port, _ports: ports, _server: server, admin: anonymous.into() };

        let key = storage.client(&storage.admin, &["found"]).await?;
        let [id, secret]: [String; 2] = serde_json::from_str(&key)?;
        let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(ToOwned::to_owned);
        storage.admin.extend(names.into_iter().zip([id, secret]));
        Ok(storage)
    }

    /// Runs a client that has these variables only.
    async fn client(&self, variables: &Variables, arguments: &[&str]) -> Result<String> {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/databases/storage/client.py");
        let output = Command::new(self.programs.join("python3"))
            .arg(script)
            .args(arguments)
            .env_clear()
            .envs(variables)
            .output()
            .await?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{arguments:?}: {stderr}");
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }

    async fn offer(&self, dev: &DevProcess) -> Result<PmOutput> {
        let host = format!("http://127.0.0.1:{}", self.port);
        let id = &self.admin["AWS_ACCESS_KEY_ID"];
        let add = ["offer", "add", BUCKET, "--host", &host, "--user", id];
        let secret = &self.admin["AWS_SECRET_ACCESS_KEY"];
        PmOutput::with_input(&dev.directory().join("config"), &add, secret).await
    }

    async fn list(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.client(&self.admin, &["show"]).await?)?)
    }
}

/// The variables that the current version of an application received.
async fn variables(dev: &DevProcess, application: &str) -> Result<Variables> {
    let reported = read(dev, application, "/count").await?;
    Ok(reported
        .lines()
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect())
}

#[tokio::test]
async fn application_keys_grant_access_only_to_their_own_buckets() -> Result<()> {
    let storage = Storage::start().await?;
    let dev = DevProcess::start_isolated().await?;
    let output = storage.offer(&dev).await?.success()?.stdout;
    assert!(output.contains("S3 at http://127.0.0.1"), "{output}");
    let shop = application("shop", BUCKET, PRINT_ENV)?;
    let blog = application("blog", BUCKET, PRINT_ENV)?;
    deploy(&dev, &shop).await?;
    deploy(&dev, &blog).await?;

    let old_variables = variables(&dev, "shop").await?;
    let blog_variables = variables(&dev, "blog").await?;
    assert_eq!(storage.client(&old_variables, &["keep"]).await?, "kept");
    let mut attacker = old_variables.clone();
    attacker.insert("BUCKET_NAME".to_owned(), blog_variables["BUCKET_NAME"].clone());
    assert_eq!(storage.client(&attacker, &["keep"]).await?, "AccessDenied");

    dev.pm(&["service", "rotate", "shop"]).await?.success()?;
    let new_variables = variables(&dev, "shop").await?;
    assert_ne!(new_variables["AWS_ACCESS_KEY_ID"], old_variables["AWS_ACCESS_KEY_ID"]);
    assert_eq!(storage.client(&new_variables, &["keep"]).await?, "kept");
    eventually("the key before opens nothing", || async {
        let output = storage.client(&old_variables, &["keep"]).await.ok()?;
        (output == "InvalidAccessKeyId").then_some(())
    })
    .await?;

    // Simulate a leader that crashed before it could store the key.
    let before = storage.list().await?;
    let accounts = before["accounts"].as_object().context("it has accounts")?;
    let login = accounts.keys().find(|name| name.starts_with("shop_db_")).context("the account says whose it is")?;
    storage.client(&storage.admin, &["strand", login]).await?;
    deploy(&dev, &shop).await?;
    assert_eq!(variables(&dev, "shop").await?, new_variables);
    assert_eq!(storage.list().await?, before);

    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    let remaining = storage.list().await?;
    assert_eq!(remaining["buckets"], before["buckets"]);
    let accounts = remaining["accounts"].as_object().context("it has accounts")?;
    assert_eq!(accounts.len(), 2, "{accounts:?}");
    assert_eq!(storage.client(&new_variables, &["keep"]).await?, "InvalidAccessKeyId");
    assert_eq!(storage.client(&blog_variables, &["keep"]).await?, "kept");

    dev.pm(&["app", "undelete", "shop"]).await?.success()?;
    let undeleted_variables = variables(&dev, "shop").await?;
    assert_eq!(undeleted_variables["BUCKET_NAME"], new_variables["BUCKET_NAME"]);
    assert_eq!(storage.client(&undeleted_variables, &["read"]).await?, "kept");
    dev.mark_passed();
    Ok(())
}
