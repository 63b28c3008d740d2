//! Follows the cluster's routing table, and passes each new table to every worker.
//!
//! ```text
//! disk ─┐
//!       ├─> install ─> ArcSwap ─> worker 0..n ─> applied ─> report
//! watch ┘      └─> disk
//! ```
//! A table is saved to disk before it is used, so that a router never acknowledges a table that its next start does
//! not know. A table is accepted only if its generation is newer. It is *applied* when every worker uses it for new
//! requests: each worker is woken, switches and acknowledges. This loop runs as long as the router. While no pacemaker
//! responds, it waits longer each time, and the router uses the last table.
//!
//! A table is only withdrawn if the cluster says for a while that this node was removed. Such a router can no longer
//! find out which port belongs to which application.

pub(crate) mod file;
pub(crate) mod key_gate;
pub(crate) mod routes;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use common::api::WatchQuery;
use common::api::routes::TABLE;
use common::changes::Followed as _;
use common::id::{Generation, is_other_cluster};
use common::routing_table::RoutingTable;
use common::shared::Shared;
use host::Backoff;
use pacemaker_client::{Client, Error, Removal};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use crate::connections::keyring::Keyring;
use crate::random;
use crate::statistics::tally::TallySender;
use crate::table::file::TableFile;
use crate::table::key_gate::KeyGate;
use crate::table::routes::{CompiledTable, Registry};

/// The longest wait between watches, and so the longest delay until a recovered cluster is noticed.
const RETRY_MAX: Duration = Duration::from_secs(3);
/// The waits after failed watches.
pub(crate) const WATCH_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), RETRY_MAX);
/// The wait between watches once the cluster has removed this node.
const REMOVED_WAIT: Duration = Duration::from_secs(60);
/// How long after its arrival a table is synced to disk. A router that loses power before that starts with the
/// previous table. The file that a mere restart reads is written immediately.
const SYNC_AFTER: Duration = Duration::from_secs(1);

/// The table in use, and which workers have applied it.
#[derive(Debug)]
pub(crate) struct Tables {
    /// The ID of the cluster that the node is configured for; if empty, the table's cluster applies.
    cluster_id: String,
    pub(crate) current: Arc<ArcSwap<CompiledTable>>,
    registry: Mutex<Registry>,
    pub(crate) key_gate: KeyGate,
    workers: Box<[Signal]>,
    /// Wakes the reporter.
    pub(crate) changed: Arc<Notify>,
    started: Instant,
    /// The age of the table on disk at the start.
    age_at_start: Duration,
    /// When a pacemaker last answered a watch, in milliseconds since `started` plus one; 0 means never.
    contact_ms: AtomicU64,
    /// True once the cluster has removed this node.
    is_removed: AtomicBool,
    /// True while an administrator is draining this node.
    is_draining: AtomicBool,
    /// True while other routers would serve visitors better: see `cut_off`.
    is_cut_off: AtomicBool,
    tcp_listeners: Mutex<BTreeMap<u16, Option<TcpListener>>>,
}

/// Tells a worker about newer tables, and records which one it uses.
#[derive(Debug, Default)]
struct Signal {
    changed: Notify,
    applied: AtomicU64,
}

impl Tables {
    pub(crate) fn new(workers: usize, cluster_id: String, tally_sender: TallySender) -> Self {
        let changed = Arc::new(Notify::new());
        Self {
            cluster_id,
            current: Arc::new(ArcSwap::from_pointee(CompiledTable::default())),
            registry: Mutex::new(Registry::new(workers, Arc::clone(&changed), tally_sender)),
            key_gate: KeyGate::closed(),
            workers: (0..workers).map(|_| Signal::default()).collect(),
            changed,
            started: Instant::now(),
            age_at_start: Duration::ZERO,
            contact_ms: AtomicU64::new(0),
            is_removed: AtomicBool::new(false),
            is_draining: AtomicBool::new(false),
            is_cut_off: AtomicBool::new(false),
            tcp_listeners: Mutex::default(),
        }
    }

    /// Runs `work` on the registry; never called while handling a request.
    pub(crate) fn with_registry<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T {
        work(&mut self.registry.lock())
    }

    /// The ID of the cluster that this router belongs to; empty if unknown.
    pub(crate) fn cluster(&self) -> String {
        if self.cluster_id.is_empty() { self.current.load().cluster.to_string() } else { self.cluster_id.clone() }
    }

