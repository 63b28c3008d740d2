//! Makes a copy from files: from the base on the copy's node, from the archive, or from a running server.

use std::io;

use common::digest::Digest;
use common::server_copies::{
    BaseProgress, BaseStatus, CopyAccess, CopyPurpose, CopyReport, CopyTask, NewCopy, Recipient, Recovery,
    RecoveryInput,
};
use common::time::Timestamp;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::backups::archives::Chain;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::data::server_copies::{self, CopyHost};

use super::{FILES, ServerCopies, WantedCopy, needs_dump, no_input};
use crate::data::BackupRunner;
use crate::data::gzip::wrap_uncompressed;
use crate::services::{Content, ServiceError, Transfer};

/// The recovery of one copy.
pub(super) struct FileRecovery<'a> {
    pub(super) runner: &'a BackupRunner,
    pub(super) due: &'a DueOrder,
    pub(super) wanted: WantedCopy<'a>,
    /// The service that the files are from.
    pub(super) origin: ServiceReference,
    /// The major version of the server that gets the copy.
    pub(super) major: u32,
}

impl FileRecovery<'_> {
    /// Makes the copy. Fails as `Unsupported` if the data must come as a dump.
    pub(super) async fn run(&self, new: &NewCopy) -> io::Result<CopyReport> {
        if matches!(self.wanted.source.place, BackupLocation::ServerOf(_)) {
            return self.copy_running_server(new).await;
        }

        let time = self.wanted.source.at;
        let chain = self.runner.chain_to(&self.origin, time).await?;
        // The base may take long, and fail.
        let _in_use = self.runner.packages.in_use.keep(&chain.files);
        self.check_major(chain.major)?;
        let new = &NewCopy { bytes: chain.unpacked_bytes(), ..new.clone() };

        if let Some(base) = self.base(new.bytes).await
            && let Some(report) = self.clone_base(new, base, &chain, time).await?
        {
            return Ok(report);
        }
        let recovery = self.recovery(new, &chain.database, RecoveryInput::Archive(time));
        self.recover(FILES, recovery, self.runner.read_files(chain.files)).await
    }

    /// Copies the data that a server has now.
    async fn copy_running_server(&self, new: &NewCopy) -> io::Result<CopyReport> {
        let runner = self.runner;
        let transfer = Transfer::new(self.origin.application, &self.origin.service, &runner.context)?;
        let server = transfer.live_server().await?;
        self.check_major(server.major().await?)?;
        if server.has_unlogged_tables().await? {
            return Err(needs_dump("the database has unlogged tables"));
        }
        let new = &NewCopy { bytes: server.bytes().await?, ..new.clone() };

        if runner.context.read(|state| server_copies::is_template(state, self.origin.application)) {
            let cloned = Box::pin(self.clone_template(new, &transfer)).await;
            if let Some(report) = self.unless_base_failed(cloned).await? {
                return Ok(report);
            }
        } else if let Some(base) = self.base(new.bytes).await
            && let Some(chain) = runner.chain_to_present(&self.origin).await
            && let Some(report) = self.clone_base(new, base, &chain, chain.until()).await?
        {
            return Ok(report);
        }

        let recovery = self.recovery(new, server.database(), RecoveryInput::BaseBackup);
        self.recover(FILES, recovery, base_backup(&transfer).await?).await
    }

    /// Clones the base of a template, which is a base backup of its server. None if the node has no space for a base.
    async fn clone_template(&self, new: &NewCopy, transfer: &Transfer) -> io::Result<Option<CopyReport>> {
        let Some(host) = self.base_host() else {
            return Ok(None);
        };
        let copies = self.runner.server_copies();
        let server = transfer.live_server().await?;
        let permit = self.runner.permits.template_base(host);
        let turn = permit.acquire().await;

        // A node wants a base from the second request on. A template is there to be cloned, so it does not wait.
        let base = match copies.find_base(host, Some(new.bytes)).await? {
            Some(base) => Some(base),
            None => copies.find_base(host, Some(new.bytes)).await?,
        };
        let Some(base) = base else {
            return Ok(None);
        };

        // With the earliest time, the replay stops at the end of the base backup.
        let chain = Digest::of(server.fingerprint().await?.as_bytes());
        let progress = BaseProgress { chain, read_until: Timestamp(0), time: Timestamp(0) };
        if base.progress.as_ref() != Some(&progress) {
            self.runner.log(self.due, "making a base, from which this copy and later ones are cloned").await;
            server.freeze().await?;
            let task = CopyTask::AdvanceBase { major: self.major, from: None, to: progress.clone() };
            copies.feed_task(host, CopyAccess::Base, &task, base_backup(transfer).await?).await?;
        }
        drop(turn);

        let recovery = self.recovery(new, server.database(), RecoveryInput::Base(progress));
        self.recover(CopyAccess::Files { base_of: Some(host.server) }, recovery, no_input()).await.map(Some)
    }

    fn check_major(&self, major: u32) -> io::Result<()> {
        if major == self.major {
            return Ok(());
        }
        Err(needs_dump(format!("it is from PostgreSQL {major}, and the server runs {}", self.major)))
    }

    /// The origin's server, with the node of the copy.
    fn base_host(&self) -> Option<CopyHost> {
        let ServiceReference { application, service } = &self.origin;
        let server = self.runner.context.read(|state| server_copies::host_of(state, *application, service))?;
        Some(CopyHost { node: self.wanted.host.node, ..server })
    }

    /// The origin's base on the node of the copy, if it has one or should get one.
    async fn base(&self, bytes: u64) -> Option<Base> {
        let host = self.base_host()?;
        let wanted_bytes = (self.wanted.purpose != CopyPurpose::Test).then_some(bytes);
        let base = self.runner.server_copies().find_base(host, wanted_bytes).await.unwrap_or_else(|error| {
            tracing::info!(server = %host.server, node = %host.node, %error, "could not look for a base of a database");
            None
        })?;
        self.runner.permits.bases.lock().insert((self.origin.clone(), host));
        Some(base)
    }

    /// Clones the base as of a time. None if it is past that time, or does not work: it is only a cache.
    async fn clone_base(
        &self,
        new: &NewCopy,
        base: Base,
        chain: &Chain,
        time: Timestamp,
    ) -> io::Result<Option<CopyReport>> {
        let access = CopyAccess::Files { base_of: Some(base.host.server) };
        let cloned = async {
            let Some(progress) = self.runner.server_copies().advance_base(&base, chain, time).await? else {
                return Ok(None);
            };
            let recovery = self.recovery(new, &chain.database, RecoveryInput::Base(progress));
            self.recover(access, recovery, no_input()).await.map(Some)
        };

        self.unless_base_failed(cloned.await).await
    }

    /// Logs the failure of a base, and returns none, so that the copy is made without the base.
    async fn unless_base_failed(&self, cloned: io::Result<Option<CopyReport>>) -> io::Result<Option<CopyReport>> {
        match cloned {
            Err(error) if error.kind() != io::ErrorKind::Unsupported => {
                let reason = ServiceError::from(error);
                self.runner.log(self.due, &format!("could not use the base, so copying everything: {reason}")).await;
                Ok(None)
            }
            cloned => cloned,
        }
    }

    fn recovery(&self, new: &NewCopy, original: &str, input: RecoveryInput) -> Recovery {
        let due = self.due;
        let recipient = if self.origin.application == due.application && self.origin.service == due.service {
            Recipient::Original
        } else if self.runner.context.read(|state| server_copies::is_for_scrubbing(state, due.application)) {
            Recipient::Preview
        } else {
            Recipient::Other
        };
        Recovery { new: new.clone(), major: self.major, original: original.to_owned(), input, recipient }
    }

    async fn recover(&self, access: CopyAccess, recovery: Recovery, files: Content) -> io::Result<CopyReport> {
        let output = self
            .runner
            .server_copies()
            .feed_task(self.wanted.host, access, &CopyTask::Recover(recovery), files)
            .await?;
        if !output.warnings.is_empty() {
            self.runner.log(self.due, output.warnings.trim_end()).await;
        }
        output.parse()
    }
}

