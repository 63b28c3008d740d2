//! Makes a copy live. The slow work comes first, while production runs.
//!
//! ```text
//! prepare ─► switch ─► the standby stops ─► the old log is archived ─► clients wait ─► exchange ─► the server answers
//! ```

use std::io;
use std::time::Duration;

use common::server_copies::{CopyDatabase, CopyPurpose, CopyReport, CopyTask, FileSwap, NewCopy, SideDatabase};
use common::size::ByteSize;
use common::time::Span;
use pacemaker_core::command::{Command, StepExchange};
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::records::backups::orders::ExchangeStage;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::data::server_copies::{self, CopyHost};
use tokio::time::timeout;

use super::ServerCopies;
use super::loading::DumpLoad;
use crate::data::held_clients::{HeldClients, current_assignments};
use crate::services::{ServiceError, Transfer};

/// The longest wait for running transactions. Their writes are about to be replaced, but their requests would fail.
const TRANSACTIONS_TIMEOUT: Duration = Duration::from_millis(700);
/// The longest wait for the last log of the old data. The replaced files have it too.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for a standby to stop. One that does not answer is not waited for.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for the server to answer with its new data.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const START_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The speed at which a standby is assumed to be copied: that of a gigabit network.
const STANDBY_BYTES_PER_SECOND: u64 = 100_000_000;
/// The time that a standby needs in addition, to start and to be confirmed.
const STANDBY_START_SECONDS: u64 = 5;

