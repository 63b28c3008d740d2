//! The tasks with which the leader works on the copies of a managed PostgreSQL, each of which is a server of its own.
//!
//! ```text
//! a dump:                    Create ─► Serve and Client ─► Finish ─┐
//! the archive, or a server:  Recover ──────────────────────────────┴─► a copy ─► Prepare ─► Exchange ─► it is live
//! ```
//! A task is the only argument of `pm server copy`, as JSON. `docs/development/data-internals.md` explains the design.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::id::ApplicationId;
use crate::time::Timestamp;

/// The exit code of a task that has stopped to leave the disk's reserve free.
pub const EXIT_NO_SPACE: u8 = 28;
/// The exit code of a task that cannot use another server's files, so that the data must come as a dump.
pub const EXIT_NEEDS_DUMP: u8 = 3;

/// Data next to the live data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SideDatabase {
    /// Loaded under this number, at least in part.
    Loaded(u64),
    /// Live until this order.
    Kept(u64),
}

impl SideDatabase {
    /// The number of the order that has put it there.
    pub const fn number(self) -> u64 {
        match self {
            Self::Loaded(number) | Self::Kept(number) => number,
        }
    }
}

/// The part of a managed server's copies that its one-off command sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CopyAccess {
    /// The files and sockets of all copies.
    Files {
        /// The server whose base it may read.
        base_of: Option<ApplicationId>,
    },
    /// Only the server's base, which it may change.
    Base,
    /// Only the sockets, at which running copies admit the application's account.
    Sockets,
}

/// One step of the work on copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyTask {
    /// Prints a [`CopyList`].
    List,
    /// Creates an incomplete copy with an empty server. Reads a [`CopyScript`].
    Create {
        /// The copy.
        new: NewCopy,
        /// The options of `initdb` that give it the locale of the live server.
        locale: Vec<String>,
    },
    /// Prints a line once the copy is running, and ends when it has stopped for lack of use.
    Serve(CopyDatabase),
    /// Runs a task of the service's client on a running copy.
    Client {
        /// The copy.
        target: CopyDatabase,
        /// The client's task and its options.
        arguments: Vec<String>,
    },
    /// Completes a copy that a dump was loaded into. Reads a [`CopyScript`], and prints a [`CopyReport`].
    Finish(CopyDatabase),
    /// Makes a complete copy from the files of a server. Reads an archive unless it uses a base, and prints a
    /// [`CopyReport`].
    Recover(Recovery),
    /// Does the slow work before a swap. Reads a [`CopyScript`].
    Prepare {
        /// The swap.
        swap: FileSwap,
        /// The application's database.
        database: String,
    },
    /// Exchanges a prepared copy with the live data, unless that was done. Prints a [`CopyReport`] of the old data,
    /// or `null` if the server did not start with the new data, and has its old data again.
    Exchange(FileSwap),
    /// Deletes a copy, complete or not.
    Discard(SideDatabase),
    /// Writes the files of a copy for [`Self::Receive`].
    Send(SideDatabase),
    /// Reads the files of a copy that was on another node.
    Receive(NewCopy),
    /// Puts all copies into the server's own directory, so that they move with it.
    LeaveRoom,
    /// Prints a [`BaseStatus`].
    DescribeBase {
        /// The size of the copy that is about to be made, if a user wants one.
        wanted_bytes: Option<u64>,
    },
    /// Reads files of the archive, and replays them in the base up to a time.
    AdvanceBase {
        /// The major version of the archive.
        major: u32,
        /// The progress that the base must have beforehand; none to replace it.
        from: Option<BaseProgress>,
        /// Its progress afterwards.
        to: BaseProgress,
    },
}

/// A copy that is about to be made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewCopy {
    /// Its name, and the name of its database.
    pub target: CopyDatabase,
    /// The expected size of its data.
    pub bytes: u64,
    /// Its purpose.
    pub purpose: CopyPurpose,
}

/// The purpose of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyPurpose {
    /// It is about to become live, so it belongs on the live server's disk.
    Swap,
    /// It is kept for users to look at.
    Inspection,
    /// Its rows are counted, and then it is deleted.
    Test,
}

/// The application's database in a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyDatabase {
    /// The copy.
    pub copy: SideDatabase,
    /// The name of the database, and of its owner.
    pub database: String,
}

/// A copy from the files of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The copy.
    pub new: NewCopy,
    /// The major version of the files.
    pub major: u32,
    /// The name of the database and its owner in the files.
    pub original: String,
    /// The source of the files.
    pub input: RecoveryInput,
    /// The service that gets the copy.
    pub recipient: Recipient,
}

/// The files that a recovery starts from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryInput {
    /// A base backup, which is replayed to its end.
    BaseBackup,
    /// A base backup and archived log, which are replayed up to this time.
    Archive(Timestamp),
    /// The base, which must have this progress.
    Base(BaseProgress),
}

/// The service that gets a recovered copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recipient {
    /// The service that the data is from. Other roles keep their privileges, but cannot log in.
    Original,
    /// Another service. It gets no other role.
    Other,
    /// Another service, which scrubs the data. It gets no statistics either, because they quote values.
    Preview,
}

/// A swap of a copy with the live data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSwap {
    /// The copy that becomes live.
    pub from: SideDatabase,
    /// The number under which the replaced data is kept.
    pub keep: u64,
}

/// Statements for the administrator of a copy. They may have the hashes of passwords.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyScript {
    /// Statements outside the application's database, which must succeed.
    pub required: Vec<String>,
    /// Statements in the application's database that follow. Their failures are only reported.
    pub optional: Vec<String>,
}

impl std::fmt::Debug for CopyScript {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CopyScript").finish_non_exhaustive()
    }
}

/// The complete copies on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyList {
    /// Each copy with its size.
    pub copies: Vec<(SideDatabase, u64)>,
    /// The swap that has made the live data live.
    pub last_swap: Option<FileSwap>,
}

impl CopyList {
    /// True if the node has this copy.
    pub fn has(&self, copy: SideDatabase) -> bool {
        self.copies.iter().any(|(listed, _)| *listed == copy)
    }
}

/// The facts about a finished copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyReport {
    /// The size of its files.
    pub bytes: u64,
    /// The counts of a test, such as `12 tables, 1 row`.
    pub contents: Option<String>,
}

/// Whether a node has a base of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BaseStatus {
    /// There is none, and none is worth its space.
    Unwanted,
    /// There is none yet.
    Wanted,
    /// There is one.
    Present(BaseProgress),
}

/// The point up to which a base has followed the archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaseProgress {
    /// The digest of the base backup that begins its chain.
    pub chain: Digest,
    /// The time of the last file that it has read.
    pub read_until: Timestamp,
    /// The time up to which it has replayed the log.
    pub time: Timestamp,
}
