//! The main loop of a worker: a thread with a single-threaded runtime and its own listeners.
//!
//! | task | input | output |
//! |---|---|---|
//! | main | the listeners | one task for each connection |
//! | | newer tables | the pool, held requests, the acknowledgement |
//! | | time | closes silent connections, ends stalled responses, sweeps the pool |
//! | connection | a client | requests to backends |
//! | read-ahead | a large response | its parts, through a buffer |
//! | tunnel | an upgraded connection | bytes both ways |
//! | TCP port | an application's listener | one task for each connection |
//! | probe | an ejected backend | its re-admission |

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, LocalOptions};
use tokio::time::timeout;

use crate::connections::arrival::AcceptedConnection;
use crate::connections::client::Scheme;
use crate::connections::listen::Listeners;
use crate::connections::{connection, descriptors};
use crate::http::borrowed::BodyRegistry;
use crate::tcp::TcpPorts;
use crate::worker::{Shared, Worker};

/// How often a worker checks its connections; this is also the unit of its clock.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// The wait after a connection could not be accepted, usually for lack of descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// How long connections stay open at the start of a drain. A busy client learns from its next response that it must
/// reconnect. If its connection were just closed, a request on its way would be lost.
const DRAIN_GRACE: Duration = Duration::from_millis(250);

/// How often a worker at its limit looks for an idle connection to close, while a new connection waits.
const SLOT_RETRY: Duration = Duration::from_millis(20);

/// The threads that read and write the files of one worker's buffers. They mostly copy to and from the kernel's cache.
const FILE_THREADS_MAX: usize = 4;

/// Runs a worker on the current thread until `shared.stop` is cancelled and the worker has drained.
pub(crate) fn run(shared: Arc<Shared>, index: usize, listeners: Listeners<std::net::TcpListener>) -> io::Result<()> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(FILE_THREADS_MAX)
        .build_local(LocalOptions::default())?;
    runtime.block_on(async move {
        let listeners = Listeners {
            http: TcpListener::from_std(listeners.http)?,
            https: listeners.https.map(TcpListener::from_std).transpose()?,
        };
        let context =
            WorkerContext { worker: Worker::new(shared, index), bodies: Rc::default(), ports: TcpPorts::default() };
        context.run(listeners).await;
        Ok(())
    })
}

impl Listeners<TcpListener> {
    /// Waits for the next connection on either port.
    async fn accept(&self) -> io::Result<AcceptedConnection> {
        let accept_https = async {
            match &self.https {
                Some(listener) => listener.accept().await,
                None => std::future::pending().await,
            }
        };

        let (scheme, (stream, remote)) = tokio::select! {
            accepted = self.http.accept() => (Scheme::Http, accepted?),
            accepted = accept_https => (Scheme::Https, accepted?),
        };
        Ok(AcceptedConnection { stream, remote, scheme })
    }

    /// Closes the listeners; returns the connections that the kernel has already accepted, and would otherwise reset.
    fn close(self) -> Vec<AcceptedConnection> {
        let listeners = [(Some(self.http), Scheme::Http), (self.https, Scheme::Https)];
        let mut waiting = Vec::new();
        for (listener, scheme) in listeners {
            let Some(Ok(listener)) = listener.map(TcpListener::into_std) else {
                continue;
            };
            while let Ok((stream, remote)) = listener.accept() {
                if stream.set_nonblocking(true).is_ok()
                    && let Ok(stream) = TcpStream::from_std(stream)
                {
                    waiting.push(AcceptedConnection { stream, remote, scheme });
                }
            }
        }
        waiting
    }
}

/// A worker, the response bodies that it has lent to hyper, and its TCP ports.
struct WorkerContext {
    worker: Rc<Worker>,
    bodies: Rc<BodyRegistry>,
    ports: TcpPorts,
}

impl WorkerContext {
    async fn run(self, listeners: Listeners<TcpListener>) {
        self.update_table();

        // The three loops share one task, so that a panic in any of them ends the worker, and with it the router.
        tokio::select! {
            () = self.accept_and_drain(listeners) => {}
            () = self.watch_tables() => {}
            () = self.tick() => {}
        }
    }

    async fn accept_and_drain(&self, listeners: Listeners<TcpListener>) {
        self.accept_until_shutdown(&listeners).await;

        // After the shutdown, this closes the TCP ports of applications.
        self.ports.reconcile(&self.worker);
        for accepted in listeners.close() {
            self.serve(accepted);
        }

        self.drain().await;
    }

