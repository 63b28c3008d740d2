//! The kinds of services of this release: their names, and what server, client and console need to know about them.
//!
//! Each kind of database has a file here, a provider in `pacemaker/src/services` and a row in
//! `docs/reference/manifest.md`.

mod mongodb;
mod mysql;
mod postgres;
mod redis;
pub mod settings;

use crate::application::StopSignal;
use crate::id::ServiceName;
use crate::manifest::runtime::IMAGE;
use crate::manifest::shape::{KnownPlugin, Parameters, Table};

pub use self::mongodb::MONGODB;
pub use self::mysql::MYSQL;
pub use self::postgres::{POSTGRES, POSTGRES_BACKUP_START, POSTGRES_SETTINGS, POSTGRES_VERSIONS};
pub use self::redis::{REDIS, VALKEY, VALKEY_PREFIX};
pub use crate::application::{ATTACHED, FILESYSTEM, PARAMETERS};

/// The key that is `true` in the credentials of an offered server that has TLS.
pub const TLS_CREDENTIAL: &str = "tls";

/// Where processes see the directories of directory services.
pub const DIRECTORIES: &str = "/data";

/// Where the client of a service sees all directories of its application on one mount, so that it can rename files
/// between them.
pub const ALL_DIRECTORIES: &str = "/run/paasmaker/data";

/// A bucket on a server that is compatible with S3.
pub const BUCKET: &str = "paasmaker.service.s3bucket";

/// A service that an administrator's hook provides.
pub const PROGRAM: &str = "paasmaker.service.program";

/// The account that creates other accounts on managed servers.
pub const ADMINISTRATOR: &str = "paasmaker";

/// The ending that turns the name of a database into the name of its read-only account.
pub const READ_ONLY_SUFFIX: &str = "_r";

/// A kind of service that needs a server.
#[derive(Debug)]
pub struct ServiceKind {
    /// The service's name in manifests.
    pub plugin: &'static str,
    /// The usual port of the service's server; 0 if it has none.
    pub port: u16,
    /// The `protocol` in its credentials; empty if services of this kind differ in it.
    pub protocol: &'static str,
    /// The variables that programs expect, and the credential for each.
    pub variables: &'static [(&'static str, &'static str)],
    /// The properties of the database, if the service is one.
    pub database: Option<DatabaseKind>,
}

/// The properties of a kind of database.
#[derive(Debug)]
pub struct DatabaseKind {
    /// The database's name for users.
    pub title: &'static str,
    /// The file extension of its exports.
    pub extension: &'static str,
    /// What the database's provider copies.
    pub exported_data: ExportedData,
    /// True if a dump is loaded next to the live database, and only replaces what it names.
    pub stages_imports: bool,
    /// The database's client programs.
    pub client: ClientPrograms,
    /// The database's server, if the platform can run one.
    pub server: Option<Server>,
}

/// The data of a service that its provider exports, and that goes into backups from there. The service's own client,
/// inside the application, copies the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportedData {
    /// The client copies everything.
    Nothing,
    /// The provider exports what no account of an application may read. That part comes before the client's.
    Beginning,
    /// The provider exports everything, and also imports it.
    All,
}

/// Returns the credential with a name; empty if there is none.
pub type CredentialText<'a> = &'a dyn Fn(&str) -> String;

/// The programs of a database, which run inside an application with its credentials.
#[derive(Debug)]
pub struct ClientPrograms {
    /// The Debian package with these programs.
    pub package: &'static str,
    /// The variables that they read, and the credential for each.
    pub variables: &'static [(&'static str, &'static str)],
    /// Returns the arguments with the credentials that some of the programs do not read from variables.
    pub arguments: fn(CredentialText<'_>) -> Vec<String>,
    /// Opens a shell. Empty if the shell runs in the image of the server.
    pub shell: &'static [&'static str],
    /// Executes a query and prints one row per line; the last word is the option for the query.
    pub query: &'static [&'static str],
    /// A query for the quoted names of all tables that the application may read.
    pub tables: &'static str,
    /// Writes a dump. Empty if there is no such program.
    pub export: &'static [&'static str],
    /// Executes a dump.
    pub import: &'static [&'static str],
}

/// The name of the database next to `live` into which the task with this number loads data.
pub fn staging_database(live: &str, task_number: u64) -> String {
    format!("{live}_new_{task_number}")
}

/// A managed server: the platform runs it for one service of one application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Server {
    /// The service that always has its own server.
    pub managed: &'static str,
    /// The service that gets its own server if no administrator offers one.
    pub shared: &'static str,
    /// The runtime that nodes report if they can run the server: that of images, or one that manifests cannot name.
    pub runtime: &'static str,
    /// The server's name for users.
    pub title: &'static str,
    /// The server's package on Debian; empty if it runs from an image.
    pub package: &'static str,
    /// The account that creates other accounts.
    pub administrator: &'static str,
    /// The signal that stops it quickly and cleanly.
    pub stop: StopSignal,
    /// True if its programs read the data of older versions, and not only data of their own major version.
    pub reads_older: bool,
}

impl Server {
    /// True if programs of one version read the data of another. Versions are numbers with dots, such as `15.5`.
    /// Those of Valkey begin with [`VALKEY_PREFIX`].
    pub fn reads(&self, programs: &str, data: &str) -> bool {
        match (programs.strip_prefix(VALKEY_PREFIX), data.strip_prefix(VALKEY_PREFIX)) {
            (None, None) => self.reads_same_engine(programs, data),
            (Some(programs), Some(data)) => self.reads_same_engine(programs, data),
            (Some(_), None) => self.reads_same_engine(redis::LAST_COMMON_VERSION, data),
            (None, Some(_)) => false,
        }
    }

