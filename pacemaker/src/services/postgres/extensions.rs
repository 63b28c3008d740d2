//! PostgreSQL: creates the extensions that a manifest requests, or that a backup needs.

use std::io;

use common::manifest::extensions::{EXTENSIONS, package};
use common::toolchain;
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::Client;
use tokio_postgres::error::{DbError, Severity};

use super::{ServiceRequest, connect_to, io_error};
use crate::services::account::Account;
use crate::services::obstacles::{MissingExtension, PermanentError};

/// A query for the server's major version, whether an extension is installed, and whether the owner of a database may
/// create it. The last column is null if the machine lacks the extension.
const INFO_QUERY: &str = "SELECT current_setting('server_version_num')::int / 10000, \
    EXISTS (SELECT FROM pg_extension WHERE extname = $1::text), \
    (SELECT trusted OR NOT superuser FROM pg_available_extensions e JOIN pg_available_extension_versions v \
        ON (v.name, v.version) = (e.name, e.default_version) WHERE e.name = $1::text)";

/// A query for whether `public` has functions or operators that belong to no extension. The cluster may have forgotten
/// that a database was used, if no kept version has its credentials.
const HAS_OWN_CODE: &str = "SELECT EXISTS (SELECT FROM ( \
    SELECT oid, pronamespace AS namespace FROM pg_proc UNION ALL SELECT oid, oprnamespace FROM pg_operator) AS code \
    JOIN pg_namespace n ON n.oid = code.namespace AND nspname = 'public' \
    WHERE NOT EXISTS (SELECT FROM pg_depend WHERE objid = code.oid AND deptype IN ('e', 'i')))";

/// More extensions than any database has. Each extension costs a query, and users can upload any file as a backup.
const EXTENSIONS_MAX: usize = 200;

/// A query for the extensions that an administrator has created, with their schemas.
const ADDED_EXTENSIONS_QUERY: &str = "SELECT extname::text, nspname::text \
     FROM pg_extension e JOIN pg_namespace n ON n.oid = extnamespace \
     WHERE pg_get_userbyid(extowner) <> current_database() AND extname <> 'plpgsql' ORDER BY e.oid";

/// An extension, and the schema that it is created in.
struct Extension {
    name: String,
    schema: String,
}

impl Extension {
    fn new(name: &str, schema: &str) -> Self {
        Self { name: name.to_owned(), schema: schema.to_owned() }
    }
}

/// Takes the steps in a new database that its application may not take. If a step fails, whatever needs that step
/// cannot be loaded, and the client reports that. `head` is the beginning of the dump.
pub(super) async fn prepare_restore(request: &ServiceRequest, database: &str, head: &str) -> io::Result<()> {
    let client = connect_to(database, request).await?;
    for statement in restore_statements(&client, request, head).await? {
        if let Err(error) = client.batch_execute(&statement).await {
            tracing::warn!(database, error = %io_error(&error), "could not prepare a database for a restore");
        }
    }
    Ok(())
}

/// The statements of [`prepare_restore`]. `client` may be in any database of a server with the same programs.
pub(super) async fn restore_statements(
    client: &Client,
    request: &ServiceRequest,
    head: &str,
) -> io::Result<Vec<String>> {
    let owner = Account::for_request(request)?.name;
    let requested = request.service.extensions.iter().map(|name| Extension::new(name.as_str(), "public"));
    let mut candidates: Vec<_> = named_in(head).take(EXTENSIONS_MAX).chain(requested).collect();
    candidates.retain(|extension| EXTENSIONS.contains(&extension.name.as_str()));
    let mut needed = Vec::new();
    for extension in candidates {
        let info = client.query_one(INFO_QUERY, &[&extension.name]).await.map_err(|error| io_error(&error))?;
        let is_trusted: Option<bool> = info.get(2);
        if is_trusted == Some(false) {
            needed.push(extension);
        }
    }

    match added_to(&owner, request).await {
        Ok(added) => needed.extend(added),
        Err(error) => {
            tracing::debug!(database = owner, %error, "could not read the extensions of a live database");
        }
    }

    // Before PostgreSQL 15, `public` belongs to another role.
    let own_public_schema = format!(
        "DO $$ BEGIN IF current_setting('server_version_num')::int < 150000 THEN \
         ALTER SCHEMA public OWNER TO \"{owner}\"; END IF; END $$"
    );
    let create_extensions = needed.iter().map(|Extension { name, schema }| {
        let name = escape_identifier(name);
        let schema = escape_identifier(schema);
        format!(
            "CREATE SCHEMA IF NOT EXISTS {schema} AUTHORIZATION \"{owner}\"; \
             CREATE EXTENSION IF NOT EXISTS {name} SCHEMA {schema} CASCADE"
        )
    });
    Ok(create_extensions.chain([own_public_schema]).collect())
}