    /// True for a table of another cluster, which must be refused whatever its generation.
    pub(crate) fn is_foreign(&self, table: &RoutingTable) -> bool {
        is_other_cluster(&self.cluster(), &table.cluster)
    }

    /// True for a newer table. After an upgrade, the same generation may come with more fields.
    fn is_news(&self, table: &RoutingTable) -> bool {
        let current = self.current.load();
        let has_other_apis = (&table.api, &table.former_apis) != (&current.api, &current.previous_apis);
        let gains_rules = table.has_rules && !current.has_rules;
        let gains_redirects = !table.https_by_default.is_empty() && !current.has_default_redirects;
        let gains_proxies = !table.trusted_clients.is_empty() && current.trusted_clients.is_empty();
        let has_more = has_other_apis || gains_rules || gains_redirects || gains_proxies;
        let is_extended = table.generation == current.generation && has_more;
        table.generation > current.generation || is_extended
    }

    /// The listener of each TCP port of an application, which the workers share; none if the port cannot be opened.
    pub(crate) fn tcp_listeners(&self) -> MutexGuard<'_, BTreeMap<u16, Option<TcpListener>>> {
        self.tcp_listeners.lock()
    }

    /// Switches to `table` if it is newer than the current one, and wakes every worker.
    pub(crate) fn install(&self, table: &RoutingTable) -> bool {
        let is_newer = self.with_registry(|registry| {
            if !self.is_news(table) {
                return false;
            }
            self.current.store(Arc::new(registry.compile(table)));
            true
        });
        if is_newer {
            self.is_removed.store(false, Ordering::SeqCst);
            self.wake_workers();
        }
        is_newer
    }

    /// Decides again which hostnames redirect to HTTPS, for this table and for later ones.
    pub(crate) fn use_certificates(&self, keyring: Arc<Keyring>) {
        self.with_registry(|registry| {
            self.current.load().decide_redirects(&keyring);
            registry.keyring = keyring;
        });
    }

    /// Withdraws the table because the cluster has removed this node; keeps the cluster's ID.
    fn clear(&self) {
        let empty = RoutingTable { cluster: self.cluster(), ..RoutingTable::default() };
        self.is_removed.store(true, Ordering::SeqCst);
        self.with_registry(|registry| {
            self.current.store(Arc::new(registry.compile(&empty)));
        });
        self.wake_workers();
    }

    /// True once the cluster has removed this node.
    pub(crate) fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::Relaxed)
    }

    /// Records whether an administrator is draining this node.
    pub(crate) fn drain(&self, is_draining: bool) {
        if self.is_draining.swap(is_draining, Ordering::Relaxed) != is_draining {
            tracing::info!(
                is_draining,
                "this node started or stopped draining: the router's health check now reports that"
            );
        }
    }

    /// True while the router still answers requests, but load balancers should stop sending requests to it.
    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    /// Records whether this router is cut off from the instances.
    pub(crate) fn set_cut_off(&self, is_cut_off: bool) {
        match (self.is_cut_off.swap(is_cut_off, Ordering::Relaxed), is_cut_off) {
            (false, true) => tracing::warn!("this router is cut off from instances: its health check now fails"),
            (true, false) => tracing::info!("this router is no longer cut off: its health check passes again"),
            (false, false) | (true, true) => {}
        }
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Relaxed)
    }

    fn wake_workers(&self) {
        for worker in &self.workers {
            worker.changed.notify_one();
        }
    }

    /// Resolves when a worker should check for a newer table.
    pub(crate) async fn changed(&self, worker: usize) {
        self.workers[worker].changed.notified().await;
    }

    /// Records that `worker` uses `generation` for all further requests.
    pub(crate) fn acknowledge(&self, worker: usize, generation: Generation) {
        let previous = self.workers[worker].applied.swap(generation.0, Ordering::SeqCst);
        // The last worker to switch wakes the reporter, so that one report is enough.
        if previous != generation.0 && self.applied() >= generation {
            self.changed.notify_one();
        }
    }

    /// The generation that each worker uses.
    pub(crate) fn applied_by_worker(&self) -> Vec<Generation> {
        self.workers.iter().map(|worker| Generation(worker.applied.load(Ordering::SeqCst))).collect()
    }

    /// The oldest generation that any worker still uses.
    pub(crate) fn applied(&self) -> Generation {
        self.applied_by_worker().into_iter().min().unwrap_or_default()
    }

    /// Sets the age that the table on disk had at the start.
    pub(crate) fn with_age(self, age_at_start: Duration) -> Self {
        Self { age_at_start, ..self }
    }

    /// The time since a pacemaker last answered a watch of this router, or else of the previous router in the same
    /// directory.
    pub(crate) fn staleness(&self) -> Duration {
        let elapsed = self.started.elapsed();
        match self.contact_ms.load(Ordering::Relaxed) {
            0 => self.age_at_start.saturating_add(elapsed),
            contact => elapsed.saturating_sub(Duration::from_millis(contact)),
        }
    }

    /// True once a pacemaker has responded.
    pub(crate) fn has_had_contact(&self) -> bool {
        self.contact_ms.load(Ordering::Relaxed) > 0
    }

    fn record_contact(&self) {
        let ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.contact_ms.store(ms.saturating_add(1), Ordering::Relaxed);
    }
}