/// The files of a running server, and the log that makes them consistent.
async fn base_backup(transfer: &Transfer) -> io::Result<Content> {
    let reader = transfer.wal_reader().await?;
    reader.retain_for_session().await?;
    let (files, _) = reader.base().await?;
    Ok(wrap_uncompressed(files))
}

/// The base of a server on a node.
pub(super) struct Base {
    host: CopyHost,
    /// None if it does not exist yet.
    progress: Option<BaseProgress>,
}

impl ServerCopies<'_> {
    /// The base on a node, if there is one. If a user wants a copy of `wanted_bytes`, it may also be a new one.
    pub(super) async fn find_base(&self, host: CopyHost, wanted_bytes: Option<u64>) -> io::Result<Option<Base>> {
        let task = CopyTask::DescribeBase { wanted_bytes };
        Ok(match self.feed_task(host, CopyAccess::Base, &task, no_input()).await?.parse()? {
            BaseStatus::Unwanted => None,
            BaseStatus::Wanted => Some(Base { host, progress: None }),
            BaseStatus::Present(progress) => Some(Base { host, progress: Some(progress) }),
        })
    }

    /// Replays a chain in a base up to a time. Returns its progress, or none if it is already past that time.
    pub(super) async fn advance_base(
        &self,
        base: &Base,
        chain: &Chain,
        time: Timestamp,
    ) -> io::Result<Option<BaseProgress>> {
        let Some(first) = chain.files.first() else {
            return Ok(None);
        };
        let to = BaseProgress { chain: first.content.digest.clone(), read_until: chain.until(), time };
        match &base.progress {
            Some(progress) if progress.time > time => return Ok(None),
            Some(progress) if *progress == to => return Ok(Some(to)),
            Some(_) | None => {}
        }

        let from = base.progress.clone().filter(|progress| progress.chain == to.chain);
        let files = match &from {
            // A large piece of log is split into files of the same time, so the last one that was read is repeated.
            Some(from) => chain.files.iter().skip(1).filter(|file| file.at >= from.read_until).cloned().collect(),
            None => chain.files.clone(),
        };
        let task = CopyTask::AdvanceBase { major: chain.major, from, to: to.clone() };
        self.feed_task(base.host, CopyAccess::Base, &task, self.runner.read_files(files)).await?;
        Ok(Some(to))
    }
}
