//! Writes that a database has acknowledged, whatever happens to it meanwhile.

use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Result, ensure};
use integration::eventually;
use reqwest::Url;
use tokio::process::Command;
use tokio::task::JoinHandle;

use super::servers::PASSWORD;

/// The number of the next write. A database may have the writes of several writers, and each must be there once.
static NEXT: AtomicU64 = AtomicU64::new(1);

/// Writes one row after the other to a database, with a connection for each.
pub(crate) struct Writer {
    url: String,
    acknowledged: Arc<Mutex<Vec<u64>>>,
    task: JoinHandle<()>,
}

/// Runs a statement, and returns its output if the server acknowledges it.
pub(crate) async fn query(url: &str, statement: &str) -> Option<String> {
    let mut client =
        if url.starts_with("mysql:") { mariadb(&Url::parse(url).ok()?, statement)? } else { psql(url, statement) };
    let result = client.stdin(Stdio::null()).kill_on_drop(true).output().await.ok()?;
    let output = String::from_utf8_lossy(&result.stdout).trim().to_owned();
    result.status.success().then_some(output)
}

fn psql(url: &str, statement: &str) -> Command {
    let mut psql = Command::new("psql");
    psql.args(["-qAt", "-d", url, "-c", statement])
        .env("PGCONNECT_TIMEOUT", "2")
        // Used if the URL has no password.
        .env("PGPASSWORD", PASSWORD);
    psql
}

fn mariadb(url: &Url, statement: &str) -> Option<Command> {
    let mut mariadb = Command::new("mariadb");
    let port = url.port()?.to_string();
    mariadb
        .args(["--no-defaults", "-N", "--connect-timeout=2", "-h"])
        .args([url.host_str()?, "-P", &port, "-u", url.username()])
        .args([url.path().trim_start_matches('/'), "-e", statement])
        .env("MYSQL_PWD", url.password()?);
    Some(mariadb)
}

impl Writer {
    /// Creates a table, and starts writing to it.
    pub(crate) async fn start(url: &str) -> Result<Self> {
        let created = query(url, "CREATE TABLE IF NOT EXISTS writes (number bigint PRIMARY KEY)").await;
        ensure!(created.is_some(), "no table can be made");

        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let written = Arc::clone(&acknowledged);
        let target_url = url.to_owned();
        let task = tokio::spawn(async move {
            loop {
                let number = NEXT.fetch_add(1, Ordering::Relaxed);
                let write = format!("INSERT INTO writes VALUES ({number})");
                if query(&target_url, &write).await.is_some() {
                    written.lock().unwrap_or_else(PoisonError::into_inner).push(number);
                }
            }
        });
        Ok(Self { url: url.to_owned(), acknowledged, task })
    }

    fn written(&self) -> Vec<u64> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits until `more` additional writes have been acknowledged.
    pub(crate) async fn wait_for_writes(&self, more: usize) -> Result<()> {
        let before = self.written().len();
        eventually("the database takes writes", || async { (self.written().len() >= before + more).then_some(()) })
            .await
    }

    /// Stops writing, and checks that the database has every acknowledged write.
    pub(crate) async fn finish(self) -> Result<()> {
        let url = self.url.clone();
        let (written, count_query) = self.stop();
        let found = eventually("the database answers", || query(&url, &count_query)).await?;
        ensure!(found == written.to_string(), "{found} of {written} are there");
        println!("{found} writes are there");
        Ok(())
    }

    /// Stops writing. Returns the number of acknowledged writes, and a query that counts how many of them a database
    /// has.
    pub(crate) fn stop(self) -> (usize, String) {
        self.task.abort();
        let written = self.written();
        let numbers: Vec<String> = written.iter().map(ToString::to_string).collect();
        let count_query = format!("SELECT count(*) FROM writes WHERE number IN ({})", numbers.join(","));
        (written.len(), count_query)
    }
}