/// Watches the cluster's routes until `shutdown`.
pub(crate) async fn follow(tables: Arc<Tables>, client: Client, file: TableFile, shutdown: CancellationToken) {
    let (to_disk, to_save) = watch::channel(());
    let saver = tokio::spawn(persist(file.clone(), to_save));
    let watcher = TableWatcher {
        tables,
        file,
        to_disk,
        installed: None,
        is_confirmed: false,
        is_reachable: true,
        removal: Removal::default(),
    };
    watcher.run(&client, &shutdown).await;
    if let Err(error) = saver.await {
        tracing::error!(%error, "the task that saves the routing table failed");
    }
}

/// The state of the watch.
struct TableWatcher {
    tables: Arc<Tables>,
    file: TableFile,
    /// Tells the task that syncs the file about a new table.
    to_disk: watch::Sender<()>,
    /// The table that the next changes may refer to. Without it, the router gets the whole.
    installed: Option<Shared<RoutingTable>>,
    /// False until the first response. The first request is not a watch, because its response shows early which
    /// cluster this is.
    is_confirmed: bool,
    is_reachable: bool,
    removal: Removal,
}

impl TableWatcher {
    async fn run(mut self, client: &Client, shutdown: &CancellationToken) {
        let mut backoff = WATCH_BACKOFF;
        loop {
            let current = self.tables.current.load().generation;
            let started = Instant::now();
            let basis = self.installed.as_ref().and_then(|table| table.continuity.basis);
            let query = if self.is_confirmed {
                WatchQuery { basis, ..WatchQuery::after(current) }
            } else {
                WatchQuery::at_once()
            };
            let response = tokio::select! {
                response = client.watch(&TABLE, (), query) => response,
                () = shutdown.cancelled() => return,
            };

            if self.removal.is_confirmed(&response, Instant::now()) {
                self.stop_routing();
                let delay = tokio::time::timeout(REMOVED_WAIT, shutdown.cancelled());
                if delay.await.is_ok() {
                    return;
                }
                continue;
            }

            if self.handle_response(response, started).await {
                self.is_reachable = true;
                backoff.reset();
            } else if wait_with_jitter(&mut backoff, shutdown).await.is_break() {
                return;
            }
        }
    }

    /// Stops routing, because the cluster has removed this node.
    fn stop_routing(&mut self) {
        if self.tables.is_removed() {
            return;
        }

        tracing::error!("stopped routing: this node was removed from its cluster");
        self.installed = None;
        self.file.discard();
        self.tables.clear();
        self.is_confirmed = false;
    }

