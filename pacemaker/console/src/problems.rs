//! The problems of the cluster. Finding them means asking every pacemaker, so open pages share the result.

use std::time::Duration;

use common::api::cluster::STATUS;
use common::api::{ClusterStatus, NoQuery};
use common::rights::UserRole;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::api_calls::Visitor;

/// How long open pages reuse a result …
const NEW: Duration = Duration::from_secs(20);
/// … and how long pages do that are being loaded.
const NEWEST: Duration = Duration::from_secs(2);

/// The last result, and its time.
#[derive(Debug, Default)]
pub struct Problems(Mutex<Option<(Instant, Option<ClusterStatus>)>>);

/// The problems, if the visitor may see them.
pub(crate) async fn load(visitor: &Visitor) -> Vec<String> {
    let status = load_status(visitor).await;
    status.map_or_else(Vec::new, |status| status.problems)
}

/// The whole status, if the visitor may see it.
pub(crate) async fn load_status(visitor: &Visitor) -> Option<ClusterStatus> {
    let rights = visitor.rights().await;
    if !rights.is_ok_and(|rights| rights.everywhere(UserRole::Viewer)) {
        return None;
    }
    let max_age = if visitor.is_watching() { NEW } else { NEWEST };
    let mut found = visitor.console.problems.0.lock().await;
    if let Some((at, status)) = found.as_ref()
        && at.elapsed() < max_age
    {
        return status.clone();
    }
    let status = visitor.best_effort(visitor.get(&STATUS, (), &NoQuery {})).await;
    *found = Some((Instant::now(), status.clone()));
    status
}
