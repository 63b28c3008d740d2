//! The archived write-ahead log of a managed PostgreSQL server.

use common::api::backups::TestRestore;
use common::api::recovery::RecoveryView;
use common::digest::Digest;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::records::backups::{Backup, BackupLocation};

/// The archive of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Archive {
    /// Oldest first.
    pub chains: Vec<Chain>,
    /// The position at which the newest chain continues. None if it cannot be continued.
    pub head: Option<LogHead>,
    /// Why archiving fails.
    pub failure: Option<String>,
    /// When the leader last found that the server had deleted its log too early. None once someone has accepted that.
    pub gap: Option<Timestamp>,
    /// The last recovery.
    pub recovery: Option<RecoveryView>,
    /// The object that lists the chains, for a cluster that is restored from an older state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<BackupLocation>,
    /// The last test recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tested: Option<TestRestore>,
    /// The chains in which a file was found missing or damaged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damages: Vec<ChainDamage>,
}

/// The first file of a chain that could not be read. The later files stay, because the bucket may get it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainDamage {
    /// The beginning of the chain.
    pub chain_since: Timestamp,
    /// The number of files before that file.
    pub intact_files: usize,
    /// When the leader found the damage.
    pub at: Timestamp,
    /// True once someone has seen it.
    pub is_accepted: bool,
}

/// A base backup and the log that follows it, without a gap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chain {
    /// The major version of PostgreSQL.
    pub major: u32,
    /// The name of the application's database and of its owner.
    pub database: String,
    /// The base backup, then the log. They have no numbers. With each file, the times up to its `at` can be recovered.
    pub files: Vec<Backup>,
    /// The number of recent files that have not been merged yet.
    pub unmerged: usize,
}

/// The end of the archived log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogHead {
    /// The server's system identifier and timeline. Positions of different lineages are unrelated.
    pub lineage: String,
    /// The position after the last archived byte.
    pub position: u64,
    /// The digest of the last archived bytes. It differs on a server whose disk was reset to an earlier state.
    pub tail: Digest,
    /// The number of finished transactions. While this stays the same, the database has not changed.
    pub transactions: u64,
}

impl Archive {
    /// True if nothing was ever recorded.
    pub fn is_blank(&self) -> bool {
        *self == Self::default()
    }

    /// All stored files.
    pub fn files(&self) -> impl Iterator<Item = &Backup> {
        self.chains.iter().flat_map(|chain| &chain.files)
    }

    /// The files of a chain before the first file that is known to be lost.
    pub fn intact_files<'a>(&self, chain: &'a Chain) -> &'a [Backup] {
        self.damage_of(chain).and_then(|damage| chain.files.get(..damage.intact_files)).unwrap_or(&chain.files)
    }

    /// The damage that is known of a chain.
    pub fn damage_of(&self, chain: &Chain) -> Option<&ChainDamage> {
        self.damages.iter().find(|damage| damage.chain_since == chain.since())
    }

    /// The first lost file of each damaged chain.
    pub fn lost_files(&self) -> impl Iterator<Item = &Backup> {
        self.chains.iter().filter_map(|chain| chain.files.get(self.damage_of(chain)?.intact_files))
    }

    /// The chains whose base backup is not known to be lost, newest first.
    pub fn usable_chains(&self) -> impl Iterator<Item = &Chain> {
        self.chains.iter().rev().filter(|chain| !self.intact_files(chain).is_empty())
    }

    /// The recovery that is in progress.
    pub fn pending_recovery(&self) -> Option<&RecoveryView> {
        self.recovery.as_ref().filter(|recovery| recovery.backup.is_none() && recovery.failure.is_none())
    }

    /// The chain that can recover a time, without the files that are not needed for it.
    pub fn chain_to(&self, time: Timestamp) -> Option<Chain> {
        let mut chain = self.usable_chains().find(|chain| chain.since() <= time)?.clone();
        let last = chain.files.iter().position(|file| time <= file.at)?;
        chain.files.truncate(last.saturating_add(1));
        Some(chain)
    }
}

/// The size of a file of log when it is unpacked. No such file has 4 GiB, but format 7 recorded merged files as that
/// much too large.
pub fn unpacked_log_bytes(file: &Backup) -> u64 {
    (file.restored_size.unwrap_or_default() % (1 << 32)).max(file.content.size)
}

impl Chain {
    /// The size of its files when they are unpacked, as far as it is known.
    pub fn unpacked_bytes(&self) -> u64 {
        let Some((base, log)) = self.files.split_first() else {
            return 0;
        };
        let base_bytes = base.restored_size.unwrap_or_default().max(base.content.size);
        log.iter().map(unpacked_log_bytes).fold(base_bytes, u64::saturating_add)
    }

    /// The earliest time that it can recover.
    pub fn since(&self) -> Timestamp {
        self.files.first().map(|file| file.at).unwrap_or_default()
    }

    /// The latest time that it can recover.
    pub fn until(&self) -> Timestamp {
        self.files.last().map(|file| file.at).unwrap_or_default()
    }
}