    /// Handles the response to a request that was sent at `started`; true if it made progress.
    async fn handle_response(&mut self, response: Result<Option<RoutingTable>, Error>, started: Instant) -> bool {
        let was_reachable = self.is_reachable;
        let (response, changes) = match response {
            Ok(Some(changes)) if !changes.is_whole() => {
                let Ok(table) = changes.clone().complete(self.installed.as_deref()) else {
                    tracing::debug!("got changes for another routing table: asking for the whole");
                    return self.installed.take().is_some();
                };
                (Ok(Some(table)), Some(changes))
            }
            response => (response, None),
        };

        let lacks_key = match &response {
            Ok(Some(table)) => !self.tables.key_gate.admits(table).await,
            Ok(None) | Err(_) => false,
        };

        match response {
            Ok(Some(table)) if self.tables.is_foreign(&table) => {
                if was_reachable {
                    tracing::error!(
                        own = self.tables.cluster(),
                        found = table.cluster,
                        "refused the routing table of another cluster: let this node join again, or correct the \
                         addresses of its pacemakers"
                    );
                }
                self.is_reachable = false;
                false
            }
            Ok(_) if lacks_key => {
                if was_reachable {
                    tracing::warn!("a new routing table waits for the key that checks passwords and logins");
                }
                self.is_reachable = false;
                false
            }
            Ok(table) => {
                // Only a pacemaker that does not know its cluster yet responds immediately without a table.
                let is_contact = table.is_some() || self.is_confirmed;
                self.is_confirmed = true;
                let made_progress = match table {
                    Some(table) => self.handle_table(table.into(), changes).await,
                    None => started.elapsed() > RETRY_MAX,
                };

                // Record the contact last: afterwards, the router answers 404 for hostnames that are not in its
                // table.
                if is_contact {
                    self.tables.record_contact();
                    self.file.record_contact();
                }
                made_progress
            }
            Err(error) => {
                if was_reachable {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "could not watch the routing table: using the last one"
                    );
                }
                self.is_reachable = false;
                false
            }
        }
    }

    /// Handles a table of the router's own cluster, which may have arrived as `changes`; true if it made progress.
    async fn handle_table(&mut self, table: Shared<RoutingTable>, changes: Option<RoutingTable>) -> bool {
        let current = self.tables.current.load().generation;
        if !self.tables.is_news(&table) {
            if table.generation < current {
                tracing::warn!(
                    found = table.generation.0,
                    held = current.0,
                    "ignored a routing table that is older than the current one"
                );
            }
            return table.generation == current;
        }

        // Compiling thousands of routes takes milliseconds, and so does dropping them. The disk may be slow, too.
        let tables = Arc::clone(&self.tables);
        let file = self.file.clone();
        let previous = self.installed.replace(table.clone());
        let installing = host::spawn_blocking(move || {
            if let Err(error) = file.save_unsynced(table.clone(), changes) {
                tracing::error!(%error, "could not save the routing table: a restart would use an older one");
            }
            let is_installed = tables.install(&table);
            tracing::debug!(generation = table.generation.0, routes = table.routes.len(), "installed a routing table");
            drop(previous);
            is_installed
        });

        let is_installed = installing.await.unwrap_or_default();
        self.to_disk.send_replace(());
        is_installed
    }
}

/// Syncs the newest table to disk, [`SYNC_AFTER`] the first unsynced one arrived: a deployment changes the table
/// several times, and other programs need the disk too.
async fn persist(file: TableFile, mut saved: watch::Receiver<()>) {
    while saved.changed().await.is_ok() {
        let deadline = tokio::time::Instant::now() + SYNC_AFTER;
        while let Ok(Ok(())) = tokio::time::timeout_at(deadline, saved.changed()).await {}

        let file = file.clone();
        if let Err(error) = host::blocking(move || file.sync()).await {
            tracing::error!(
                %error,
                "could not sync the routing table: after a power cut, the router would use an older one"
            );
        }
    }
}

/// Waits between half of the backoff's next step and all of it, so that routers do not return all at once. Breaks at
/// shutdown.
pub(crate) async fn wait_with_jitter(backoff: &mut Backoff, shutdown: &CancellationToken) -> std::ops::ControlFlow<()> {
    let fraction = f64::from(u32::try_from(random::seed() >> 33).unwrap_or(0)) / f64::from(1_u32 << 31);
    let wait = backoff.next_wait().mul_f64(0.5 + fraction / 2.0);
    match tokio::time::timeout(wait, shutdown.cancelled()).await {
        Ok(()) => std::ops::ControlFlow::Break(()),
        Err(_elapsed) => std::ops::ControlFlow::Continue(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(generation: u64) -> RoutingTable {
        RoutingTable { generation: Generation(generation), ..RoutingTable::default() }
    }

    #[test]
    fn only_a_newer_table_is_accepted() {
        let tables = Tables::new(1, String::new(), TallySender::pair().0);
        assert!(tables.install(&table(5)));
        assert!(!tables.install(&table(5)));
        assert!(!tables.install(&table(4)));
        assert_eq!(tables.current.load().generation, Generation(5));
        assert!(tables.install(&table(6)));
    }

    #[test]
    fn a_table_is_applied_when_every_worker_has_it() {
        let tables = Tables::new(2, String::new(), TallySender::pair().0);
        assert!(tables.install(&table(5)));
        tables.acknowledge(0, Generation(5));
        assert_eq!(tables.applied(), Generation(0));
        tables.acknowledge(1, Generation(5));
        assert_eq!(tables.applied(), Generation(5));
    }
}
