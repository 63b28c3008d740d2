//! The HTTP router: forwards each request to an instance of the application that owns the hostname.
//!
//! ```text
//!              pacemaker ──watch──> table ──┬─> worker 0 ─┐
//!              pacemaker <─report── report <┼── worker 1  ├─> instances
//!  clients ──SO_REUSEPORT──────────────────>└── worker n ─┘
//! ```
//! Each worker is a thread with its own runtime, listeners and connections. A request stays on the thread that
//! accepted it, and takes a lock only for the limits in `rules` and `buffer`. The routing table is compiled outside the
//! workers and swapped atomically. The last table is on disk, so a router serves requests even after a restart without
//! any pacemaker.
//!
//! | task | where | input | output |
//! |---|---|---|---|
//! | workers | own threads | clients, tables | requests to instances, acknowledgements |
//! | table | caller's runtime | the routes watch | newer tables, the table file |
//! | certificates | caller's runtime | the certificates watch | newer certificates, their file |
//! | report | caller's runtime | acknowledgements, counts in flight | reports to the leader |
//! | supervisor | caller's runtime | shutdown, ended workers | [`Running::finished`] |
//! | sleep | caller's runtime | counts in flight | requests to hearts, which keep busy instances awake |
//! | access log | own thread | lines of requests | `access.log` |
//!
//! To read how a request travels, read `serve`, `connections::connection`, `http::protocol`, `http::proxy` and its
//! parts `prepared`, `admission`, `backends` and `outgoing`, then `upstream::exchange`, in this order.
//!
//! **Limit:** if no pacemaker has responded to a router for longer than the node's TTL, the router no longer counts as
//! live, and the cluster stops waiting for it. An instance may then be stopped, and eventually its port be reused,
//! while this router's table still names it. Before that, no port is reused until every live router has acknowledged a
//! table without it. A heart reuses the port that has been free for longest, out of four thousand, and a pooled
//! connection is never used for another instance. But when an old table leads to a new connection, nothing shows which
//! instance accepts it. The table's age is a metric, so a load balancer in front can exclude such a router.
//!
//! The router never decides what runs where, and changes a body only to compress it. It buffers a body only to spare
//! the application a slow visitor (`buffer`).

mod api;
mod buffer;
mod config;
mod connections;
mod cut_off;
mod http;
mod keep_awake;
mod random;
mod report;
mod rules;
mod serve;
mod start;
mod statistics;
mod table;
mod tcp;
mod upstream;
mod worker;

pub use crate::config::{
    ApiProxy, BufferLimits, Config, DEFAULT_CONNECTIONS_MAX, DEFAULT_PORT, ROUTER_SECRET_HEADER, WORKERS_MAX,
};
pub use crate::start::{Error, Running, run, start};
pub use common::network::{Network, NetworkError};
