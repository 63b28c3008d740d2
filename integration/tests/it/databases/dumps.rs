//! Dumps of real servers: what is exported can be imported again, over the same tables and into an empty database.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use integration::{eventually, pm_program};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::servers::{self, PASSWORD, Server};

/// What an administrator has created: a table like PostGIS's, which applications only read, and a table that they may
/// not even read.
const POSTGRES_ADMIN: &str = "
CREATE EXTENSION pg_trgm;
CREATE TABLE spatial_ref_sys (id int);
INSERT INTO spatial_ref_sys VALUES (1);
GRANT SELECT ON spatial_ref_sys TO PUBLIC;
CREATE TABLE jobs (id int);
ALTER EXTENSION pg_trgm ADD TABLE spatial_ref_sys;
ALTER EXTENSION pg_trgm ADD TABLE jobs;
UPDATE pg_extension SET extconfig = ARRAY['spatial_ref_sys'::regclass, 'jobs'::regclass]::oid[], extcondition = '{\"\",\"\"}'
    WHERE extname = 'pg_trgm';
";
/// An index needs the search path, and nearly everything is used by something else.
const POSTGRES: &str = r"
CREATE SCHEMA app;
CREATE TYPE mood AS ENUM ('good', 'bad');
CREATE TYPE pair AS (a int, b text);
CREATE CAST (pair AS text) WITH INOUT;
CREATE TABLE rates (rate numeric);
INSERT INTO rates VALUES (1.19);
CREATE FUNCTION gross(numeric) RETURNS numeric LANGUAGE sql IMMUTABLE AS 'SELECT $1 * rate FROM rates';
CREATE FUNCTION worth(mood) RETURNS int BEGIN ATOMIC SELECT CASE WHEN $1 = 'good' THEN 1 END; SELECT 2; END;
CREATE TABLE orders (id serial PRIMARY KEY, net numeric, mood mood, note text, number int GENERATED ALWAYS AS IDENTITY);
CREATE INDEX ON orders (gross(net));
CREATE FUNCTION orders_of(mood) RETURNS SETOF orders LANGUAGE sql AS 'SELECT * FROM orders WHERE mood = $1';
INSERT INTO orders (net, mood, note) VALUES (1, 'good', E'\nALTER TABLE orders OWNER TO a;\n\\.\n');
CREATE TABLE payments (of int REFERENCES orders);
CREATE VIEW paid AS SELECT orders.* FROM orders JOIN payments ON id = of;
CREATE RULE pay AS ON INSERT TO paid DO INSTEAD (DELETE FROM payments; INSERT INTO payments VALUES (1));
CREATE POLICY all_of_them ON orders USING (true);
ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
SELECT lo_from_bytea(42, 'a picture');
";
const MYSQL: &str = r"
CREATE TABLE prices (price int) WITH SYSTEM VERSIONING;
INSERT INTO prices VALUES (1);
UPDATE prices SET price = 2;
CREATE TABLE notes (id int PRIMARY KEY, note longtext, picture blob);
INSERT INTO notes VALUES (1, 'CREATE DEFINER=`root`@`localhost` VIEW v', x'00ff0a0d275c'), (2, REPEAT('x', 17000000), NULL);
CREATE VIEW short AS SELECT id FROM notes WHERE id = 1;
CREATE TRIGGER shout BEFORE INSERT ON notes FOR EACH ROW SET NEW.note = CONCAT(NEW.note, ';');
CREATE EVENT someday ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM notes WHERE id = 3;
";

/// The databases `shop` and `next`, as an application sees them.
struct Databases {
    services: String,
}

impl Databases {
    fn new(protocol: &str, server: &Server) -> Self {
        let service = json!({
            "protocol": protocol, "hostname": "127.0.0.1", "port": server.port,
            "username": "app", "password": PASSWORD, "database": "shop",
        });
        let services = json!({ "db": service }).to_string();
        Self { services }
    }

    /// Runs `pm service client` with `input` as its standard input, and returns its output.
    async fn client(&self, words: &[&str], input: &[u8]) -> Result<Vec<u8>> {
        let mut command = Command::new(pm_program()?);
        command.args(["service", "client"]).args(words);
        command.env("PM_SERVICES", &self.services);
        run_with_input(command, input).await
    }

    /// An export, without the lines that differ between two exports of the same data.
    async fn export(&self, words: &[&str]) -> Result<Vec<u8>> {
        let dump = self.client(&[&["export"], words].concat(), b"").await?;
        let is_stable = |line: &&[u8]| {
            let prefixes = [&b"\\restrict"[..], b"\\unrestrict", b"-- Host", b"-- Dump"];
            !prefixes.iter().any(|prefix| line.starts_with(prefix))
        };
        Ok(dump.split_inclusive(|byte| *byte == b'\n').filter(is_stable).collect::<Vec<_>>().concat())
    }

