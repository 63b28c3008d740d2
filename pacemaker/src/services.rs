//! Services: providers, one file each, create and remove what applications use.
//!
//! The leader calls the providers for every job that waits for services (`providing`), and for remaining work that no
//! job waits for (`cleanup`). Providers make no difference between servers that an administrator offers and servers
//! that the platform runs (`servers`).

mod account;
mod beside;
mod bucket;
mod cleanup;
mod error;
mod filesystem;
pub(crate) mod locks;
mod mongodb;
mod mysql;
mod obstacles;
mod parameters;
mod postgres;
mod program;
mod providing;
pub(crate) mod read_only;
mod redis;
mod renewal;
mod retained;
pub(crate) mod schemas;
mod servers;
mod settings;
mod shared_directory;
pub(crate) mod sleep;
mod term_proposer;
mod tls;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use common::api::services::ServiceSize;
use common::api::standby::{DatabaseActivity, SlowSession};
use common::application::ServiceSpec;
use common::assignment::ServiceCredentials;
use common::id::{ApplicationId, ApplicationName, PluginName, ServiceName};
use common::manifest::service::settings::{AssignedSettings, SettingsProgress};
use common::manifest::service::{VALKEY, VALKEY_PREFIX, runs_in_image};
use common::schema::{Schema, SchemaDepth};
use common::secret::{Hidden, Secret};
use futures_util::future::{join, join_all};
use futures_util::{StreamExt as _, stream};
use pacemaker_core::lookups::service_kinds::{self, Source};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::services::Offer;
use pacemaker_views::services::{self, AccountIdentity};
use serde_json::{Map, Value};

use crate::auth::sealing::Sealer;
use crate::context::ClusterContext;
use crate::leader::Leader;
use crate::services::locks::LockStream;
use crate::services::read_only::ReadOnlyAccount;
use crate::services::servers::ManagedService;
use crate::services::sleep::KnownSleep;
use crate::services::tls::TlsPolicy;

pub(crate) use self::beside::{SideDatabase, Swap, TEST_LOAD_NUMBER};
pub(crate) use self::error::ServiceError;
pub(crate) use self::mongodb::SHELL as MONGODB_SHELL;
pub(crate) use self::postgres::copies::LiveServer;
pub(crate) use self::postgres::wal::{LogState, WalReader};
pub(crate) use self::providing::ServiceDuty;
pub(crate) use self::servers::password;
pub(crate) use self::settings::ServerSettingsDuty;
pub(crate) use self::transfer::{Content, Export, ImportTarget, Transfer};

/// All providers.
const PROVIDERS: &[&dyn Provider] = &[
    &parameters::Parameters,
    &filesystem::Filesystem,
    &postgres::Postgres,
    &mysql::Mysql,
    &redis::Redis,
    &mongodb::Mongodb,
    &bucket::Bucket,
    &program::Program,
];

/// How long a provider may take for a service before it is asked again.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How long a server may take to accept a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// The time limit for the check of an offer. An administrator waits for it.
const OFFER_CHECK_LIMIT: Duration = Duration::from_secs(10);

/// The credentials of a created service.
type CreateResult = io::Result<Map<String, Value>>;
/// The version of a server that allows what is needed.
type CheckResult = io::Result<String>;

/// A request to a provider.
#[derive(Clone, Debug)]
struct ServiceRequest {
    /// The application that has the service.
    owner: ApplicationId,
    /// The ID from which its account is derived, as in [`AccountIdentity`].
    account_owner: ApplicationId,
    /// The name of the application.
    name: ApplicationName,
    service: ServiceSpec,
    /// The number of the valid password.
    password: u32,
    /// The server: one that an administrator offers, or one that the platform runs for this service.
    offer: Option<Offer>,
    /// True if the platform runs the server, which no other service uses.
    is_managed: bool,
    /// The credentials that versions have received, as they are stored.
    issued: Vec<Hidden<Value>>,
    /// The directory of an administrator's programs.
    programs: Arc<Path>,
    sealer: Arc<Sealer>,
}

