//! The state of one worker: its table, connection pool, client connections and counters.
//!
//! Workers share only the tables, the counts of requests in flight, the budget of buffers, and the limits of routes
//! that have some.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, Cache};
use common::id::Generation;
use common::network::Network;
use http::HeaderValue;
use node::dialer::Dialer;
use rustls::ServerConfig;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::buffer::budget::Budget;
use crate::connections::activity::{ClientTimeouts, Clock};
use crate::connections::client::{Scheme, WatchedConnection};
use crate::connections::tls::Tls;
use crate::http::file_cache::FileCache;
use crate::random::Random;
use crate::statistics::WorkerStatistics;
use crate::statistics::access_log::{AccessLog, Lines};
use crate::table::Tables;
use crate::table::routes::CompiledTable;
use crate::upstream::pool::Pool;

/// The state that all workers share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) tables: Arc<Tables>,
    pub(crate) statistics: Box<[WorkerStatistics]>,
    pub(crate) log: Option<AccessLog>,
    pub(crate) limits: Limits,
    pub(crate) buffers: Arc<Budget>,
    pub(crate) dialer: Dialer,
    pub(crate) trusted_clients: Vec<Network>,
    /// The proxies in the routing table are trusted too.
    pub(crate) uses_cluster_proxies: bool,
    /// The public address, on which the TCP ports of applications are opened too.
    pub(crate) address: IpAddr,
    /// The public port, for `X-Forwarded-Port`.
    pub(crate) port: HeaderValue,
    pub(crate) tls: Arc<Tls>,
    /// `None` if this router does not serve HTTPS.
    pub(crate) https: Option<Https>,
    /// Cancelled when the workers should drain and stop.
    pub(crate) stop: CancellationToken,
}

impl Shared {
    /// The public port of this protocol.
    pub(crate) fn port_of(&self, scheme: Scheme) -> &HeaderValue {
        match (scheme, &self.https) {
            (Scheme::Https, Some(https)) => &https.port,
            _ => &self.port,
        }
    }
}

/// How the router serves HTTPS.
#[derive(Debug)]
pub(crate) struct Https {
    pub(crate) config: Arc<ServerConfig>,
    /// Like [`Shared::port`].
    pub(crate) port: HeaderValue,
}

/// The configured limits, per worker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Client connections of one worker.
    pub(crate) connections: usize,
    /// Requests of one worker that are at backends or on their way there. Each of them needs a descriptor, and one
    /// HTTP/2 connection can carry many.
    pub(crate) requests: usize,
    pub(crate) drain: Duration,
    pub(crate) hold: Duration,
    pub(crate) connect: Duration,
    pub(crate) response: Duration,
    pub(crate) timeouts: ClientTimeouts,
}

/// The state of one worker; it never leaves its thread.
#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) index: usize,
    pub(crate) shared: Arc<Shared>,
    table: RefCell<Cache<Arc<ArcSwap<CompiledTable>>, Arc<CompiledTable>>>,
    pub(crate) pool: Pool,
    pub(crate) file_cache: Rc<FileCache>,
    pub(crate) random: Random,
    pub(crate) clock: Arc<Clock>,
    pub(crate) connections: Connections,
    /// Requests that have reserved a slot within [`Limits::requests`].
    pub(crate) requests: Cell<usize>,
    pub(crate) log: Option<Lines>,
    /// Wakes held requests when the table has changed.
    pub(crate) table_changed: Notify,
    /// True during the drain, when every response ends its connection.
    pub(crate) is_closing: Cell<bool>,
    /// Cancelled when the drain has taken too long, so that tunnels end.
    pub(crate) force_close: CancellationToken,
}

impl Worker {
    pub(crate) fn new(shared: Arc<Shared>, index: usize) -> Rc<Self> {
        Rc::new(Self {
            index,
            table: RefCell::new(Cache::new(Arc::clone(&shared.tables.current))),
            pool: Pool::default(),
            file_cache: Rc::default(),
            random: Random::seeded(),
            clock: Arc::new(Clock::new()),
            connections: Connections::default(),
            requests: Cell::new(0),
            log: shared.log.clone().map(Lines::new),
            table_changed: Notify::new(),
            is_closing: Cell::new(false),
            force_close: CancellationToken::new(),
            shared,
        })
    }

