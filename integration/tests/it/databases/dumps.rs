//! Dumps of real servers: what is exported can be imported again, over the same tables and into an empty database.

mod loads;
mod staging;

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
CREATE TABLE events (day int PRIMARY KEY) PARTITION BY RANGE (day);
CREATE TABLE early PARTITION OF events FOR VALUES FROM (0) TO (10);
INSERT INTO events VALUES (1);
CREATE VIEW notes AS SELECT id, note FROM orders GROUP BY id;
CREATE COLLATION plain (locale = 'C');
CREATE TEXT SEARCH CONFIGURATION search (COPY = english);
CREATE TABLE words (word text COLLATE plain, size int);
CREATE INDEX ON words (to_tsvector('search', word));
CREATE STATISTICS related ON word, size FROM words;
";
/// Tables that refer to each other, and a trigger that would change imported rows.
const SHOPS_AND_STAFF: &str = "
CREATE TABLE shops (id int PRIMARY KEY, manager int);
CREATE TABLE staff (id int PRIMARY KEY, shop int REFERENCES shops);
ALTER TABLE shops ADD FOREIGN KEY (manager) REFERENCES staff DEFERRABLE INITIALLY DEFERRED;
COMMENT ON CONSTRAINT staff_shop_fkey ON staff IS 'where they work';
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER closed BEFORE INSERT ON shops FOR EACH ROW EXECUTE FUNCTION refuse();
";
/// The application's account and database on a PostgreSQL.
const SHOP: (&str, &str) = ("app", "shop");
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