impl ServiceRequest {
    fn offer(&self) -> io::Result<&Offer> {
        self.offer.as_ref().ok_or_else(|| {
            let reason = format!("the offer `{}` was removed", self.service.plugin);
            io::Error::new(io::ErrorKind::NotFound, reason)
        })
    }

    /// The credentials that versions have received.
    fn issued(&self) -> io::Result<Vec<Map<String, Value>>> {
        let open = |issued: &Hidden<Value>| {
            let mut credentials = ServiceCredentials::from([(self.service.name.to_string(), issued.clone())]);
            self.sealer
                .open_services(&mut credentials, &mut BTreeMap::new(), &mut BTreeSet::new())
                .map_err(io::Error::other)?;
            let fields = credentials.into_values().next().and_then(|opened| opened.reveal().as_object().cloned());
            Ok(fields.unwrap_or_default())
        };
        self.issued.iter().map(open).collect()
    }

    fn tls_policy(&self) -> TlsPolicy {
        match &self.offer {
            _ if self.is_managed => TlsPolicy::Off,
            Some(offer) if offer.requires_tls => TlsPolicy::Required,
            _ => TlsPolicy::Preferred,
        }
    }

    /// The password of the account that creates the other accounts.
    fn administrators_password(&self) -> io::Result<Secret> {
        self.sealer.open_offer(&self.offer()?.password)
    }
}

/// Provides one kind of services.
///
/// Every request may be repeated, even if it was carried out: the leader that sent it may have died before it could
/// record the answer.
#[async_trait]
trait Provider: Sync {
    /// The name of the plugin.
    fn name(&self) -> &'static str;

    /// Creates an application's service, or changes it to match the manifest. Earlier credentials stay valid: the
    /// previous version still uses them, and there may be a rollback to it.
    async fn create(&self, request: ServiceRequest) -> CreateResult;

    /// Lets the application log in with its password again, without creating or changing any data.
    async fn admit(&self, _: ServiceRequest) -> io::Result<()> {
        Ok(())
    }

    /// True if the application is known to be able to log in. Asking writes nothing.
    async fn accepts_application(&self, _: ServiceRequest) -> bool {
        false
    }