    /// Calls `read` with the newest table.
    ///
    /// `read` cannot await, so a request that it counts is counted before this worker acknowledges a newer table.
    pub(crate) fn with_table<T>(&self, read: impl FnOnce(&Arc<CompiledTable>) -> T) -> T {
        read(self.table.borrow_mut().load())
    }

    /// True while load balancers should send requests here: the router knows the cluster's routes, and is not
    /// stopping, draining, removed or cut off.
    pub(crate) fn is_ready(&self) -> bool {
        let is_leaving = self.is_removed() || self.shared.tables.is_draining();
        self.has_routes() && !is_leaving && !self.shared.tables.is_cut_off() && !self.shared.stop.is_cancelled()
    }

    /// True once the router has a table, or knows that the cluster has none.
    pub(crate) fn has_routes(&self) -> bool {
        self.with_table(|table| self.is_complete(table))
    }

    /// True if a hostname that is missing in `table` belongs to no application.
    pub(crate) fn is_complete(&self, table: &CompiledTable) -> bool {
        table.generation > Generation(0) || self.shared.tables.has_had_contact()
    }

    /// True once the cluster has removed this router's node.
    pub(crate) fn is_removed(&self) -> bool {
        self.shared.tables.is_removed()
    }

    pub(crate) fn statistics(&self) -> &WorkerStatistics {
        &self.shared.statistics[self.index]
    }

    pub(crate) fn is_trusted(&self, address: IpAddr) -> bool {
        let is_in = |networks: &[Network]| networks.iter().any(|network| network.contains(address));
        is_in(&self.shared.trusted_clients)
            || (self.shared.uses_cluster_proxies && self.with_table(|table| is_in(&table.trusted_clients)))
    }
}

/// The open client connections of one worker, including tunnels.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    open: RefCell<HashMap<u64, Option<Rc<WatchedConnection>>>>,
    next: Cell<u64>,
    /// Notified when a connection ends; only one task waits at a time.
    pub(crate) ended: Notify,
}

/// Keeps a connection in [`Connections`] until this is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    worker: Rc<Worker>,
    number: u64,
}

impl Connections {
    /// Adds a connection whose timeouts the worker checks.
    pub(crate) fn register(&self, worker: &Rc<Worker>, watched: Rc<WatchedConnection>) -> Registration {
        worker.statistics().connections_accepted.add(1);
        self.add(worker, Some(watched))
    }

    /// Adds a tunnel, which checks its own timeout.
    pub(crate) fn register_tunnel(&self, worker: &Rc<Worker>) -> Registration {
        self.add(worker, None)
    }

    fn add(&self, worker: &Rc<Worker>, watched: Option<Rc<WatchedConnection>>) -> Registration {
        let number = self.next.get();
        self.next.set(number.wrapping_add(1));
        self.open.borrow_mut().insert(number, watched);
        Registration { worker: Rc::clone(worker), number }
    }

    pub(crate) fn len(&self) -> usize {
        self.open.borrow().len()
    }

    /// Closes connections that have timed out; returns their number.
    pub(crate) fn check(&self, now: u32) -> u64 {
        let open = self.open.borrow();
        let timed_out = open.values().flatten().filter(|watched| watched.check(now)).count();
        u64::try_from(timed_out).unwrap_or(0)
    }

    /// Closes the connection that has been idle for longest, if there is one. Connections that have started their next
    /// request come last.
    pub(crate) fn close_idlest(&self) -> bool {
        let open = self.open.borrow();
        let idlest = open
            .iter()
            .filter_map(|(number, watched)| {
                let watched = watched.as_ref()?;
                let order = (watched.is_in_head(), watched.idle_since()?, *number);
                Some((order, watched))
            })
            .min_by_key(|(order, _)| *order);

        if let Some((_, watched)) = idlest {
            watched.evict();
        }
        idlest.is_some()
    }

    /// Closes all connections after their requests in progress.
    pub(crate) fn finish_all(&self) {
        for watched in self.open.borrow().values().flatten() {
            watched.finish();
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let connections = &self.worker.connections;
        let removed = connections.open.borrow_mut().remove(&self.number);
        if let Some(Some(_)) = removed {
            self.worker.statistics().connections_closed.add(1);
        }
        connections.ended.notify_one();
    }
}
