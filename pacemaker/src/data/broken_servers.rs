//! Decides whether a restore must begin with an empty server. The core's `broken_servers` has the steps that follow.

use std::io;
use std::time::Duration;

use common::id::ApplicationId;
use common::replication::START_EMPTY_FILE;
use futures_util::{StreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::command::{Command, EmptyServer};
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::data::restores::broken_servers;
use pacemaker_views::data::restores;
use tokio::net::TcpStream;

use super::restores::RestoreResource;
use super::{Attempt, BackupRunner};
use crate::services::{ServiceError, Transfer};

/// The time between two looks at the server.
const CHECK_INTERVAL: host::Interval = host::Interval::new("broken_server", Duration::from_secs(1));
/// The failures after which a server counts as broken: more than it has after an ordinary crash.
const FAILURES_MAX: u32 = 20;
/// The longest observation of a server that neither works nor fails, because it is starting or does not answer.
const OBSERVATION_MAX: Duration = Duration::from_secs(120);

impl BackupRunner {
    /// Sets the files of a managed server aside, if this order restores it and it keeps failing.
    pub(super) async fn empty_broken_server(&self, due: &DueOrder) -> io::Result<()> {
        let command =
            EmptyServer { application: due.application, service: due.service.clone(), order: due.order.order };

        // An earlier restore may still be giving the files back.
        if due.order.source().is_some() {
            let has_ended =
                |state: &State| (!restores::is_swapping_server(state, due.application, &due.service)).then_some(());
            // After a timeout, continue anyway: `replaceable_files` decides whether the files can be set aside.
            tokio::time::timeout(OBSERVATION_MAX, self.context.replica.wait_for(has_ended)).await.unwrap_or_default();
        }

        let files = self.context.read(|state| broken_servers::replaceable_files(state, &command));
        let Some((files, backup)) = files.zip(due.order.source()) else {
            return Ok(());
        };
        let observed = tokio::time::timeout(OBSERVATION_MAX, self.lasting_failure(due, files.application));
        let Ok(Some(reason)) = observed.await else {
            return Ok(());
        };

        // On a full disk, an empty server would not work either.
        self.check_capacity(&Attempt { due, tried: &mut Vec::new() }, backup, RestoreResource::Disk).await?;
        self.log(due, &format!("starting an empty server, and keeping the old files for a week: {reason}")).await;

        let directory = DueOrder { application: files.application, service: files.service, order: due.order.clone() };
        let args = ["load", "--keep", &due.order.loaded_number().to_string()];
        let input = stream::iter([empty_files().map(Into::into)]).boxed();
        self.run_task(Attempt { due: &directory, tried: &mut Vec::new() }, &args, input).await?;
        self.propose(Command::EmptyServer(command)).await
    }

    /// Watches a server. Returns its last error after `FAILURES_MAX` failures, or none as soon as it works.
    async fn lasting_failure(&self, due: &DueOrder, server: ApplicationId) -> Option<ServiceError> {
        let mut failures = 0;
        loop {
            let failure = match Transfer::new(due.application, &due.service, &self.context) {
                Ok(transfer) => {
                    let error = ServiceError::from(transfer.has_database().await.and(transfer.admit().await).err()?);
                    let is_server_fault = !matches!(error, ServiceError::NotReady(_)) && is_reachable(&transfer).await;
                    is_server_fault.then_some(error)
                }
                Err(error) => self.context.read(|state| restores::has_crashed(state, server)).then(|| error.into()),
            };

            failures += u32::from(failure.is_some());
            if failures == FAILURES_MAX {
                return failure;
            }
            host::delay(CHECK_INTERVAL.get()).await;
        }
    }
}

/// False if the fault may be in the network.
async fn is_reachable(transfer: &Transfer) -> bool {
    let Ok(address) = transfer.address() else {
        return false;
    };
    TcpStream::connect((address.hostname, address.port)).await.is_ok()
}

/// The files with which a server starts empty, as a tar archive.
fn empty_files() -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o600);
    header.set_size(0);
    archive.append_data(&mut header, START_EMPTY_FILE, io::empty())?;
    archive.into_inner()
}
