//! The route at which pacemakers ask for the versions of a tool, so that a plan can show exact numbers.
//!
//! The first listing installs the installer, so it runs in the background, and callers repeat their request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use common::api::runtimes::{ToolVersions, VERSIONS_HERE};
use common::toolchain::{Tool, range};
use tokio::sync::{Mutex, watch};

use crate::instances::execute::Executor;
use crate::toolchains::list_versions;

/// The longest wait before a response.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The time for which a listing answers all requests. It also limits the work that a viewer can cause.
const LISTING_TTL: Duration = Duration::from_mins(5);

/// The latest listing of each tool, with the time of its start.
type Listings = Arc<Mutex<BTreeMap<&'static str, (Instant, watch::Receiver<ToolVersions>)>>>;

pub(super) fn routes(executor: Executor) -> Router {
    Router::new().route(&format!("{VERSIONS_HERE}/{{name}}"), get(versions)).with_state((executor, Listings::default()))
}

async fn versions(
    State((executor, listings)): State<(Executor, Listings)>,
    Path(name): Path<String>,
) -> Result<Json<ToolVersions>, StatusCode> {
    let tool = Tool::find(&name).ok_or(StatusCode::NOT_FOUND)?;
    let mut listing = {
        let mut listings = listings.lock().await;
        listings.retain(|_, (started, listing)| started.elapsed() < LISTING_TTL || !listing.borrow().is_finished);
        let (_, listing) = listings.entry(tool.name).or_insert_with(|| (Instant::now(), start(&executor, tool)));
        listing.clone()
    };

    // After a timeout, the default says that the listing has not finished, so the caller asks again.
    let finished =
        tokio::time::timeout(WAIT_MAX, listing.wait_for(|listing| listing.is_finished)).await.ok().and_then(Result::ok);
    Ok(Json(finished.as_deref().cloned().unwrap_or_default()))
}

fn start(executor: &Executor, tool: &'static Tool) -> watch::Receiver<ToolVersions> {
    let (sender, receiver) = watch::channel(ToolVersions::default());
    let heart = executor.clone();
    executor.spawn(async move {
        let versions = list_versions(&heart, tool, None).await;
        sender.send_replace(ToolVersions {
            is_finished: true,
            versions: versions.iter().map(|version| range::dotted(version)).collect(),
        });
    });
    receiver
}
