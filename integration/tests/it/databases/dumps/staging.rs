//! Imports into a PostgreSQL that is in use: their connections, their locks, and what they leave behind.

use anyhow::{Context as _, Result, ensure};
use integration::eventually;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};

use super::loads::{ORDERS, finish_import, start_client, start_import};
use super::{Databases, PASSWORD, SHOP, Server, postgres_with_databases, psql};

const ADMIN: (&str, &str) = ("admin", "shop");
/// Makes the statements with a tag wait for the advisory lock 1, so that a test can look at an import meanwhile.
const PAUSE_STATEMENTS: &str = "
CREATE SCHEMA pauses;
CREATE FUNCTION pauses.wait() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); END';
CREATE EVENT TRIGGER pause ON ddl_command_start WHEN TAG IN ('CREATE INDEX') EXECUTE FUNCTION pauses.wait();
";
/// Objects that are replaced with the tables, and indexes that use them.
const TYPES_AND_FUNCTIONS: &str = "
CREATE TYPE mood AS ENUM ('good', 'bad');
CREATE DOMAIN amount AS int CHECK (VALUE >= 0);
ALTER TABLE orders ADD mood mood DEFAULT 'good', ADD amount amount, ADD number int GENERATED ALWAYS AS IDENTITY;
CREATE FUNCTION score(mood) RETURNS int IMMUTABLE LANGUAGE sql AS $$SELECT ($1 = 'good'::app.mood)::int$$;
CREATE INDEX ON orders (score(mood));
CREATE INDEX ON orders (id) WHERE mood = 'bad';
CREATE INDEX ON orders (note);
COMMENT ON TYPE mood IS 'of the buyer';
CREATE TABLE shops (id int PRIMARY KEY);
ALTER TABLE users ADD shop int REFERENCES shops;
";
const IMPORT_SCHEMAS: &str = "SELECT count(*) FROM pg_namespace WHERE nspname ~ '^pm_(staged|replaced)_'";
/// A read that fails if it has to wait for long.
const READ_QUICKLY: &str = "SET lock_timeout = '5s'; SELECT count(*) FROM orders JOIN users ON users.id = buyer";

/// A session that keeps its transaction open, until it is dropped.
async fn hold(server: &Server, statement: &str) -> Result<Child> {
    let mut command = Command::new("psql");
    command.args(["-qAt", "-v", "ON_ERROR_STOP=1", &format!("postgres://app@127.0.0.1:{}/shop", server.port)]);
    command.env("PGPASSWORD", PASSWORD).stdin(std::process::Stdio::piped()).stdout(std::process::Stdio::piped());
    let mut session = command.kill_on_drop(true).spawn()?;

    let script = format!("BEGIN; {statement} \\g /dev/null\nSELECT 1;\n");
    session.stdin.as_mut().context("it reads")?.write_all(script.as_bytes()).await?;
    session.stdout.as_mut().context("it writes")?.read_u8().await?;
    Ok(session)
}

/// Waits until a query returns this value.
async fn await_value(server: &Server, query: &str, expected: &str) -> Result<()> {
    eventually(&format!("`{query}` returns {expected}"), || async {
        psql(server, ADMIN, query).await.ok().filter(|value| value.trim() == expected).map(drop)
    })
    .await
}

/// A shop whose orders have changed since its dump, and that dump.
async fn shop_with_dump() -> Result<(Server, Databases, Vec<u8>)> {
    let server = postgres_with_databases().await?;
    psql(&server, SHOP, &format!("CREATE SCHEMA app; {ORDERS}{TYPES_AND_FUNCTIONS}")).await?;
    let databases = Databases::new("pgsql", &server);
    let dump = databases.export(&[]).await?;
    psql(&server, SHOP, "DELETE FROM orders WHERE id > 100").await?;
    Ok((server, databases, dump))
}

