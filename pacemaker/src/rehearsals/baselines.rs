//! The duty that stores the counts of each managed PostgreSQL's statements when the application's code has changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::id::{ApplicationId, ServiceName};
use pacemaker_core::State;
use pacemaker_views::rehearsals::statements::{RunningCode, recorded_databases, running_code};
use parking_lot::Mutex;

use crate::context::ClusterContext;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::leader::Leader;
use crate::services::schemas;
use crate::services::sleep::may_wake;

/// The delay after a server did not answer. Until it has its baseline, rehearsals try none of its statements.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// A database of an application.
type DatabaseKey = (ApplicationId, ServiceName);

/// Keeps the baselines of statements up to date.
#[derive(Clone)]
pub(crate) struct StatementBaselines {
    context: ClusterContext,
    leader: Leader,
    /// The code for which this leader has seen a baseline in each database.
    stored: Arc<Mutex<BTreeMap<DatabaseKey, RunningCode>>>,
}

impl StatementBaselines {
    pub(crate) fn new(context: ClusterContext, leader: Leader) -> Self {
        Self { context, leader, stored: Arc::default() }
    }
}

impl Duty for StatementBaselines {
    type Key = DatabaseKey;
    type Task = DatabaseKey;

    fn begin(&mut self, _term: u64) {
        self.stored = Arc::default();
    }

    fn due(&mut self, state: &State) -> Vec<(DatabaseKey, DatabaseKey)> {
        let mut stored = self.stored.lock();
        stored.retain(|(id, _), _| state.applications().contains_key(id));

        let outdated = recorded_databases(state).filter(|(key, code)| stored.get(key) != Some(code));
        outdated.map(|(key, _)| (key.clone(), key)).collect()
    }

    async fn attempt(&self, key: &mut DatabaseKey) -> AttemptOutcome {
        let (application, service) = &*key;
        let code = self.context.read(|state| {
            let record = state.applications().get(application).filter(|record| record.servers.contains_key(service))?;
            running_code(state, record)
        });
        let Some(code) = code else {
            return AttemptOutcome::Done;
        };

        // A new leader would otherwise wake every database.
        if may_wake(&self.leader, &self.context.replica, *application, service).await {
            return AttemptOutcome::RetryAfter(RETRY_DELAY);
        }
        if let Err(error) = schemas::store_baseline(*application, service, code, &self.context).await {
            tracing::debug!(%application, %service, %error, "could not store the counts of a database's statements");
            return AttemptOutcome::RetryAfter(RETRY_DELAY);
        }
        self.stored.lock().insert(key.clone(), code);
        AttemptOutcome::Done
    }
}
