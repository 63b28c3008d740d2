//! Loads while a database is in use, on several connections, and from a live source.

use std::process::{Output, Stdio};

use anyhow::{Context as _, Result, ensure};
use integration::{eventually, pm_program};
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};

use super::{
    Databases, MYSQL, PASSWORD, POSTGRES, SHOP, Server, mariadb_with_databases, mysql, postgres_with_databases, psql,
};

/// Tables that are large enough for several connections, and for an import to begin before its input has ended.
pub(super) const ORDERS: &str = "
CREATE TABLE users AS SELECT n AS id, md5(n::text) AS name FROM generate_series(1, 30000) n;
ALTER TABLE users ADD PRIMARY KEY (id);
CREATE TABLE orders (id serial PRIMARY KEY, buyer int REFERENCES users, note text CHECK (note <> ''));
INSERT INTO orders (buyer, note) SELECT id, name FROM users;
CREATE INDEX ON orders (buyer);
CREATE VIEW recent AS SELECT * FROM orders WHERE id > 29990;
";
const ANALYZED_COLUMNS: &str = "SELECT count(*) FROM pg_stats WHERE tablename = 'orders'";
const NEXT: [&str; 2] = ["--database", "next"];

/// Starts an import whose input the test writes.
pub(super) fn start_import(databases: &Databases, options: &[&str]) -> Result<Child> {
    start_client(databases, &[&["import"], options].concat())
}

/// Starts `pm service client` in a process group of its own.
pub(super) fn start_client(databases: &Databases, words: &[&str]) -> Result<Child> {
    let mut command = Command::new(pm_program()?);
    command.args(["service", "client"]).args(words).env("PM_SERVICES", &databases.services).process_group(0);
    Ok(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?)
}

pub(super) async fn finish_import(mut import: Child, input: &[u8]) -> Result<Output> {
    let mut pipe = import.stdin.take().context("it reads")?;
    pipe.write_all(input).await?;
    drop(pipe);
    Ok(import.wait_with_output().await?)
}

/// Copies `shop` into `next` with this end of its URL. Returns whether that has succeeded, and the messages.
async fn copy_shop(protocol: &str, server: &Server, parameters: &str) -> Result<(bool, String)> {
    let scheme = if protocol == "mysql" { "mysql" } else { "postgres" };
    let password = PASSWORD.bytes().map(|byte| format!("%{byte:02x}")).collect::<Vec<_>>().concat();
    let url = format!("{scheme}://app:{password}@127.0.0.1:{}/shop{parameters}", server.port);

    let import = start_import(&Databases::new(protocol, server), &["--from", NEXT[0], NEXT[1]])?;
    let output = finish_import(import, url.as_bytes()).await?;
    let messages = String::from_utf8(output.stderr)?;
    ensure!(!messages.contains(PASSWORD) && !messages.contains(&password), "the password is printed");
    Ok((output.status.success(), messages))
}

/// F3, F4
#[tokio::test]
async fn import_lets_the_application_work_and_keeps_its_writes_to_other_tables() -> Result<()> {
    let server = postgres_with_databases().await?;
    psql(&server, SHOP, ORDERS).await?;
    let databases = Databases::new("pgsql", &server);
    let dump = databases.client(&["export"], b"").await?;
    psql(&server, SHOP, "DELETE FROM orders WHERE id > 29995; CREATE TABLE visits (id int);").await?;
    let (most, rest) = dump.split_at(dump.len() - 1000);

    let mut import = start_import(&databases, &[])?;
    import.stdin.as_mut().context("it reads")?.write_all(most).await?;
    eventually("rows are being loaded", || async {
        let copying = psql(&server, SHOP, "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'COPY %'").await;
        copying.ok().filter(|count| count == "1\n")
    })
    .await?;
    let work = "SET lock_timeout = '5s'; INSERT INTO visits VALUES (1); SELECT count(*) FROM recent;";
    let meanwhile = psql(&server, SHOP, work).await?;
    let output = finish_import(import, rest).await?;

    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(meanwhile, "5\n");
    assert_eq!(psql(&server, SHOP, "SELECT count(*) FROM recent, visits").await?, "10\n");
    assert_eq!(psql(&server, SHOP, ANALYZED_COLUMNS).await?, "3\n");
    Ok(())
}

#[tokio::test]
async fn import_changes_the_result_type_of_a_function_that_a_live_view_uses() -> Result<()> {
    let server = postgres_with_databases().await?;
    let define = |result: &str| {
        format!(
            "DROP FUNCTION IF EXISTS total(int) CASCADE;
             CREATE FUNCTION total(int) RETURNS {result} LANGUAGE sql AS 'SELECT $1::{result}';
             CREATE VIEW totals AS SELECT total(1);"
        )
    };
    psql(&server, SHOP, &define("bigint")).await?;
    let databases = Databases::new("pgsql", &server);
    let dump = databases.client(&["export"], b"").await?;
    psql(&server, SHOP, &define("int")).await?;
    psql(&server, SHOP, "CREATE FUNCTION total(text) RETURNS text LANGUAGE sql AS 'SELECT $1';").await?;

    databases.client(&["import"], &dump).await?;

    let result = psql(&server, SHOP, "SELECT pg_typeof(total) || total('!'::text) FROM totals").await?;
    assert_eq!(result, "bigint!\n");
    Ok(())
}

/// F4
#[tokio::test]
async fn restore_of_large_tables_has_all_indexes_constraints_and_statistics() -> Result<()> {
    let server = postgres_with_databases().await?;
    psql(&server, SHOP, ORDERS).await?;
    let databases = Databases::new("pgsql", &server);
    let dump = databases.client(&["export"], b"").await?;

    databases.client(&["restore", NEXT[0], NEXT[1]], &dump).await?;

    ensure!(databases.export(&NEXT).await? == databases.export(&[]).await?, "the data differs");
    assert_eq!(psql(&server, ("app", "next"), ANALYZED_COLUMNS).await?, "3\n");
    Ok(())
}

#[tokio::test]
async fn live_postgres_is_copied_twice_without_a_superuser() -> Result<()> {
    let server = postgres_with_databases().await?;
    psql(&server, SHOP, POSTGRES).await?;
    let databases = Databases::new("pgsql", &server);

    for _ in 0..2 {
        let (has_succeeded, messages) = copy_shop("pgsql", &server, "").await?;

        assert!(has_succeeded && messages.contains("copied 5 tables, 3 rows"), "{messages}");
        assert!(messages.contains("was not written to"), "{messages}");
        ensure!(databases.export(&NEXT).await? == databases.export(&[]).await?, "the data differs");
    }
    let (has_succeeded, messages) = copy_shop("pgsql", &server, "?sslmode=verify-full").await?;
    assert!(!has_succeeded, "{messages}");
    Ok(())
}

#[tokio::test]
async fn live_mariadb_is_copied_with_the_tls_that_its_url_requires() -> Result<()> {
    let server = mariadb_with_databases().await?;
    mysql(&server, "app", &format!("USE shop;\n{MYSQL}")).await?;
    let databases = Databases::new("mysql", &server);

    let (is_verified, refusal) = copy_shop("mysql", &server, "?ssl-mode=VERIFY_IDENTITY&ssl-ca=/dev/null").await?;
    let (has_succeeded, messages) = copy_shop("mysql", &server, "?reconnect=true").await?;

    assert!(!is_verified, "{refusal}");
    assert!(has_succeeded && messages.contains("copied 2 tables, 3 rows"), "{messages}");
    ensure!(databases.export(&NEXT).await? == databases.export(&[]).await?, "the data differs");
    Ok(())
}
