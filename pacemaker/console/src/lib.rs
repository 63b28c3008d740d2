//! The web pages of a cluster, served by every pacemaker as a client of its own API.
//!
//! ```text
//! browser ─► guard (origin, policy) ─► page or form ─► API calls (as the visitor) ─► HTML
//!                                        └─ while it is open: its changed parts, as events
//! ```
//! The console decides on appearance and wording only; the API checks rights and input, and makes the changes. Each
//! page is a file in `pages/` with its forms. The templates escape all text that comes from users, applications or
//! nodes, and none of it is put into scripts or styles.

mod api_calls;
mod assets;
mod commands;
mod fields;
mod follow;
mod full_disks;
mod graph;
mod guard;
mod icons;
mod instance_lines;
mod labels;
mod output;
mod page;
mod pages;
mod problems;
mod remedies;
mod rights;
mod schedule;
mod screen;
mod session;
mod start_command;
mod tails;
mod tickets;
mod visitor_connection;

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse as _, Response};
use common::id::Generation;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tower_http::compression::CompressionLayer;

pub use crate::api_calls::LocalRead;
pub use crate::problems::Problems;
pub use crate::tails::Tails;
pub use crate::tickets::Tickets;
pub use common::manual::Manual;

/// What the pages need from their pacemaker.
pub struct Console {
    /// The pacemaker's API.
    pub api: Router,
    /// Notifies of each change to the state.
    pub changes: watch::Receiver<Generation>,
    /// True if this pacemaker knows of a leader.
    pub has_leader: Box<dyn Fn() -> bool + Send + Sync>,
    /// The manual.
    pub manual: Manual,
    /// The cached problems of the cluster.
    pub problems: Problems,
    /// Closes the connections of open pages.
    pub shutdown: CancellationToken,
    /// True if the pacemaker serves HTTPS only.
    pub has_tls: bool,
    /// The logs that open pages follow.
    pub tails: Tails,
    /// The tickets that sign in browsers opened by `pm`.
    pub tickets: Arc<Tickets>,
    /// Limits concurrent requests to the identity provider.
    pub logins: Semaphore,
}

/// The most concurrent [logins](Console::logins): enough for a company at nine in the morning.
pub const LOGINS_MAX: usize = 16;

common::debug_fields!(Console);

/// The routes of all pages, without a fallback.
pub fn routes(console: Console) -> Router {
    let console = Arc::new(console);
    pages::routes()
        .layer(from_fn_with_state(Arc::clone(&console), page::freshness::refuse_outdated))
        .merge(assets::routes())
        .layer(from_fn_with_state(Arc::clone(&console), guard::check_request))
        .layer(CompressionLayer::new())
        .with_state(console)
}

/// The page for an address that does not exist.
pub fn not_found() -> Response {
    guard::add_headers(api_calls::Refusal::no_such_page().into_response())
}