/// Runs a script as this user, and returns its rows.
async fn psql(server: &Server, (user, database): (&str, &str), script: &str) -> Result<String> {
    let mut psql = Command::new("psql");
    let port = server.port.to_string();
    psql.args(["-qAt", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", &port]);
    psql.args(["-U", user, "-d", database]).env("PGPASSWORD", PASSWORD);
    Ok(String::from_utf8(run_with_input(psql, script.as_bytes()).await?)?)
}

/// A PostgreSQL on which `app` owns the empty databases `shop` and `next`.
async fn postgres_with_databases() -> Result<Server> {
    let server = servers::postgres().await?;
    eventually("it lets somebody in", || async { psql(&server, ("admin", "postgres"), "").await.ok() }).await?;

    let password = PASSWORD.replace('\'', "''");
    let account = format!(
        "CREATE ROLE app LOGIN PASSWORD '{password}'; ALTER ROLE app SET search_path = app, public;\n\
         CREATE DATABASE shop OWNER app;\nCREATE DATABASE next OWNER app;\n"
    );
    psql(&server, ("admin", "postgres"), &account).await?;
    Ok(server)
}

/// F11
#[tokio::test]
async fn whatever_postgres_exports_can_be_imported_again() -> Result<()> {
    let server = postgres_with_databases().await?;
    for database in ["shop", "next"] {
        psql(&server, ("admin", database), POSTGRES_ADMIN).await?;
    }
    psql(&server, SHOP, POSTGRES).await?;
    let databases = Databases::new("pgsql", &server);

    databases.round_trip().await?;

    // Dumps as other people make them: without `DROP`, and with statements that concern the other server.
    let url = format!("postgres://admin@127.0.0.1:{}/shop", server.port);
    for option in ["--create", "--clean", "--format=custom"] {
        let mut dump = Command::new("pg_dump");
        dump.args(["--no-blobs", "--exclude-table=jobs", option, &url]);
        dump.env("PGPASSWORD", PASSWORD);
        let plain = run_with_input(dump, b"").await?;
        let before = databases.export(&[]).await?;
        databases.client(&["import"], &plain).await?;
        ensure!(databases.export(&[]).await? == before, "{option} changes data");
    }

    // The import is refused, because a table that is not in the dump would lose the type that it uses.
    psql(&server, SHOP, "CREATE TABLE public.later (mood mood)").await?;
    let refused = databases.client(&["import"], b"CREATE TYPE app.mood AS ENUM ();\n").await;
    let reason = refused.err().context("a type that is used is replaced")?.to_string();
    assert!(reason.contains("column mood of table later uses type mood"), "{reason}");
    Ok(())
}

#[tokio::test]
async fn one_postgres_table_comes_back_without_the_rest() -> Result<()> {
    let server = postgres_with_databases().await?;
    psql(&server, SHOP, POSTGRES).await?;
    let databases = Databases::new("pgsql", &server);
    let before = databases.export(&[]).await?;
    let backup = databases.client(&["backup"], b"").await?;
    let tables = ["export", "--table=orders", "--table=app.events"];
    let of_backup = databases.client(&[&tables[..], &["--from-input"][..]].concat(), &backup).await?;
    let of_database = databases.client(&tables, b"").await?;

    for dump in [of_backup, of_database] {
        let accident = "INSERT INTO orders (net) VALUES (2); DROP TABLE events; INSERT INTO words VALUES ('new', 3);";
        psql(&server, SHOP, accident).await?;
        databases.client(&["import"], &dump).await?;

        assert_eq!(psql(&server, SHOP, "DELETE FROM words RETURNING word").await?, "new\n");
        ensure!(databases.export(&[]).await? == before, "the database differs");
    }
    Ok(())
}

/// F12
#[tokio::test]
async fn postgres_data_without_triggers_is_imported_and_then_checked() -> Result<()> {
    let server = postgres_with_databases().await?;
    psql(&server, SHOP, SHOPS_AND_STAFF).await?;
    let databases = Databases::new("pgsql", &server);
    let empty = databases.export(&[]).await?;
    let by_table = "ALTER TABLE staff DISABLE TRIGGER ALL;\nCOPY staff FROM stdin;\n1\t1\n\\.\n\
        ALTER TABLE staff ENABLE TRIGGER ALL;\nALTER TABLE ONLY public.shops DISABLE TRIGGER ALL;\n\
        INSERT INTO shops VALUES (1, 1);\nALTER TABLE ONLY public.shops ENABLE TRIGGER ALL;\n";
    let by_session = "SET session_replication_role = replica;\nINSERT INTO staff VALUES (1, 1);\n\
        INSERT INTO shops VALUES (1, 1);\nRESET ALL;\n";

    for dump in [by_table, by_session] {
        let orphan = dump.replace("shops VALUES (1,", "shops VALUES (2,");
        let refused = databases.client(&["import"], orphan.as_bytes()).await;
        databases.client(&["import"], dump.as_bytes()).await?;

        let reason = refused.err().context("a row without its shop is imported")?.to_string();
        assert!(reason.contains("staff_shop_fkey"), "{reason}");
        let rows = psql(&server, SHOP, "SELECT * FROM shops, staff; TRUNCATE shops, staff;").await?;
        assert_eq!(rows, "1|1|1|1\n");
        ensure!(databases.export(&[]).await? == empty, "a key or a trigger has changed");
    }
    Ok(())
}

#[tokio::test]
async fn schema_dump_followed_by_a_data_dump_is_restored_without_its_triggers() -> Result<()> {
    let server = postgres_with_databases().await?;
    let rows = "ALTER TABLE shops DISABLE TRIGGER closed; BEGIN; INSERT INTO shops VALUES (1, 1);\n\
        INSERT INTO staff VALUES (1, 1); COMMIT; ALTER TABLE shops ENABLE TRIGGER closed;";
    psql(&server, SHOP, &format!("{SHOPS_AND_STAFF}{rows}")).await?;
    let mut file = Vec::new();
    for part in ["--schema-only", "--data-only"] {
        let mut dump = Command::new("pg_dump");
        dump.args([part, "--disable-triggers", &format!("postgres://app@127.0.0.1:{}/shop", server.port)]);
        dump.env("PGPASSWORD", PASSWORD);
        file.extend(run_with_input(dump, b"").await?);
    }
    let databases = Databases::new("pgsql", &server);

    databases.client(&["restore", "--database", "next"], &file).await?;

    ensure!(databases.export(&["--database", "next"]).await? == databases.export(&[]).await?, "the data differs");
    Ok(())
}

/// F12
#[tokio::test]
async fn view_of_an_unavailable_extension_is_left_out_of_an_import() -> Result<()> {
    let server = postgres_with_databases().await?;
    let databases = Databases::new("pgsql", &server);
    let views = "CREATE VIEW secrets AS SELECT * FROM vault.keys;\nCOMMENT ON VIEW secrets IS 'plain';\n\
        CREATE VIEW answer AS SELECT 42;\n";
    let with_extension = format!("CREATE EXTENSION IF NOT EXISTS their_vault;\n{views}");

    let refused = databases.client(&["import"], views.as_bytes()).await;
    for _ in 0..2 {
        databases.client(&["import"], with_extension.as_bytes()).await?;
    }

    assert!(refused.is_err());
    assert_eq!(psql(&server, SHOP, "TABLE answer").await?, "42\n");
    Ok(())
}

/// F2
#[tokio::test]
async fn rows_of_a_table_that_cannot_be_created_are_restored_as_text() -> Result<()> {
    let server = postgres_with_databases().await?;
    let dump = "-- PostgreSQL database dump\nCREATE TABLE public.places (id int, \"at, from\" public.geometry);\n\
        COPY public.places (id, \"at, from\") FROM stdin;\n1\t0101\n\\.\n-- PostgreSQL database dump complete\n";

    let restored = Databases::new("pgsql", &server).client(&["restore", "--database", "next"], dump.as_bytes()).await;

    let reason = restored.err().context("a restore without a table succeeds")?.to_string();
    assert!(reason.contains("type \"public.geometry\" does not exist"), "{reason}");
    assert_eq!(psql(&server, ("app", "next"), "TABLE places").await?, "1|0101\n");
    Ok(())
}

/// F2
#[tokio::test]
async fn partitioned_table_with_an_orphan_is_restored_and_refuses_new_orphans() -> Result<()> {
    let server = postgres_with_databases().await?;
    let dump = "-- PostgreSQL database dump\nCREATE TABLE public.shops (id int PRIMARY KEY);\n\
        CREATE TABLE public.sales (shop int) PARTITION BY LIST (shop);\n\
        CREATE TABLE public.all_sales PARTITION OF public.sales DEFAULT;\nCOPY public.all_sales (shop) FROM stdin;\n\
        1\n\\.\nALTER TABLE public.sales\n    ADD CONSTRAINT known FOREIGN KEY (shop) REFERENCES public.shops(id);\n\
        -- PostgreSQL database dump complete\n";

    Databases::new("pgsql", &server).client(&["restore", "--database", "next"], dump.as_bytes()).await?;

    assert_eq!(psql(&server, ("app", "next"), "TABLE sales").await?, "1\n");
    assert!(psql(&server, ("app", "next"), "INSERT INTO sales VALUES (2)").await.is_err());
    Ok(())
}

/// F1
#[tokio::test]
async fn postgres_restore_needs_no_lock_for_each_table() -> Result<()> {
    let server = postgres_with_databases().await?;
    let databases = Databases::new("pgsql", &server);
    // This server has about 3,000 locks. Partitioned tables and their indexes have no files, so they are made quickly.
    let table = |number| {
        let index = format!("CREATE INDEX ON public.t{number} (a);\n");
        format!("CREATE TABLE public.t{number} (a int) PARTITION BY RANGE (a);\n{}", index.repeat(5))
    };
    let tables: String = (0..1_000).map(table).collect();
    let dump = format!("-- PostgreSQL database dump\n{tables}-- PostgreSQL database dump complete\n");

    let imported = databases.client(&["import"], dump.as_bytes()).await;
    databases.client(&["restore", "--database", "next"], dump.as_bytes()).await?;

    let reason = imported.err().context("one transaction has enough locks")?.to_string();
    assert!(reason.contains("`pm service restore --file`"), "{reason}");
    let count = psql(&server, ("app", "next"), "SELECT count(*) FROM pg_class WHERE relkind = 'I'").await?;
    assert_eq!(count, "5000\n");
    Ok(())
}

/// Runs a script as this user, and returns its output.
async fn mysql(server: &Server, user: &str, script: &str) -> Result<Vec<u8>> {
    let mut mysql = Command::new("mysql");
    mysql.args(["--no-defaults", "--protocol=tcp", "--host=127.0.0.1", "--user", user]);
    mysql.arg(format!("--port={}", server.port)).env("MYSQL_PWD", PASSWORD);
    run_with_input(mysql, script.as_bytes()).await
}

/// A MariaDB on which `app` may use the empty databases `shop` and `next`.
async fn mariadb_with_databases() -> Result<Server> {
    let server = servers::mariadb().await?;
    eventually("it lets somebody in", || async { mysql(&server, "admin", "").await.ok() }).await?;

    let password = PASSWORD.replace('\'', "''");
    let account = format!(
        "SET GLOBAL max_allowed_packet = 1073741824;\nCREATE USER app IDENTIFIED BY '{password}';\n\
         CREATE DATABASE shop;\nCREATE DATABASE next;\nGRANT ALL ON shop.* TO app;\nGRANT ALL ON next.* TO app;\n"
    );
    mysql(&server, "admin", &account).await?;
    Ok(server)
}

#[tokio::test]
async fn whatever_mariadb_exports_can_be_imported_again() -> Result<()> {
    let server = mariadb_with_databases().await?;
    mysql(&server, "app", &format!("USE shop;\n{MYSQL}")).await?;

    let databases = Databases::new("mysql", &server);
    databases.round_trip().await?;

    // One table comes back without the rest.
    let backup = databases.client(&["backup"], b"").await?;
    let of_backup = databases.client(&["export", "--table=prices", "--from-input"], &backup).await?;
    let of_database = databases.client(&["export", "--table=prices"], b"").await?;
    mysql(&server, "app", "DELETE FROM shop.notes").await?;
    for dump in [of_backup, of_database] {
        mysql(&server, "app", "DROP TABLE shop.prices").await?;
        databases.client(&["import"], &dump).await?;

        let rows =
            mysql(&server, "app", "SELECT price, (SELECT COUNT(*) FROM shop.notes) AS notes FROM shop.prices").await?;
        assert_eq!(String::from_utf8(rows)?, "price\tnotes\n2\t0\n");
    }
    Ok(())
}