    /// Creates or repairs the read-only account. If it had another password, its sessions end.
    async fn admit_reader(&self, _: ServiceRequest, _: ReadOnlyAccount) -> io::Result<()> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "only PostgreSQL and MySQL have a read-only account"))
    }

    /// False if the server works, but lacks the database.
    async fn has_database(&self, _: ServiceRequest) -> io::Result<bool> {
        Ok(true)
    }

    /// True if a long statement is running, and the server would not notice that its client is gone.
    async fn has_unwatched_statement(&self, _: ServiceRequest) -> io::Result<bool> {
        Ok(false)
    }

    /// Makes a running managed server use its settings. Its node passes them to every later start.
    async fn configure(&self, _: ServiceRequest, _: AssignedSettings) -> io::Result<SettingsProgress> {
        Ok(SettingsProgress::Refused("this kind of server has no settings".to_owned()))
    }

    /// The memory in bytes that data next to the live data will take once it is live. None if it is not in memory.
    async fn memory_of(&self, _: ServiceRequest, _: SideDatabase) -> io::Result<Option<u64>> {
        Ok(None)
    }

    /// Invalidates all passwords of a service except the one in the request.
    async fn retire(&self, _: ServiceRequest) -> io::Result<()> {
        Ok(())
    }

    /// Deletes an application's service with its data.
    async fn remove(&self, request: ServiceRequest) -> io::Result<()>;

    /// The size of a service in bytes, if its server reports it.
    async fn size(&self, _: ServiceRequest) -> io::Result<Option<u64>> {
        Ok(None)
    }

    /// True if the server shows that no client has connected to a database.
    async fn is_unused(&self, _: ServiceRequest) -> io::Result<bool> {
        Ok(false)
    }

    /// The sessions of a database.
    async fn activity(&self, _: ServiceRequest) -> io::Result<DatabaseActivity> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "only PostgreSQL and MySQL report their activity"))
    }

    /// The sessions of a database that wait for a lock or hold one, oldest first. This is cheap enough to ask often.
    async fn lock_waits(&self, _: ServiceRequest) -> io::Result<Vec<SlowSession>> {
        Ok(Vec::new())
    }

    /// Connects to a database, in order to sample its locks.
    async fn locks(&self, _: ServiceRequest) -> io::Result<LockStream> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "only PostgreSQL and MySQL report their locks"))
    }

    /// The tables and columns of a database.
    async fn schema(&self, _: ServiceRequest, _: SchemaDepth) -> io::Result<Schema> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "only PostgreSQL and MySQL have a schema"))
    }

    /// Ends a session of a database. False if the database has no such session.
    async fn end_session(&self, _: ServiceRequest, _: i32) -> io::Result<bool> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "only the sessions of PostgreSQL and MySQL can be ended"))
    }

    /// Reads what the provider copies of the live data.
    async fn export(&self, _: ServiceRequest) -> io::Result<Export> {
        Ok(Export { content: stream::empty().boxed(), warning: None })
    }

    /// Reads the data that a swap has kept under this number, if the provider copies everything.
    fn export_replaced(&self, _: ServiceRequest, _: u64) -> Content {
        stream::empty().boxed()
    }

    /// Imports an export, if the provider copies everything.
    async fn import(&self, _: ServiceRequest, _: Content, _: ImportTarget) -> io::Result<()> {
        let reason = "its own client must import it";
        Err(io::Error::new(io::ErrorKind::Unsupported, reason))
    }

    /// Creates an empty database next to the live one, for data with this number; none if that was already loaded
    /// completely. The text is the beginning of the dump.
    async fn prepare(&self, _: ServiceRequest, _: u64, _: &str) -> io::Result<Option<String>> {
        Ok(None)
    }

    /// Makes other data live, and keeps the previous data. Returns the size of the previous data, if there was any.
    /// Repeating the call with the same numbers continues an interrupted swap. After [`ServiceError::Interrupted`],
    /// the call must be repeated.
    async fn swap(&self, _: ServiceRequest, _: Swap) -> Result<Option<u64>, ServiceError> {
        let reason = "its own client must restore it";
        Err(io::Error::new(io::ErrorKind::Unsupported, reason).into())
    }

    /// Deletes data next to the live data, if there is any.
    async fn discard(&self, _: ServiceRequest, _: SideDatabase) -> io::Result<()> {
        Ok(())
    }

    /// True if the administrator can log in with TLS. For a server without TLS, the result is false or an error.
    async fn has_tls(&self, _: ServiceRequest) -> io::Result<bool> {
        Ok(false)
    }

    /// Checks whether a server allows what is needed, and returns its version.
    async fn check(&self, _: ServiceRequest) -> CheckResult {
        Ok(String::new())
    }
}

/// Waits for a server's greeting, but not for long: a server that hangs accepts connections and says nothing.
async fn await_greeting<T>(offer: &Offer, greeting: impl Future<Output = T>) -> io::Result<T> {
    let timed_out = |_| {
        let reason = format!("{}:{} does not answer", offer.hostname, offer.port);
        io::Error::new(io::ErrorKind::TimedOut, reason)
    };
    tokio::time::timeout(CONNECT_LIMIT, greeting).await.map_err(timed_out)
}

fn provider(request: &ServiceRequest) -> io::Result<&'static dyn Provider> {
    let offered = request.offer.as_ref().map(|offer| &offer.plugin);
    let plugin = offered.unwrap_or(&request.service.plugin).as_str();
    PROVIDERS.iter().copied().find(|provider| provider.name() == plugin).ok_or_else(|| {
        let reason = format!("there is no provider for `{plugin}`");
        io::Error::new(io::ErrorKind::Unsupported, reason)
    })
}

/// Checks whether the server of an offer allows what is needed, and returns its version.
pub(crate) async fn check(name: &PluginName, offer: Offer, context: &ClusterContext) -> CheckResult {
    let request = request_for_offer(name, offer, context)?;
    let checking = provider(&request)?.check(request);
    tokio::time::timeout(OFFER_CHECK_LIMIT, checking).await.map_err(io::Error::from)?
}