/// Starts an import, and returns once two of its connections are about to build an index. They wait for the session.
async fn pause_import(server: &Server, databases: &Databases, dump: &[u8]) -> Result<(Child, Child)> {
    psql(server, ADMIN, PAUSE_STATEMENTS).await?;
    let pause = hold(server, "SELECT pg_advisory_lock(1)").await?;

    let mut import = start_import(databases, &[])?;
    import.stdin.take().context("it reads")?.write_all(dump).await?;
    await_value(server, "SELECT count(*) FROM pg_locks WHERE objid = 1 AND NOT granted", "2").await?;
    Ok((import, pause))
}

#[tokio::test]
async fn import_builds_indexes_on_several_connections_and_changes_nothing_before_its_end() -> Result<()> {
    let (server, databases, dump) = shop_with_dump().await?;
    let (import, pause) = pause_import(&server, &databases, &dump).await?;

    let meanwhile = psql(&server, SHOP, READ_QUICKLY).await?;
    let export = String::from_utf8(databases.export(&[]).await?)?;
    drop(pause);
    let output = import.wait_with_output().await?;

    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(meanwhile, "100\n");
    assert!(!export.contains("pm_staged"));
    psql(&server, ADMIN, "DROP SCHEMA pauses CASCADE").await?;
    ensure!(databases.export(&[]).await? == dump, "the data differs");
    assert_eq!(psql(&server, SHOP, IMPORT_SCHEMAS).await?, "0\n");
    let analyzed = "SELECT count(*) FROM pg_stats WHERE tablename IN ('orders', 'orders_score_idx')";
    assert_eq!(psql(&server, SHOP, analyzed).await?, "7\n");
    Ok(())
}

#[tokio::test]
async fn import_that_is_killed_with_all_its_processes_leaves_nothing_behind() -> Result<()> {
    let (server, databases, dump) = shop_with_dump().await?;
    let before = databases.export(&[]).await?;
    let (mut import, pause) = pause_import(&server, &databases, &dump).await?;
    assert_eq!(psql(&server, SHOP, IMPORT_SCHEMAS).await?, "1\n");

    let group = format!("kill -KILL -- -{}", import.id().context("it is running")?);
    ensure!(Command::new("bash").args(["-c", &group]).status().await?.success());
    import.wait().await?;
    drop(pause);

    await_value(&server, IMPORT_SCHEMAS, "0").await?;
    psql(&server, ADMIN, "DROP SCHEMA pauses CASCADE").await?;
    ensure!(databases.export(&[]).await? == before, "the data has changed");
    Ok(())
}

#[tokio::test]
async fn import_whose_key_fails_names_the_line_and_leaves_nothing_behind() -> Result<()> {
    let (server, databases, dump) = shop_with_dump().await?;
    let before = databases.export(&[]).await?;
    let dump = String::from_utf8(dump)?.replace("orders_pkey PRIMARY KEY (id)", "orders_pkey PRIMARY KEY (mood)");
    let line = dump.lines().position(|line| line.contains("PRIMARY KEY (mood)")).context("it has the key")?;

    let refused = databases.client(&["import"], dump.as_bytes()).await;

    let reason = refused.err().context("equal keys are imported")?.to_string();
    assert!(reason.contains(&format!("line {line}: could not create unique index")), "{reason}");
    assert_eq!(psql(&server, SHOP, IMPORT_SCHEMAS).await?, "0\n");
    ensure!(databases.export(&[]).await? == before, "the data has changed");
    Ok(())
}

#[tokio::test]
async fn import_drops_what_a_crash_has_left_and_works_if_its_further_connections_are_refused() -> Result<()> {
    let (server, databases, dump) = shop_with_dump().await?;
    psql(&server, SHOP, "CREATE SCHEMA pm_staged_0; CREATE TABLE pm_staged_0.orders ();").await?;
    psql(&server, ADMIN, "ALTER ROLE app CONNECTION LIMIT 2").await?;

    databases.client(&["import"], &dump).await?;

    psql(&server, ADMIN, "ALTER ROLE app CONNECTION LIMIT -1").await?;
    assert_eq!(psql(&server, SHOP, IMPORT_SCHEMAS).await?, "0\n");
    ensure!(databases.export(&[]).await? == dump, "the data differs");
    Ok(())
}