/// The extensions that a dump creates.
fn named_in(dump: &str) -> impl Iterator<Item = Extension> {
    dump.split("CREATE EXTENSION IF NOT EXISTS ").skip(1).filter_map(|rest| {
        let (statement, _) = rest.split_once(';')?;
        let (name, schema) = statement.split_once(" WITH SCHEMA ")?;
        Some(Extension::new(name.trim_matches('"'), schema.trim_matches('"')))
    })
}

/// The extensions that an administrator has created in the live database.
async fn added_to(live: &str, request: &ServiceRequest) -> io::Result<Vec<Extension>> {
    let client = connect_to(live, request).await?;
    let rows = client.query(ADDED_EXTENSIONS_QUERY, &[]).await.map_err(|error| io_error(&error))?;
    Ok(rows.iter().map(|row| Extension { name: row.get(0), schema: row.get(1) }).collect())
}

/// Creates the extensions that are missing in a database, which has the name of its owner. Extensions that a manifest
/// no longer names stay, because tables may use them.
pub(in crate::services) async fn create(request: &ServiceRequest, database: &str) -> io::Result<()> {
    if request.service.extensions.is_empty() {
        return Ok(());
    }

    let client = connect_to(database, request).await?;
    for extension in &request.service.extensions {
        create_one(&client, request, database, extension).await?;
    }
    Ok(())
}

/// True if a managed server runs from a toolchain.
async fn has_toolchain(client: &Client) -> io::Result<bool> {
    let query = "SELECT starts_with(setting, $1) FROM pg_config WHERE name = 'BINDIR'";
    let row = client.query_one(query, &[&toolchain::DIRECTORY]).await.map_err(|error| io_error(&error))?;
    Ok(row.get(0))
}

async fn create_one(client: &Client, request: &ServiceRequest, database: &str, extension: &str) -> io::Result<()> {
    let fail = |reason: &str| {
        io::Error::from(PermanentError(format!("could not create the extension `{extension}`: {reason}")))
    };

    let info = client.query_one(INFO_QUERY, &[&extension]).await.map_err(|error| io_error(&error))?;
    let major = info.get::<_, i32>(0).unsigned_abs();
    // Clients of the API can send any name, but only listed names may become part of a statement.
    let package = package(extension, major).ok_or_else(|| fail("manifests may not request it"))?;
    let is_installed: bool = info.get(1);
    if is_installed {
        return Ok(());
    }

    let Some(is_trusted) = info.get::<_, Option<bool>>(2) else {
        if !request.is_managed {
            return Err(fail(&format!(
                "the shared server lacks it: its administrator must run `apt-get install {package}` on its machine"
            )));
        }
        let has_toolchain = has_toolchain(client).await?;
        return Err(io::Error::other(MissingExtension { name: extension.to_owned(), major, package, has_toolchain }));
    };

    let create = format!("CREATE EXTENSION IF NOT EXISTS \"{extension}\" SCHEMA public CASCADE");
    let refused =
        |reason: &str| fail(&format!("{reason}: a superuser must run `{create}` in the database `{database}`"));
    // A lost connection or a shutdown of the server is worth another attempt.
    let classify = |error: tokio_postgres::Error| {
        let is_refusal = matches!(error.as_db_error().and_then(DbError::parsed_severity), Some(Severity::Error));
        if is_refusal { refused(&io_error(&error).to_string()) } else { io_error(&error) }
    };

    if is_trusted {
        let as_owner = format!("BEGIN; SET LOCAL ROLE \"{database}\"; {create}; COMMIT");
        return client.batch_execute(&as_owner).await.map_err(classify);
    }

    // The script of an untrusted extension runs as a superuser, and may call functions that the application has put
    // into the database.
    let has_code: bool = client.query_one(HAS_OWN_CODE, &[]).await.map_err(|error| io_error(&error))?.get(0);
    let was_used = has_code || !request.issued.is_empty();
    if !request.is_managed && was_used {
        return Err(refused("on a shared server, this is only done for a new database"));
    }

    client.batch_execute(&create).await.map_err(classify)
}