/// True if the server of an offer accepts a login with TLS. Other faults of the server are left to [`check`].
pub(crate) async fn has_tls(name: &PluginName, offer: Offer, context: &ClusterContext) -> bool {
    let probe = async {
        let request = request_for_offer(name, Offer { requires_tls: true, ..offer }, context)?;
        let login = provider(&request)?.has_tls(request);
        tokio::time::timeout(OFFER_CHECK_LIMIT, login).await.map_err(io::Error::from)?
    };
    let result: io::Result<bool> = probe.await;
    result.unwrap_or_else(|error| {
        tracing::debug!(offer = %name, %error, "could not log in to an offered server with TLS");
        false
    })
}

/// A request about the server of an offer, for no application.
fn request_for_offer(name: &PluginName, offer: Offer, context: &ClusterContext) -> io::Result<ServiceRequest> {
    let invalid = |error: common::id::NameError| io::Error::other(error.to_string());
    Ok(ServiceRequest {
        owner: ApplicationId(0),
        account_owner: ApplicationId(0),
        name: ApplicationName::parse("check").map_err(invalid)?,
        service: ServiceSpec::new(ServiceName::parse("check").map_err(invalid)?, name.clone()),
        password: 0,
        offer: Some(offer),
        is_managed: false,
        issued: Vec::new(),
        sealer: Arc::clone(&context.sealer),
        programs: Arc::clone(&context.programs),
    })
}

/// Asks a service's server for its version, such as `15.5` or `valkey-9.1.0`.
pub(crate) async fn version(
    application: ApplicationId,
    service: &ServiceName,
    context: &ClusterContext,
) -> io::Result<String> {
    let request = request_by_name(application, service, context)?;
    let query = tokio::time::timeout(CONNECT_LIMIT, provider(&request)?.check(request));
    let reported = query.await.map_err(io::Error::from)??;
    let version = reported.split([' ', '-']).find(|word| word.starts_with(|first: char| first.is_ascii_digit()));
    let engine = if reported.starts_with(VALKEY) { VALKEY_PREFIX } else { "" };
    Ok(format!("{engine}{}", version.unwrap_or_default()))
}

/// The sizes of an application's services, as far as their servers report them quickly.
pub(crate) async fn sizes(application: ApplicationId, context: &ClusterContext, leader: &Leader) -> Vec<ServiceSize> {
    let record = context.read(|state| state.applications().get(&application).cloned());
    let services = record.iter().flat_map(|application| &application.services);
    let sizes = services.map(async |service| {
        let status = sleep::known_sleep(leader, &context.replica, application, &service.name).await;
        let is_asleep = matches!(status, KnownSleep::Asleep(_));
        let measure = async {
            if status != KnownSleep::Awake {
                return None;
            }
            let request = request_for(record.as_ref()?, service, context).ok()?;
            let provider = provider(&request).ok()?;
            let measured = join(provider.size(request.clone()), provider.is_unused(request));
            let (bytes, is_unused) = tokio::time::timeout(CONNECT_LIMIT, measured).await.ok()?;
            Some((bytes.ok().flatten(), is_unused.unwrap_or(false)))
        };
        // A service whose server fails or is slow is listed without a size.
        let (bytes, is_unused) = measure.await.unwrap_or_default();
        ServiceSize { name: service.name.clone(), bytes, is_unused, is_asleep }
    });
    join_all(sizes).await
}

/// Asks a database about its sessions.
pub(crate) async fn activity(
    application: ApplicationId,
    service: &ServiceName,
    context: &ClusterContext,
) -> io::Result<DatabaseActivity> {
    let request = request_by_name(application, service, context)?;
    tokio::time::timeout(CONNECT_LIMIT, provider(&request)?.activity(request)).await?
}