#[tokio::test]
async fn rows_that_are_too_new_for_the_backup_of_an_import_are_kept() -> Result<()> {
    let (server, databases, dump) = shop_with_dump().await?;
    let kept = "SELECT table_name, data ->> 'note' FROM pm_overwritten.rows ORDER BY 2; DROP TABLE pm_overwritten.rows";

    // With a publication, nothing is staged.
    for setup in ["", "CREATE PUBLICATION news"] {
        psql(&server, SHOP, setup).await?;
        let mut import = start_client(&databases, &["import-after-backup"])?;
        import.stdout.as_mut().context("it writes")?.read_u8().await?;
        let writes = "INSERT INTO orders (note) VALUES ('added'); UPDATE orders SET note = 'changed' WHERE id = 1;";
        psql(&server, SHOP, writes).await?;
        let output = finish_import(import, &dump).await?;

        let messages = String::from_utf8(output.stderr)?;
        assert!(output.status.success() && messages.contains("replaced 2 rows"), "{messages}");
        assert_eq!(psql(&server, SHOP, kept).await?, "app.orders|added\napp.orders|changed\n");
        psql(&server, SHOP, "DROP PUBLICATION IF EXISTS news").await?;
        ensure!(databases.export(&[]).await? == dump, "the data differs");
    }
    Ok(())
}

#[tokio::test]
async fn dropping_a_function_does_not_queue_readers_behind_a_long_query() -> Result<()> {
    let server = postgres_with_databases().await?;
    let function = "CREATE FUNCTION tax(int) RETURNS int LANGUAGE sql AS 'SELECT $1';";
    psql(&server, SHOP, &format!("CREATE TABLE rates (rate int); {function}")).await?;
    let databases = Databases::new("pgsql", &server);
    let dump = databases.export(&[]).await?;
    psql(&server, SHOP, "CREATE VIEW taxes AS SELECT tax(1)").await?;
    let _long_query = hold(&server, "TABLE taxes").await?;

    let import = tokio::time::timeout(std::time::Duration::from_secs(50), databases.client(&["import"], &dump)).await;

    import.context("the import waits for the view's lock, and so would its readers")??;
    assert_eq!(psql(&server, SHOP, "TABLE taxes").await?, "1\n");
    Ok(())
}

#[tokio::test]
async fn foreign_keys_of_a_single_table_are_checked_while_readers_continue() -> Result<()> {
    let server = postgres_with_databases().await?;
    psql(&server, SHOP, &format!("{ORDERS} COMMENT ON CONSTRAINT orders_buyer_fkey ON orders IS 'who';")).await?;
    // Records each check of the old rows that runs while readers of a live table have to wait.
    let watch = "CREATE SCHEMA watch; CREATE TABLE watch.checks (blocks_readers boolean);
        CREATE FUNCTION watch.record() RETURNS event_trigger SECURITY DEFINER LANGUAGE plpgsql AS $$ BEGIN
          INSERT INTO watch.checks SELECT EXISTS (SELECT FROM pg_locks JOIN pg_class c ON c.oid = relation
            WHERE mode = 'AccessExclusiveLock' AND relnamespace = 'public'::regnamespace)
          WHERE EXISTS (SELECT FROM pg_constraint WHERE contype = 'f' AND convalidated AND age(xmin) <= 0
            AND connamespace::regnamespace::text NOT LIKE 'pm_replaced%');
        END $$;
        CREATE EVENT TRIGGER watch ON ddl_command_end WHEN TAG IN ('ALTER TABLE') EXECUTE FUNCTION watch.record();";
    let databases = Databases::new("pgsql", &server);
    let before = databases.export(&[]).await?;

    for table in ["--table=users", "--table=orders"] {
        let dump = databases.client(&["export", table], b"").await?;
        psql(&server, ADMIN, watch).await?;
        databases.client(&["import"], &dump).await?;

        let checks = "SELECT DISTINCT * FROM watch.checks; DROP SCHEMA watch CASCADE";
        assert_eq!(psql(&server, ADMIN, checks).await?, "f\n", "{table}");
        ensure!(databases.export(&[]).await? == before, "{table} changes the database");
    }
    Ok(())
}

