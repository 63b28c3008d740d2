//! Redis.

use super::{ClientPrograms, DatabaseKind, ExportedData, Server, ServiceKind, TLS_CREDENTIAL};
use crate::application::StopSignal;

/// Keys with their own prefix on a Redis server.
pub const REDIS: &str = "paasmaker.service.redis";

/// The name of the fork of Redis that some systems install instead.
pub const VALKEY: &str = "Valkey";
/// The beginning of a version of Valkey, as in `valkey-9.1.0`. A node offers such a version if it would start Valkey.
pub const VALKEY_PREFIX: &str = "valkey-";
/// The last version of Redis whose files Valkey reads. Since then, each of them has its own formats.
pub(super) const LAST_COMMON_VERSION: &str = "7.2";

pub(super) const KIND: ServiceKind = ServiceKind {
    plugin: REDIS,
    port: 6379,
    protocol: "redis",
    variables: &[("REDIS_URL", "url")],
    database: Some(DatabaseKind {
        title: "Redis",
        extension: "redis",
        exported_data: ExportedData::All,
        stages_imports: false,
        client: CLIENT,
        server: Some(Server {
            managed: "paasmaker.service.managedredis",
            shared: REDIS,
            runtime: "paasmaker.server.redis",
            title: "Redis",
            package: "redis-server",
            // Every Redis server has this account from the start.
            administrator: "default",
            stop: StopSignal::Term,
            reads_older: true,
        }),
    }),
};

const CLIENT: ClientPrograms = ClientPrograms {
    package: "redis-tools",
    variables: &[("REDISCLI_AUTH", "password")],
    arguments: |credential| {
        // Like the pacemakers, the shell does not verify the certificate.
        let tls_options: &[&str] = if credential(TLS_CREDENTIAL) == "true" { &["--tls", "--insecure"] } else { &[] };
        [("-h", "hostname"), ("-p", "port"), ("--user", "username")]
            .map(|(option, name)| [option.to_owned(), credential(name)])
            .into_iter()
            // Servers outside the platform may have no accounts.
            .filter(|[_, value]| !value.is_empty())
            .flatten()
            .chain(tls_options.iter().map(|option| (*option).to_owned()))
            .collect()
    },
    shell: &["redis-cli"],
    query: &[],
    tables: "",
    export: &[],
    import: &[],
};