    /// Accepts connections until the shutdown. At the limit, the connection that has been idle for longest is closed,
    /// so that idle clients cannot lock others out.
    async fn accept_until_shutdown(&self, listeners: &Listeners<TcpListener>) {
        let worker = &self.worker;
        let mut is_failing = false;
        loop {
            let accepted = tokio::select! {
                biased;
                () = worker.shared.stop.cancelled() => return,
                accepted = self.accept_within_limit(listeners) => accepted,
            };

            match accepted {
                Ok(accepted) => {
                    is_failing = false;
                    self.serve(accepted);
                }
                Err(error) => {
                    if descriptors::is_exhausted(&error) {
                        self.evict_idle();
                    }
                    // Only the first of several failures in a row is logged.
                    if !is_failing {
                        tracing::warn!(%error, "could not accept a connection: retrying");
                    }
                    is_failing = true;

                    let is_stopping = timeout(ACCEPT_RETRY, worker.shared.stop.cancelled()).await.is_ok();
                    if is_stopping {
                        return;
                    }
                }
            }
        }
    }

    /// Serves a connection in its own task.
    fn serve(&self, accepted: AcceptedConnection) {
        let worker = Rc::clone(&self.worker);
        let bodies = Rc::clone(&self.bodies);
        tokio::task::spawn_local(host::bugs::contain(connection::serve(worker, bodies, accepted)));
    }

    /// Accepts the next connection, and waits until the worker has room for it.
    async fn accept_within_limit(&self, listeners: &Listeners<TcpListener>) -> io::Result<AcceptedConnection> {
        let worker = &self.worker;
        let accepted = listeners.accept().await?;
        while worker.connections.len() >= worker.shared.limits.connections {
            self.evict_idle();
            let connection_ended = worker.connections.ended.notified();
            if timeout(SLOT_RETRY, connection_ended).await.is_err() {
                tracing::debug!(worker = worker.index, "a client is waiting: the limit on connections is reached");
            }
        }
        Ok(accepted)
    }

    fn evict_idle(&self) {
        let worker = &self.worker;
        if worker.connections.close_idlest() {
            worker.statistics().connections_evicted.add(1);
        }
    }

    /// Switches to newer tables as they arrive, so that an idle worker acknowledges them too.
    async fn watch_tables(&self) {
        let worker = &self.worker;
        loop {
            worker.shared.tables.changed(worker.index).await;
            self.update_table();
        }
    }

    /// Adapts the pool and the TCP ports to the newest table, wakes held requests, and acknowledges the table.
    fn update_table(&self) {
        let worker = &self.worker;
        let generation = worker.with_table(|table| {
            worker.pool.reconcile(table);
            table.generation
        });
        self.ports.reconcile(worker);

        worker.table_changed.notify_waiters();
        worker.shared.tables.acknowledge(worker.index, generation);
    }

    /// Once a second: advances the worker's clock, enforces timeouts, and does the housekeeping.
    async fn tick(&self) {
        let worker = &self.worker;
        let mut interval = host::ticker(TICK_INTERVAL);
        loop {
            interval.tick().await;
            let now = worker.clock.tick();
            let statistics = worker.statistics();

            let timed_out = worker.connections.check(now);
            statistics.connections_timed_out.add(timed_out);
            self.bodies.read_ahead_of_waiting();
            let reclaimed = self.bodies.reclaim(now);
            statistics.responses_stalled.add(reclaimed);

            worker.pool.sweep(Instant::now());
            if let Some(mesh) = worker.shared.dialer.mesh() {
                worker.pool.mesh.set(mesh.generation);
            }

            self.ports.reconcile(worker);
            if let Some(log) = &worker.log {
                log.flush(Instant::now());
            }
        }
    }

    /// Waits for the requests in progress, then closes the remaining connections.
    async fn drain(&self) {
        let worker = &self.worker;
        let all_ended = async || {
            while worker.connections.len() > 0 {
                worker.connections.ended.notified().await;
            }
        };

        worker.is_closing.set(true);
        if timeout(DRAIN_GRACE, all_ended()).await.is_err() {
            worker.connections.finish_all();
        }

        if timeout(worker.shared.limits.drain, all_ended()).await.is_err() {
            tracing::warn!(
                worker = worker.index,
                connections = worker.connections.len(),
                "requests were still in flight at the end of the drain"
            );
        }

        worker.force_close.cancel();
    }
}
