//! The TCP ports of applications: opens and closes them as the table says. All workers accept from each.

mod connection;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::TcpListener;
use tokio::task::spawn_local;
use tokio_util::task::AbortOnDropHandle;

use crate::connections::listen;
use crate::worker::{Shared, Worker};

/// The wait after a connection could not be accepted, for lack of room or descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// The shortest time between two warnings of a worker about a port. A busy port reaches its limit many times a second.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The open ports of one worker.
#[derive(Default)]
pub(crate) struct TcpPorts {
    listeners: RefCell<BTreeMap<u16, AbortOnDropHandle<()>>>,
    /// Each listener and connection has a clone, so the references count them.
    sockets: Rc<()>,
}

impl TcpPorts {
    /// Closes the ports that the table has dropped, and tries to open the missing ones. Connections continue.
    pub(crate) fn reconcile(&self, worker: &Rc<Worker>) {
        let shared = &worker.shared;
        let mut accept_tasks = self.listeners.borrow_mut();
        let mut shared_listeners = shared.tables.tcp_listeners();
        let table = worker.with_table(Arc::clone);

        let is_wanted = |port: &u16| table.ports.contains_key(port) && !shared.stop.is_cancelled();
        accept_tasks.retain(|port, _| is_wanted(port));
        shared_listeners.retain(|port, _| is_wanted(port));

        for port in table.ports.keys().copied().filter(is_wanted) {
            let Entry::Vacant(entry) = accept_tasks.entry(port) else {
                continue;
            };
            let is_first_attempt = !shared_listeners.contains_key(&port);
            match share_listener(shared, shared_listeners.entry(port).or_default(), port) {
                Ok(listener) => {
                    let task = accept(Rc::clone(worker), listener, port, Rc::clone(&self.sockets));
                    entry.insert(AbortOnDropHandle::new(spawn_local(task)));
                }
                Err(error) if is_first_attempt => {
                    tracing::error!(port, %error, "could not listen on the TCP port of an application: retrying");
                }
                Err(_) => {}
            }
        }
    }
}

/// Duplicates the listener of a port, and opens it first if no other worker has.
fn share_listener(
    shared: &Shared,
    shared_listener: &mut Option<std::net::TcpListener>,
    port: u16,
) -> io::Result<TcpListener> {
    let address = SocketAddr::new(shared.address, port);
    let silence_limit = Duration::from_secs(shared.limits.timeouts.silence.into());
    let bind = |address| listen::bind(address, 1, silence_limit);

    let listener = match shared_listener {
        Some(listener) => listener,
        None => shared_listener.insert(host::port::or_ipv4(address, bind)?.0.remove(0)),
    };
    TcpListener::from_std(listener.try_clone()?)
}

async fn accept(worker: Rc<Worker>, listener: TcpListener, port: u16, total_count: Rc<()>) {
    let tls = Arc::new(worker.shared.tls.config_without_http());
    let port_count = Rc::new(());
    let limit = worker.shared.limits.connections;
    let mut last_warning: Option<Instant> = None;
    loop {
        // These connections cannot be evicted, so they must leave room for HTTP and for other ports.
        let has_capacity = Rc::strong_count(&total_count) <= limit / 2 && Rc::strong_count(&port_count) <= limit / 3;
        let accepted = if has_capacity {
            listener.accept().await
        } else {
            Err(io::Error::other("the limit on TCP connections is reached"))
        };
        let (stream, remote) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                if last_warning.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) {
                    tracing::warn!(port, %error, "could not accept connections on a TCP port: retrying");
                    last_warning = Some(Instant::now());
                }
                host::delay(ACCEPT_RETRY).await;
                continue;
            }
        };

        let worker = Rc::clone(&worker);
        let tls = Arc::clone(&tls);
        let guards = (Rc::clone(&total_count), Rc::clone(&port_count), worker.connections.register_tunnel(&worker));
        spawn_local(host::bugs::contain(async move {
            let served = worker.force_close.run_until_cancelled(Box::pin(connection::serve(&worker, stream, tls)));
            if let Some(Err(error)) = served.await {
                tracing::debug!(%remote, %error, "a TCP connection failed");
            }
            drop(guards);
        }));
    }
}
