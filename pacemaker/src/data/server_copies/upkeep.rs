//! Brings copies to the new primary after a failover, and lets bases follow their archives.

use std::io;
use std::time::Duration;

use common::server_copies::{CopyDatabase, CopyList, CopyPurpose, CopyTask, NewCopy, SideDatabase};
use common::time::Span;
use pacemaker_core::State;
use pacemaker_core::lookups::copies;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::data::server_copies::{self, CopyHost};

use super::{FILES, ServerCopies, no_input};
use crate::data::BackupRunner;
use crate::data::client::output;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::services::ServiceError;

/// The time between two looks at the former primaries of a service. They may have been down at the last look.
const GATHER_INTERVAL: Duration = Duration::from_secs(600);
/// The pause after copies could not be fetched.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The time between two steps of a base.
const FOLLOW_INTERVAL: host::Interval = host::Interval::new("base", Duration::from_secs(600));
/// The age of the data to which a base advances by itself. It cannot go back, and most mistakes are noticed sooner.
const BASE_LAG: Span = Span::seconds(3_600);

/// The duty to keep the copies of a pair with its primary.
#[derive(Clone, Debug)]
pub(crate) struct CopyGathering(pub(crate) BackupRunner);

impl Duty for CopyGathering {
    type Key = (ServiceReference, CopyHost);
    type Task = (ServiceReference, CopyHost);
    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        server_copies::services_with_partners(state).into_iter().map(|key| (key.clone(), key)).collect()
    }

    async fn attempt(&self, (service, primary): &mut Self::Task) -> AttemptOutcome {
        let replica = &self.0.context.replica;
        let has_changed = |state: &State| {
            let host = server_copies::host_of(state, service.application, &service.service);
            (host != Some(*primary)).then_some(())
        };
        let round = async {
            let delay = match self.0.server_copies().gather(service, *primary).await {
                Ok(()) => GATHER_INTERVAL,
                Err(error) => {
                    tracing::info!(server = %primary.server, %error, "could not fetch copies from a former primary");
                    RETRY_DELAY
                }
            };
            host::delay(delay).await;
        };

        tokio::select! {
            biased;
            () = replica.wait_for(has_changed) => {}
            () = round => {}
        }
        AttemptOutcome::Done
    }
}

/// The duty to advance the bases that this leader has used.
#[derive(Clone, Debug)]
pub(crate) struct BaseFollowing(pub(crate) BackupRunner);

impl Duty for BaseFollowing {
    type Key = ();
    type Task = ();

    fn due(&mut self, _: &State) -> Vec<((), ())> {
        vec![((), ())]
    }

    async fn attempt(&self, (): &mut ()) -> AttemptOutcome {
        let bases = self.0.permits.bases.lock().clone();
        for (service, host) in bases {
            let has_base = self.0.server_copies().follow_archive(&service, host).await.unwrap_or_else(|error| {
                tracing::info!(server = %host.server, node = %host.node, %error, "could not advance a database's base");
                false
            });
            if !has_base {
                self.0.permits.bases.lock().remove(&(service, host));
            }
        }
        AttemptOutcome::RetryAfter(FOLLOW_INTERVAL.get())
    }
}

impl ServerCopies<'_> {
    /// Lists the copies on a primary. If it lacks `wanted`, first fetches what its partners have.
    pub(super) async fn list_with(
        &self,
        service: &ServiceReference,
        primary: CopyHost,
        wanted: SideDatabase,
    ) -> io::Result<CopyList> {
        let list = self.list_copies(primary).await?;
        let has_partners = self.runner.context.read(|state| !server_copies::partners(state, primary).is_empty());
        if list.has(wanted) || !has_partners {
            return Ok(list);
        }

        self.gather(service, primary).await?;
        self.list_copies(primary).await
    }

    /// Brings the listed copies of a service to its primary, before a former primary is forgotten.
    pub(crate) async fn gather_copies(&self, service: &ServiceReference) -> io::Result<()> {
        let ServiceReference { application, service: name } = service;
        let (primary, numbers) = self.runner.context.read(|state| {
            (
                server_copies::host_of(state, *application, name),
                server_copies::listed_numbers(state, *application, name),
            )
        });
        match primary {
            Some(primary) if !numbers.is_empty() => self.gather(service, primary).await,
            Some(_) | None => Ok(()),
        }
    }

    /// Moves the copies that the state knows from the partners of a primary to it.
    async fn gather(&self, service: &ServiceReference, primary: CopyHost) -> io::Result<()> {
        let _turn = self.runner.permits.gathering.acquire().await;
        for partner in self.runner.context.read(|state| server_copies::partners(state, primary)) {
            for (copy, bytes) in self.list_copies(partner).await?.copies {
                // In the other direction, this could delete the copy that a new primary has just got.
                let current = self
                    .runner
                    .context
                    .read(|state| server_copies::host_of(state, service.application, &service.service));
                if current != Some(primary) {
                    return Err(ServiceError::NotReady("its primary has just changed".to_owned()).into());
                }
                if self.runner.context.read(|state| is_needed(state, service, copy)) {
                    self.fetch_copy([partner, primary], copy, bytes).await?;
                }
            }
        }
        Ok(())
    }

    async fn fetch_copy(&self, [from, to]: [CopyHost; 2], copy: SideDatabase, bytes: u64) -> io::Result<()> {
        if !self.list_copies(to).await?.has(copy) {
            // Its files are not changed, so the name of its database is not needed.
            let target = CopyDatabase { copy, database: String::new() };
            let receive = CopyTask::Receive(NewCopy { target, bytes, purpose: CopyPurpose::Swap });
            let files = output(self.start_task(from, FILES, &CopyTask::Send(copy), no_input()).await?, |_| ());
            self.feed_task(to, FILES, &receive, files).await?;
        }
        self.copy_task(from, &CopyTask::Discard(copy)).await.map(drop)
    }

    /// Advances a base. Returns false if there is none.
    async fn follow_archive(&self, service: &ServiceReference, host: CopyHost) -> io::Result<bool> {
        let Some(base) = self.find_base(host, None).await? else {
            return Ok(false);
        };

        let archive = self.runner.archive(&(service.application, service.service.clone()));
        let latest = archive.chains.last().map(|chain| chain.until()).unwrap_or_default();
        let time = latest.min(self.runner.context.replica.now().before(BASE_LAG));
        if let Some(chain) = archive.chain_to(time) {
            self.advance_base(&base, &chain, time).await?;
        }
        Ok(true)
    }
}

/// True for a copy that users can see, or that the present order has made.
fn is_needed(state: &State, service: &ServiceReference, copy: SideDatabase) -> bool {
    let ServiceReference { application, service } = service;
    let order = copies::backups_of(state, *application, service).and_then(|backups| backups.wanted.as_ref());
    server_copies::listed_numbers(state, *application, service).contains(&copy.number())
        || order.is_some_and(|order| order.order == copy.number())
}
