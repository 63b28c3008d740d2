//! The samples of real PostgreSQL and MariaDB servers.

use std::collections::BTreeSet;
use std::os::unix::fs::chown;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use common::application::ServiceSpec;
use common::id::{ApplicationName, PluginName};
use common::locks::{BlockedAccess, LockTarget};
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, OptsBuilder};
use pacemaker_core::records::services::Offer;
use tempfile::TempDir;
use testing::{PortRange, need};
use tokio::process::{Child, Command};
use tokio_postgres::{Client, NoTls};

use super::*;
use crate::auth::sealing::{OFFER_SEAL_NAME, Sealer};
use crate::services::account::Account;

/// The user who runs the servers if the test is root, which PostgreSQL refuses.
const NOBODY: u32 = 65_534;
/// The longest wait for a server, allowing for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A server on the loopback interface, whose administrator `root` needs no password.
struct Server {
    process: Option<Child>,
    directory: TempDir,
    ports: PortRange,
}

impl Server {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        if rustix::process::geteuid().is_root() {
            chown(directory.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        }
        Self { process: None, directory, ports: PortRange::take().unwrap() }
    }

    fn port(&self) -> u16 {
        *self.ports.ports().start()
    }

    fn command(&self, program: &Path, arguments: &str) -> Command {
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace()).current_dir(self.directory.path()).kill_on_drop(true);
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    async fn create_data(&self, program: &Path, arguments: &str) {
        let output = self.command(program, arguments).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn start(&mut self, program: &Path, arguments: &str) {
        let mut command = self.command(program, arguments);
        self.process = Some(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    }

    async fn stop(mut self) {
        self.process.take().unwrap().kill().await.unwrap();
    }

    /// Waits until the server accepts logins, and returns the request for a service on it.
    async fn request(&self, plugin: &str) -> ServiceRequest {
        let sealer = Sealer::new("a key");
        let plugin = PluginName::parse(plugin).unwrap();
        let offer = Offer {
            plugin: plugin.clone(),
            hostname: "127.0.0.1".to_owned(),
            port: self.port(),
            username: "root".to_owned(),
            password: sealer.seal(OFFER_SEAL_NAME, ""),
            storage: None,
            connections: None,
            requires_tls: false,
            workspaces: BTreeSet::new(),
        };
        let request = ServiceRequest {
            owner: ApplicationId(1),
            account_owner: ApplicationId(1),
            name: ApplicationName::parse("shop").unwrap(),
            service: ServiceSpec::new(ServiceName::parse("db").unwrap(), plugin),
            password: 0,
            offer: Some(offer),
            is_managed: true,
            issued: Vec::new(),
            programs: Arc::from(self.directory.path()),
            sealer: Arc::new(sealer),
        };

        let deadline = Instant::now() + TIMEOUT;
        let mut ticker = host::ticker(SAMPLE_INTERVAL);
        while let Err(error) = provider(&request).unwrap().has_database(request.clone()).await {
            assert!(ticker.tick().await < deadline, "the server did not start: {error}");
        }
        request
    }
}

async fn connect_to_postgres(port: u16, database: &str) -> Client {
    let settings = format!("host=127.0.0.1 port={port} user=root dbname={database}");
    let (client, connection) = tokio_postgres::connect(&settings, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// The strictest lock of the next sample, which must have no other table than `orders`.
async fn next_blocked(samples: &mut LockStream) -> Option<BlockedAccess> {
    let locks = samples.next().await.unwrap().unwrap();
    assert!(locks.iter().all(|lock| lock.target == LockTarget::Table("orders".to_owned())), "{locks:?}");
    locks.iter().map(|lock| lock.blocks).max()
}

/// Waits until the samples have exactly these locks. MariaDB shows the locks of rows with a delay.
async fn wait_for_locks(samples: &mut LockStream, expected: &[LockTarget]) {
    let deadline = Instant::now() + TIMEOUT;
    let mut ticker = host::ticker(SAMPLE_INTERVAL);
    loop {
        let locks = samples.next().await.unwrap().unwrap();
        if locks.iter().map(|lock| &lock.target).eq(expected) {
            return;
        }
        assert!(ticker.tick().await < deadline, "expected {expected:?}, but the locks are {locks:?}");
    }
}

#[tokio::test]
async fn postgres_shows_only_the_locks_that_block_existing_tables() {
    let programs = need::POSTGRES.path();
    let mut server = Server::new();
    let port = server.port();
    server.create_data(&programs.join("initdb"), "-D data -U root -A trust --no-sync --locale=C").await;
    server.start(&programs.join("postgres"), &format!("-D data -h 127.0.0.1 -p {port} -c unix_socket_directories="));
    let request = server.request(POSTGRES).await;
    let database = Account::for_request(&request).unwrap().name;
    connect_to_postgres(port, "postgres").await.batch_execute(&format!("CREATE DATABASE {database}")).await.unwrap();
    let migration = connect_to_postgres(port, &database).await;
    migration.batch_execute("CREATE TABLE orders (id int)").await.unwrap();

    let mut samples = provider(&request).unwrap().locks(request).await.unwrap();
    migration.batch_execute("CREATE TABLE later (id int)").await.unwrap();

    let cases = [
        ("INSERT INTO orders VALUES (1)", None),
        ("CREATE INDEX ON later (id)", None),
        ("CREATE INDEX ON orders (id)", Some(BlockedAccess::Writes)),
        ("ALTER TABLE orders ALTER id TYPE bigint", Some(BlockedAccess::ReadsAndWrites)),
        ("DROP TABLE orders", Some(BlockedAccess::ReadsAndWrites)),
    ];
    for (statement, expected) in cases {
        migration.batch_execute(&format!("BEGIN; {statement}")).await.unwrap();
        assert_eq!(next_blocked(&mut samples).await, expected, "{statement}");
        migration.batch_execute("ROLLBACK").await.unwrap();
    }

    migration.batch_execute("INSERT INTO orders VALUES (1)").await.unwrap();
    for statement in ["BEGIN; UPDATE public.\"orders\" SET id = 2", "SELECT 1"] {
        migration.batch_execute(statement).await.unwrap();
        wait_for_locks(&mut samples, &[LockTarget::Rows("orders".to_owned())]).await;
    }
    migration.batch_execute("COMMIT").await.unwrap();
    wait_for_locks(&mut samples, &[]).await;
    server.stop().await;
}

#[tokio::test]
async fn mariadb_shows_only_the_locks_that_block_existing_tables() {
    let program = need::MARIADB.path();
    let mut server = Server::new();
    let port = server.port();
    let options =
        format!("--no-defaults --datadir={}/data --innodb-log-file-size=8M", server.directory.path().display());
    let setup = format!("{options} --skip-test-db --auth-root-authentication-method=normal");
    server.create_data(Path::new("mariadb-install-db"), &setup).await;
    server.start(&program, &format!("{options} --bind-address=127.0.0.1 --port={port} --socket=socket"));
    let request = server.request(MYSQL).await;
    let database = Account::for_request(&request).unwrap().name;
    let login = OptsBuilder::default().ip_or_hostname("127.0.0.1").tcp_port(port).user(Some("root"));
    let mut migration = Conn::new(login.prefer_socket(false)).await.unwrap();
    let schema = format!("CREATE DATABASE {database}; USE {database}; CREATE TABLE orders (id int)");
    migration.query_drop(schema).await.unwrap();

    let mut samples = provider(&request).unwrap().locks(request).await.unwrap();
    migration.query_drop("CREATE TABLE later (id int)").await.unwrap();

    let cases = [
        ("BEGIN; INSERT INTO orders VALUES (1)", None),
        ("LOCK TABLES later WRITE", None),
        ("LOCK TABLES orders READ", Some(BlockedAccess::Writes)),
        ("LOCK TABLES orders WRITE", Some(BlockedAccess::ReadsAndWrites)),
    ];
    for (statement, expected) in cases {
        migration.query_drop(statement).await.unwrap();
        assert_eq!(next_blocked(&mut samples).await, expected, "{statement}");
    }

    migration.query_drop("UNLOCK TABLES; BEGIN; UPDATE orders SET id = 2").await.unwrap();
    wait_for_locks(&mut samples, &[LockTarget::Rows("orders".to_owned())]).await;
    migration.query_drop("COMMIT").await.unwrap();
    wait_for_locks(&mut samples, &[]).await;
    server.stop().await;
}
