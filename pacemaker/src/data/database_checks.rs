//! Looks after each database: asks whether it still exists, ends the statements that killed processes have left, and
//! updates its read-only account.

use std::io;
use std::time::Duration;

use common::id::{ApplicationId, ServiceName};
use common::time::Span;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordDropped};
use pacemaker_core::data::restores::dropped::last_order_if_idle;
use pacemaker_core::lookups::copies;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::data::restores::dropped;
use pacemaker_views::managed_servers::sleep::sleeps_whenever_idle;

use super::BackupRunner;
use super::client::result;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::services::sleep::KnownSleep;
use crate::services::{Transfer, read_only};

/// The time between two checks of a database. Each costs a connection.
const CHECK_INTERVAL: host::Interval = host::Interval::new("database_check", Duration::from_secs(30));
/// The time between two checks while the database is missing, and after a failed job, whose release command may have
/// been killed.
const SHORT_INTERVAL: Duration = Duration::from_secs(2);
/// The time after a failed job in which its processes have ended.
const AFTER_FAILURE: Span = Span::seconds(15);

/// The duty to check databases.
#[derive(Clone, Debug)]
pub(crate) struct DatabaseChecks(pub(crate) BackupRunner);

/// A database, and the time until it is checked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DatabaseCheck {
    application: ApplicationId,
    service: ServiceName,
    /// Part of the key, so that an urgent check starts even while an ordinary check is still waiting.
    delay: Duration,
}

impl Duty for DatabaseChecks {
    type Key = DatabaseCheck;
    type Task = DatabaseCheck;

    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<(DatabaseCheck, DatabaseCheck)> {
        let recently_failed = dropped::recently_failed(state, AFTER_FAILURE, wall_clock());
        let checks = dropped::sql_databases(state).filter_map(|(application, service)| {
            let has_failed = recently_failed.contains(&application);
            if sleeps_whenever_idle(state, application, service) && !has_failed {
                return None;
            }

            let is_urgent = has_failed || copies::is_dropped(state, application, service);
            let delay = if is_urgent { SHORT_INTERVAL } else { CHECK_INTERVAL.get() };
            Some(DatabaseCheck { application, service: service.clone(), delay })
        });
        checks.map(|check| (check.clone(), check)).collect()
    }

    async fn attempt(&self, check: &mut DatabaseCheck) -> AttemptOutcome {
        let DatabaseCheck { application, service, delay } = check;
        host::delay(*delay).await;
        if *delay != SHORT_INTERVAL && self.0.known_sleep(*application, service).await != KnownSleep::Awake {
            return AttemptOutcome::Done;
        }
        if let Err(error) = self.check(*application, service).await {
            tracing::debug!(%application, %service, %error, "could not check a database");
        }

        // Each attempt to connect to a missing database would add an error to its server's log.
        let context = &self.0.context;
        if context.read(|state| copies::is_dropped(state, *application, service)) {
            return AttemptOutcome::Done;
        }

        let database = ServiceReference { application: *application, service: service.clone() };
        if let Err(error) = read_only::update(context, &database).await {
            tracing::debug!(%application, %service, %error, "could not update a read-only account");
        }
        AttemptOutcome::Done
    }
}

impl DatabaseChecks {
    async fn check(&self, application: ApplicationId, service: &ServiceName) -> io::Result<()> {
        let runner = &self.0;
        let context = &self.0.context;
        let transfer = Transfer::new(application, service, context)?;

        if let Some(last_order) = context.read(|state| last_order_if_idle(state, application, service)) {
            let is_dropped = !transfer.has_database().await?;
            if is_dropped != context.read(|state| copies::is_dropped(state, application, service)) {
                // The advised restore takes the end of the archive, which should have the last writes.
                let key = (application, service.clone());
                if let Err(error) = runner.archive_until(&key, context.replica.now()).await {
                    tracing::warn!(
                        %application,
                        %service,
                        %error,
                        "could not archive the last log of a dropped database"
                    );
                }
                let record = RecordDropped { application, service: service.clone(), last_order, is_dropped };
                runner.propose(Command::RecordDropped(record)).await?;
            }
        }

        let server = context.read(|state| state.applications().get(&application)?.servers.get(service).copied());
        if let Some(server) = server
            && transfer.has_unwatched_statement().await?
        {
            let port = transfer.address()?.port.to_string();
            let outcome = runner.server_command(server, &["end-abandoned", &port]).await?.finish().await;
            result(&outcome.end, &outcome.errors)?;
        }
        Ok(())
    }
}
