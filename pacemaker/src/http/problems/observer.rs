//! Looks up the facts about problems that are not in the state: the reports of nodes, the locks of databases, and the
//! output of failed crons.
//!
//! Every open page of the console asks for them again and again, so requests share each lookup for a moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::to_bytes;
use common::id::{ApplicationId, InstanceId, ServiceName};
use common::time::Span;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, join_all};
use host::screen::last_screen;
use http::HeaderMap;
use pacemaker_views::problems::onsets::Onsets;
use pacemaker_views::problems::{DatabaseCheck, Observations};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::http::Api;
use crate::http::nodes::read_instance_log;
use crate::services;

/// The longest wait for the leader or a database. People ask for problems when something hangs.
const LOOKUP_TIMEOUT: Span = Span::seconds(2);
/// The lifetime of a shared lookup. It is longer than the timeout, so that lookups of a server that hangs do not
/// pile up.
const MAX_AGE: Duration = Duration::from_secs(3);
/// The lines that are read from the end of a failed cron's output. An error may come before a long stack trace.
const OUTPUT_LINES: u32 = 50;
/// The most bytes that these lines may have. Longer lines are data, and would not explain the failure.
const OUTPUT_READ_MAX_BYTES: usize = 256 << 10;

type Database = (ApplicationId, ServiceName);

/// The recent lookups of this pacemaker, and the times at which it first noticed the current problems.
#[derive(Default)]
pub(crate) struct Observer {
    pub(super) onsets: Mutex<Onsets>,
    nodes: RecentLookups<(), Observations>,
    databases: RecentLookups<Database, DatabaseCheck>,
    cron_outputs: RecentLookups<InstanceId, String>,
}

impl Observer {
    /// The facts that nodes have reported. Without a leader, there are no reports, and the result is empty.
    pub(super) async fn of_nodes(&self, api: &Api) -> Observations {
        if !api.proposer.has_leader() {
            return Observations::default();
        }

        let leader = api.leader.clone();
        let lookup = self.nodes.get_or_start((), async move {
            let reports = timeout(LOOKUP_TIMEOUT.duration(), leader.node_reports()).await.ok()?.ok()?;
            let loads = reports.hearts.iter().map(|(node, heart)| (*node, heart.report.load));
            // A heart that has not measured its machine yet reports zeros.
            let free_disk =
                loads.filter(|(_, load)| load.memory_total > 0).map(|(node, load)| (node, load.disk_available));
            let mail_failures = reports.hearts.values().flat_map(|heart| heart.report.mail_failures.clone());
            Some(Observations {
                free_disk: free_disk.collect(),
                mail_failures: mail_failures.collect(),
                ..Observations::default()
            })
        });
        lookup.await.unwrap_or_default()
    }

    /// The locks of these databases. A database whose server does not run is left out: the state shows that.
    pub(super) async fn databases(&self, api: &Api, databases: Vec<Database>) -> BTreeMap<Database, DatabaseCheck> {
        let lookups: Vec<_> = databases.iter().map(|database| self.check_database(api, database)).collect();
        let checks = join_all(lookups).await;
        databases.into_iter().zip(checks).filter_map(|(database, check)| Some((database, check?))).collect()
    }

    fn check_database(&self, api: &Api, database: &Database) -> Lookup<DatabaseCheck> {
        let (application, service) = database.clone();
        let context = api.context.clone();

        self.databases.get_or_start(database.clone(), async move {
            match timeout(LOOKUP_TIMEOUT.duration(), services::lock_waits(application, &service, &context)).await {
                Ok(Ok(sessions)) => Some(DatabaseCheck::Sessions(sessions)),
                Ok(Err(error)) => {
                    tracing::debug!(%application, %service, %error, "could not read the locks of a database");
                    None
                }
                Err(_) => Some(DatabaseCheck::TimedOut(LOOKUP_TIMEOUT)),
            }
        })
    }

    /// The last output of these commands of crons. A command whose node does not answer in time is left out.
    pub(super) async fn cron_outputs(&self, api: &Arc<Api>, commands: Vec<InstanceId>) -> BTreeMap<InstanceId, String> {
        let lookups = commands.iter().map(|&instance| {
            let api = Arc::clone(api);
            self.cron_outputs.get_or_start(instance, async move {
                timeout(LOOKUP_TIMEOUT.duration(), read_last_output(&api, instance)).await.ok()?
            })
        });
        let outputs = join_all(lookups).await;
        commands.into_iter().zip(outputs).filter_map(|(instance, output)| Some((instance, output?))).collect()
    }

    /// Forgets the locks of a database, so that the user who has just ended a session sees the result.
    pub(crate) fn forget_locks(&self, application: ApplicationId, service: ServiceName) {
        self.databases.0.lock().remove(&(application, service));
    }
}

/// The end of an instance's log; none if its node has no such log, or cannot send it.
async fn read_last_output(api: &Api, instance: InstanceId) -> Option<String> {
    let response = read_instance_log(api, instance, &format!("tail={OUTPUT_LINES}"), HeaderMap::new())
        .await
        .inspect_err(|failure| tracing::debug!(%instance, ?failure, "could not request the output of a cron"))
        .ok()?;
    if !response.status().is_success() {
        return None;
    }

    let bytes = to_bytes(response.into_body(), OUTPUT_READ_MAX_BYTES)
        .await
        .inspect_err(|error| tracing::debug!(%instance, %error, "could not read the output of a cron"))
        .ok()?;
    Some(last_screen(&bytes))
}

/// A lookup that several requests can wait for. Its result is none if it has failed.
type Lookup<T> = Shared<BoxFuture<'static, Option<T>>>;

/// The lookups that began less than [`MAX_AGE`] ago, each with the time at which it began.
struct RecentLookups<K, T>(Mutex<BTreeMap<K, (Instant, Lookup<T>)>>);

impl<K, T> Default for RecentLookups<K, T> {
    fn default() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }
}

impl<K: Ord, T: Clone + Send + 'static> RecentLookups<K, T> {
    /// A lookup has a task of its own, because a page may stop waiting for it.
    fn get_or_start(&self, key: K, look_up: impl Future<Output = Option<T>> + Send + 'static) -> Lookup<T> {
        let mut lookups = self.0.lock();
        lookups.retain(|_, (began, _)| began.elapsed() < MAX_AGE);

        let (_, lookup) = lookups.entry(key).or_insert_with(|| {
            let result = host::spawn(look_up).map(|joined| joined.ok().flatten());
            (Instant::now(), result.boxed().shared())
        });
        lookup.clone()
    }
}