    /// Imports an export over the same data, and into the empty database.
    async fn round_trip(&self) -> Result<()> {
        let dump = self.export(&[]).await?;

        let exported = self.client(&["export"], b"").await?;
        self.client(&["import"], &exported).await?;
        ensure!(self.export(&[]).await? == dump, "an import changes data");

        let next = ["--database", "next"];
        let half = &exported[..exported.len() / 2];
        let refused = self.client(&["import", next[0], next[1]], half).await;
        let reason = refused.err().context("half of a dump is imported")?;
        ensure!(reason.to_string().contains("the dump is incomplete"), "{reason}");

        self.client(&["restore", next[0], next[1]], &exported).await?;
        ensure!(self.export(&next).await? == dump, "an export lacks data");
        Ok(())
    }
}

/// Runs a program, which must succeed, and returns its standard output.
async fn run_with_input(mut command: Command, input: &[u8]) -> Result<Vec<u8>> {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut pipe = child.stdin.take().context("it reads")?;

    let write = async move {
        // The program may stop reading before the end of the input.
        pipe.write_all(input).await.ok();
    };
    let (result, ()) = tokio::join!(child.wait_with_output(), write);

    let result = result?;
    let stderr = String::from_utf8_lossy(&result.stderr);
    ensure!(result.status.success(), "{stderr}");
    Ok(result.stdout)
}

#[tokio::test]
async fn whatever_postgres_exports_can_be_imported_again() -> Result<()> {
    let server = servers::postgres().await?;
    let psql = async |user: &str, database: &str, script: &str| {
        let mut psql = Command::new("psql");
        let port = server.port.to_string();
        psql.args(["-qAt", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", &port]);
        psql.args(["-U", user, "-d", database]).env("PGPASSWORD", PASSWORD);
        run_with_input(psql, script.as_bytes()).await
    };
    eventually("it lets somebody in", || async { psql("admin", "postgres", "").await.ok() }).await?;

    let password = PASSWORD.replace('\'', "''");
    let account = format!(
        "CREATE ROLE app LOGIN PASSWORD '{password}'; ALTER ROLE app SET search_path = app, public;\n\
         CREATE DATABASE shop OWNER app;\nCREATE DATABASE next OWNER app;\n"
    );
    psql("admin", "postgres", &account).await?;
    for database in ["shop", "next"] {
        psql("admin", database, POSTGRES_ADMIN).await?;
    }
    psql("app", "shop", POSTGRES).await?;
    let databases = Databases::new("pgsql", &server);

    databases.round_trip().await?;

    // Dumps as other people make them: without `DROP`, and with statements that concern the other server.
    let url = format!("postgres://admin@127.0.0.1:{}/shop", server.port);
    for option in ["--create", "--format=custom"] {
        let mut dump = Command::new("pg_dump");
        dump.args(["--no-blobs", "--exclude-table=jobs", option, &url]);
        dump.env("PGPASSWORD", PASSWORD);
        let plain = run_with_input(dump, b"").await?;
        let before = databases.export(&[]).await?;
        databases.client(&["import"], &plain).await?;
        ensure!(databases.export(&[]).await? == before, "{option} changes data");
    }

    // The import is refused, because a table that is not in the dump would lose the type that it uses.
    psql("app", "shop", "CREATE TABLE public.later (mood mood)").await?;
    let refused = databases.client(&["import"], b"CREATE TYPE app.mood AS ENUM ();\n").await;
    let reason = refused.err().context("a type that is used is replaced")?.to_string();
    assert!(reason.contains("column mood of table later uses type mood"), "{reason}");
    Ok(())
}

#[tokio::test]
async fn whatever_mariadb_exports_can_be_imported_again() -> Result<()> {
    let server = servers::mariadb().await?;
    let mysql = async |user: &str, script: &str| {
        let mut mysql = Command::new("mysql");
        mysql.args(["--no-defaults", "--protocol=tcp", "--host=127.0.0.1", "--user", user]);
        mysql.arg(format!("--port={}", server.port)).env("MYSQL_PWD", PASSWORD);
        run_with_input(mysql, script.as_bytes()).await
    };
    eventually("it lets somebody in", || async { mysql("admin", "").await.ok() }).await?;

    let password = PASSWORD.replace('\'', "''");
    let account = format!(
        "SET GLOBAL max_allowed_packet = 1073741824;\nCREATE USER app IDENTIFIED BY '{password}';\n\
         CREATE DATABASE shop;\nCREATE DATABASE next;\nGRANT ALL ON shop.* TO app;\nGRANT ALL ON next.* TO app;\n"
    );
    mysql("admin", &account).await?;
    mysql("app", &format!("USE shop;\n{MYSQL}")).await?;

    Databases::new("mysql", &server).round_trip().await
}