impl ServerCopies<'_> {
    /// Makes a copy live, and returns the size of the replaced data. None if the copy is a database inside the live
    /// server that could not be converted, which its provider must swap.
    pub(in crate::data) async fn swap_copy(
        &self,
        due: &DueOrder,
        host: CopyHost,
        swap: FileSwap,
    ) -> Result<Option<u64>, ServiceError> {
        let service = ServiceReference { application: due.application, service: due.service.clone() };
        let transfer = Transfer::new(due.application, &due.service, &self.runner.context)?;
        let mut list = match self.list_with(&service, host, swap.from).await {
            // An earlier attempt may have exchanged the files.
            Err(error) if self.runner.is_loaded(due) => return Err(interrupted(error)),
            list => list?,
        };

        if list.last_swap != Some(swap) {
            match Box::pin(self.convert_side_databases(due, host, &transfer, swap.from)).await {
                Ok(false) => {}
                Ok(true) => list = self.list_copies(host).await?,
                Err(error) if list.has(swap.from) => return Err(error.into()),
                Err(error) => self.runner.log(due, &format!("warning: {error}")).await,
            }
            if !list.has(swap.from) {
                return Ok(None);
            }
            self.prepare_copy(due, host, &transfer, swap).await?;
        }

        self.runner.switch(due).await?;
        self.step_exchange(due, ExchangeStage::Unpaired).await?;
        let exchanged = Box::pin(self.exchange(due, host, &transfer, swap)).await;
        let replaced = match exchanged {
            Ok(Some(replaced)) => replaced,
            Ok(None) => {
                let reason = "its server did not start with the new data, and has its old data again: \
                    the server's log has the reason";
                return Err(ServiceError::Undone(reason.to_owned()));
            }
            Err(error) => {
                self.step_exchange(due, ExchangeStage::Unpaired).await.map_err(interrupted)?;
                // Only the machine knows whether the files were exchanged.
                let is_untouched = self.list_copies(host).await.is_ok_and(|list| list.last_swap != Some(swap));
                return Err(if is_untouched { error.into() } else { interrupted(error) });
            }
        };

        self.await_new_data(due, &transfer).await;
        let bytes = list.copies.iter().find(|(copy, _)| *copy == swap.from).map_or(replaced.bytes, |(_, bytes)| *bytes);
        self.report_missing_standby(due, host, bytes).await;
        Ok(Some(replaced.bytes))
    }

    /// Ends the hold of an attempt whose leader has died. This attempt may have to wait, and prepares the copy again.
    pub(in crate::data) async fn release_clients(&self, due: &DueOrder) -> io::Result<()> {
        let stage =
            self.runner.context.read(|state| state.applications().get(&due.application)?.exchange_stage(&due.service));
        if stage != Some(ExchangeStage::Holding) {
            return Ok(());
        }
        self.step_exchange(due, ExchangeStage::Unpaired).await
    }

    async fn prepare_copy(
        &self,
        due: &DueOrder,
        host: CopyHost,
        transfer: &Transfer,
        swap: FileSwap,
    ) -> io::Result<()> {
        let live = transfer.live_server().await?;
        if let Some(name) = live.foreign_database().await? {
            return Err(io::Error::other(format!(
                "its server has another database, `{name}`, which would be replaced too: move it to a service of its own"
            )));
        }

        let task = CopyTask::Prepare { swap, database: live.database().to_owned() };
        let script = live.script_before_swap(swap.from).await?;
        // This checkpoint leaves little for the one that precedes the exchange.
        let (prepared, flushed) = tokio::join!(self.script_task(due, host, &task, &script), live.checkpoint());
        prepared.and(flushed)
    }

    async fn step_exchange(&self, due: &DueOrder, stage: ExchangeStage) -> io::Result<()> {
        let step =
            StepExchange { application: due.application, service: due.service.clone(), order: due.order.order, stage };
        self.runner.propose(Command::StepExchange(step)).await
    }

    /// Returns the report of the replaced data, or none if the node has undone the exchange.
    async fn exchange(
        &self,
        due: &DueOrder,
        host: CopyHost,
        transfer: &Transfer,
        swap: FileSwap,
    ) -> io::Result<Option<CopyReport>> {
        let task = CopyTask::Exchange(swap);
        if self.list_copies(host).await?.last_swap == Some(swap) {
            return self.copy_task(host, &task).await?.parse();
        }
        if self.runner.copy_host(due) != Some(host) {
            return Err(ServiceError::NotReady("its primary has just changed".to_owned()).into());
        }

        let live = transfer.live_server().await?;
        // The primary itself refuses to pause before its standby has stopped. Clients should not wait for that.
        timeout(STANDBY_TIMEOUT, live.wait_without_standby()).await.unwrap_or(Ok(()))?;
        self.archive_last_log(due).await;
        live.checkpoint().await?;

        self.step_exchange(due, ExchangeStage::Holding).await?;
        let clients = HeldClients {
            leader: self.runner.leader.clone(),
            assignments: self.runner.context.read(current_assignments),
        };
        clients.wait(async { Ok(live.client()) }, TRANSACTIONS_TIMEOUT).await;

        let (exchanged, replaced) = tokio::join!(self.copy_task(host, &task), live.replace_old_supervisor());
        exchanged.or_else(|error| replaced.and(Err(error)))?.parse()
    }

    /// Completes the archive of the old data.
    async fn archive_last_log(&self, due: &DueOrder) {
        let key = (due.application, due.service.clone());
        let archived =
            timeout(ARCHIVE_TIMEOUT, self.runner.archive_until(&key, self.runner.context.replica.now())).await;
        if let Err(error) = archived.map_err(io::Error::from).flatten() {
            self.runner
                .log(due, &format!("warning: could not archive the last changes of the replaced data: {error}"))
                .await;
        }
    }

    /// Waits until the application can log in. The data is live whatever happens, so a failure is only reported.
    async fn await_new_data(&self, due: &DueOrder, transfer: &Transfer) {
        let mut last_error = None;
        let admitted = timeout(START_TIMEOUT, async {
            while let Err(error) = transfer.admit().await {
                last_error = Some(error);
                host::delay(START_POLL_INTERVAL).await;
            }
        });

        let failure = match admitted.await {
            Ok(()) => transfer.create_extensions().await.err().map(|error| error.to_string()),
            Err(timed_out) => {
                let reason = last_error.unwrap_or_else(|| timed_out.into());
                Some(format!("the new data is in place, but its server does not answer yet: {reason}"))
            }
        };
        if let Some(failure) = failure {
            self.runner.log(due, &format!("warning: {failure}")).await;
        }
    }

    async fn report_missing_standby(&self, due: &DueOrder, host: CopyHost, bytes: u64) {
        let has_standby = self.runner.context.read(|state| {
            state.applications().get(&host.server).is_some_and(|server| server.wanted_standby().is_some())
        });
        if has_standby {
            let time = Span::seconds(STANDBY_START_SECONDS + bytes / STANDBY_BYTES_PER_SECOND).rounded();
            let line = format!(
                "`{}` has no standby until its {} are copied again, which takes about {time} on a gigabit network",
                due.service,
                ByteSize(bytes)
            );
            self.runner.log(due, &line).await;
        }
    }

    /// Turns the copies that format 7 has stored inside the live server into servers, because a swap would take them
    /// away with it. `last` comes last, so that it can be swapped in place after a failure. True if there were any.
    async fn convert_side_databases(
        &self,
        due: &DueOrder,
        host: CopyHost,
        transfer: &Transfer,
        last: SideDatabase,
    ) -> io::Result<bool> {
        let listed =
            self.runner.context.read(|state| server_copies::listed_numbers(state, due.application, &due.service));
        let mut databases = transfer.live_server().await?.side_databases().await?;
        databases.retain(|(copy, _)| listed.contains(&copy.number()));
        databases.sort_by_key(|(copy, _)| *copy == last);

        for (copy, name) in &databases {
            self.runner.log(due, &format!("moving the database `{name}` out of the live server")).await;
            if let Err(error) = Box::pin(self.convert(due, host, transfer, (*copy, name))).await {
                self.copy_task(host, &CopyTask::Discard(*copy)).await?;
                return Err(io::Error::other(format!(
                    "could not move `{name}` out of the live server: {error}\n\
                     It is a copy or replaced data, which `pm service backup --delete` deletes"
                )));
            }
            transfer.discard(*copy).await?;
        }
        Ok(!databases.is_empty())
    }

    async fn convert(
        &self,
        due: &DueOrder,
        host: CopyHost,
        transfer: &Transfer,
        (copy, name): (SideDatabase, &str),
    ) -> io::Result<()> {
        let live = transfer.live_server().await?;
        let new = NewCopy {
            target: CopyDatabase { copy, database: live.database().to_owned() },
            bytes: live.size_of(name).await?,
            purpose: CopyPurpose::Swap,
        };
        let last_statements = live.statements_after_conversion(name).await?;

        let dump = self.runner.dump_database(host.server, transfer, name).await?;
        DumpLoad { runner: self.runner, due, host, new, is_schema_only: false }
            .run(dump, last_statements)
            .await
            .map(drop)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "as `map_err` gives it")]
fn interrupted(error: io::Error) -> ServiceError {
    ServiceError::Interrupted(error.to_string())
}