/// Asks a database about the sessions that wait for a lock or hold one.
pub(crate) async fn lock_waits(
    application: ApplicationId,
    service: &ServiceName,
    context: &ClusterContext,
) -> io::Result<Vec<SlowSession>> {
    let request = request_by_name(application, service, context)?;
    provider(&request)?.lock_waits(request).await
}

/// Ends a session of a database. False if the database has no such session.
pub(crate) async fn end_session(
    application: ApplicationId,
    service: &ServiceName,
    process: i32,
    context: &ClusterContext,
) -> io::Result<bool> {
    let request = request_by_name(application, service, context)?;
    tokio::time::timeout(CONNECT_LIMIT, provider(&request)?.end_session(request, process)).await?
}

/// A query on one line. A long query loses its middle, because its tables and conditions follow its columns.
fn abbreviate(query: &str) -> String {
    let line = Vec::from_iter(query.split_whitespace()).join(" ");
    let mut positions = line.char_indices().map(|(position, _)| position);
    match (positions.nth(80), positions.nth_back(240)) {
        (Some(head), Some(tail)) => format!("{} … {}", &line[..head], &line[tail..]),
        _ => line,
    }
}

/// A request about the service with this name.
fn request_by_name(
    application: ApplicationId,
    service: &ServiceName,
    context: &ClusterContext,
) -> io::Result<ServiceRequest> {
    let not_found = || io::Error::new(io::ErrorKind::NotFound, "the service was deleted");
    let application = context.read(|state| state.applications().get(&application).cloned()).ok_or_else(not_found)?;
    let service = application.services.iter().find(|spec| spec.name == *service).ok_or_else(not_found)?;
    request_for(&application, service, context)
}

/// A request about an existing service.
fn request_for(
    application: &Application,
    service: &ServiceSpec,
    context: &ClusterContext,
) -> io::Result<ServiceRequest> {
    let ClusterContext { replica, sealer, .. } = context;
    let managed = ManagedService { replica, sealer, owner: application.id, service };
    let source = replica.read(|state| service_kinds::source_of(state, application.id, service));
    let is_managed = matches!(source, Source::Own(_));

    let offer = match source {
        // This server need not be running: its files are copied without its help.
        Source::Own(kind) if runs_in_image(kind.shared) => managed.running(kind).ok(),
        Source::Own(kind) => {
            let unreachable = |_| ServiceError::Unreachable("its server is not running".to_owned());
            Some(managed.running(kind).map_err(unreachable)?)
        }
        Source::Offered(offer) => Some(offer),
        Source::Serverless | Source::Borrowed(_) | Source::Gone => None,
    };

    let AccountIdentity { name, owner, password } =
        replica.read(|state| services::account_identity(state, application, &service.name));
    Ok(ServiceRequest {
        owner: application.id,
        account_owner: owner,
        name,
        service: service.clone(),
        password,
        offer,
        is_managed,
        issued: Vec::new(),
        sealer: Arc::clone(sealer),
        programs: Arc::clone(&context.programs),
    })
}

async fn with_timeout<T>(action: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "its server does not answer in time");
    tokio::time::timeout(TIMEOUT, action).await.map_err(timed_out)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_query_keeps_its_conditions() {
        let short = abbreviate(&format!("SELECT {}\n  FROM t WHERE a", "é, ".repeat(500)));

        assert!(short.starts_with("SELECT é") && short.ends_with(", FROM t WHERE a"));
        assert!(short.chars().count() < 330);
    }

    #[test]
    fn each_service_is_declared_provided_and_documented() {
        let managed = common::manifest::service::servers();
        let provided: BTreeSet<&str> =
            PROVIDERS.iter().map(|provider| provider.name()).chain(managed.map(|server| server.managed)).collect();
        let declared: BTreeSet<&str> = common::manifest::service::names().collect();
        let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/manifest.md");
        let manual = std::fs::read_to_string(manual).unwrap();

        assert_eq!(provided, declared, "pacemaker/src/services.rs and common/src/manifest/service.rs");
        for name in provided {
            let row = format!("\n| `{name}` |");
            assert!(manual.contains(&row), "{name}: no row in docs/reference/manifest.md");
        }
    }
}