    /// A version with the name of its engine, such as `Valkey 9.1.0`.
    pub fn describe_version(&self, version: &str) -> String {
        match version.strip_prefix(VALKEY_PREFIX) {
            Some(version) => format!("{VALKEY} {version}"),
            None => format!("{} {version}", self.title),
        }
    }

    fn reads_same_engine(&self, programs: &str, data: &str) -> bool {
        let major_and_minor = |version: &str| {
            let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
            Some((numbers.next()??, numbers.next().flatten()))
        };
        let Some((programs_major, programs_minor)) = major_and_minor(programs) else { return false };
        let Some((data_major, data_minor)) = major_and_minor(data) else { return false };

        if self.reads_older {
            (programs_major, programs_minor) >= (data_major, data_minor)
        } else {
            programs_major == data_major
        }
    }
}

/// The kinds of services that need a server. Administrators can offer every kind that does not
/// [run in an image](runs_in_image).
pub static KINDS: [ServiceKind; 6] = [
    postgres::KIND,
    mysql::KIND,
    redis::KIND,
    mongodb::KIND,
    ServiceKind {
        plugin: BUCKET,
        port: 443,
        protocol: "s3",
        variables: &[
            ("AWS_ACCESS_KEY_ID", "access_key"),
            ("AWS_SECRET_ACCESS_KEY", "secret_key"),
            ("AWS_ENDPOINT_URL_S3", "endpoint"),
            ("AWS_REGION", "region"),
            // Only programs in Python recognize this variable.
            ("AWS_DEFAULT_REGION", "region"),
            ("BUCKET_NAME", "bucket"),
        ],
        database: None,
    },
    ServiceKind { plugin: PROGRAM, port: 0, protocol: "", variables: &[], database: None },
];

/// The services, in the order in which editors offer them.
pub(super) const SERVICES: &[KnownPlugin] =
    &[KnownPlugin { name: PARAMETERS, parameters: Parameters::Free }, KnownPlugin::new(FILESYSTEM, &Table(&[]))];

/// The credentials of a directory service.
pub fn directory_credentials(name: &ServiceName) -> serde_json::Map<String, serde_json::Value> {
    let directory = format!("{DIRECTORIES}/{name}");
    serde_json::Map::from_iter([
        ("protocol".to_owned(), "directory".into()),
        ("directory".to_owned(), directory.into()),
    ])
}

/// The names of all services that need no server.
pub fn serverless() -> impl Iterator<Item = &'static str> {
    SERVICES.iter().map(|service| service.name)
}

/// The names of all services.
pub fn names() -> impl Iterator<Item = &'static str> {
    let offered = KINDS.iter().map(|kind| kind.plugin);
    let managed = servers().map(|server| server.managed);
    serverless().chain(offered).chain(managed)
}

/// The kind of service with this name.
pub fn kind(plugin: &str) -> Option<&'static ServiceKind> {
    KINDS.iter().find(|kind| kind.plugin == plugin)
}

/// The kind of database with this name.
pub fn database(plugin: &str) -> Option<&'static DatabaseKind> {
    kind(plugin)?.database.as_ref()
}

/// What the provider of a service copies.
pub fn exported_data(plugin: &str) -> ExportedData {
    database(plugin).map_or(ExportedData::Nothing, |database| database.exported_data)
}

/// All managed servers.
pub fn servers() -> impl Iterator<Item = &'static Server> {
    KINDS.iter().filter_map(|kind| kind.database.as_ref()).filter_map(|database| database.server.as_ref())
}

/// The managed server for a service, if there is one.
pub fn server(plugin: &str) -> Option<&'static Server> {
    servers().find(|server| server.managed == plugin || server.shared == plugin)
}

/// True for a service whose managed server runs from an image.
pub fn runs_in_image(plugin: &str) -> bool {
    server(plugin).is_some_and(|server| server.runtime == IMAGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_read_only_data_from_compatible_versions() {
        let reads = |plugin, programs, data| server(plugin).unwrap().reads(programs, data);

        assert!(reads(POSTGRES, "15", "15.5") && reads(POSTGRES, "15.9", "15.5"));
        assert!(!reads(POSTGRES, "17.2", "15.5") && !reads(POSTGRES, "latest", "15.5"));
        for plugin in [MYSQL, REDIS] {
            assert!(reads(plugin, "10.11", "10.11.6") && reads(plugin, "11.4.2", "10.11.6"));
            assert!(!reads(plugin, "10", "10.11.6") && !reads(plugin, "10.6.9", "10.11.6"));
            assert!(!reads(plugin, "latest", "10.11.6"));
        }
    }

    /// Y1
    #[test]
    fn redis_and_valkey_read_each_others_files_only_up_to_the_fork() {
        let reads = |programs, data| server(REDIS).unwrap().reads(programs, data);

        assert!(reads("valkey-9.1.0", "7.0.15") && reads("valkey-8.0.2", "7.2.4"));
        assert!(!reads("valkey-9.1.0", "7.4.0") && !reads("valkey-9.1.0", "8.0.2"));
        assert!(reads("valkey-9.1.0", "valkey-8.0.2") && !reads("valkey-8.0.2", "valkey-9.1.0"));
        assert!(!reads("8.8.0", "valkey-8.0.2") && !reads("10.0.0", "valkey-9.1.0"));
    }
}