#[tokio::test]
async fn table_that_would_leave_orphans_in_a_live_table_is_refused() -> Result<()> {
    let server = postgres_with_databases().await?;
    psql(&server, SHOP, ORDERS).await?;
    let databases = Databases::new("pgsql", &server);
    let dump = databases.client(&["export", "--table=users"], b"").await?;
    psql(&server, SHOP, "INSERT INTO users VALUES (0, 'new'); INSERT INTO orders (buyer) VALUES (0);").await?;
    let before = databases.export(&[]).await?;

    let refused = databases.client(&["import"], &dump).await;

    let reason = refused.err().context("an order loses its buyer")?.to_string();
    assert!(reason.contains("violates foreign key constraint"), "{reason}");
    ensure!(databases.export(&[]).await? == before, "the data has changed");
    Ok(())
}

#[tokio::test]
async fn tables_that_need_a_postponed_trigger_or_operator_are_imported() -> Result<()> {
    let partition = "CREATE TABLE days (day int) PARTITION BY LIST (day); CREATE TABLE day PARTITION OF days DEFAULT;
        CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
        CREATE TRIGGER pass AFTER INSERT ON days FOR EACH ROW EXECUTE FUNCTION pass();
        ALTER TABLE day DISABLE TRIGGER pass";
    let operator = "CREATE EXTENSION intarray; CREATE TABLE lists (items int[] CHECK (items && ARRAY[1]))";

    for (setup, removal) in [(partition, "DROP TABLE days"), (operator, "DROP TABLE lists; DROP EXTENSION intarray")] {
        let server = postgres_with_databases().await?;
        psql(&server, SHOP, setup).await?;
        let databases = Databases::new("pgsql", &server);
        let dump = databases.export(&[]).await?;
        psql(&server, SHOP, removal).await?;

        databases.client(&["import"], &dump).await?;

        ensure!(databases.export(&[]).await? == dump, "the data differs after `{removal}`");
    }
    Ok(())
}

#[tokio::test]
async fn foreign_key_of_a_single_table_stays_valid_under_forced_row_security() -> Result<()> {
    let server = postgres_with_databases().await?;
    psql(&server, SHOP, ORDERS).await?;
    let databases = Databases::new("pgsql", &server);
    let dump = databases.client(&["export", "--table=orders"], b"").await?;
    // The owner could not export such a table. `pg_dump` forces the policies before the keys, and enables them after.
    let first_key = "ALTER TABLE ONLY public.orders\n    ADD CONSTRAINT orders_pkey";
    let last_key = "REFERENCES public.users(id);";
    let dump = String::from_utf8(dump)?
        .replace(first_key, &format!("ALTER TABLE ONLY public.orders FORCE ROW LEVEL SECURITY;\n{first_key}"))
        .replace(last_key, &format!("{last_key}\nALTER TABLE public.orders ENABLE ROW LEVEL SECURITY;"));
    ensure!(dump.matches("ROW LEVEL SECURITY").count() == 2);

    databases.client(&["import"], dump.as_bytes()).await?;

    let key = "SELECT convalidated, relforcerowsecurity FROM pg_constraint JOIN pg_class c ON c.oid = conrelid \
        WHERE conname = 'orders_buyer_fkey'";
    assert_eq!(psql(&server, SHOP, key).await?, "t|t\n");
    Ok(())
}
