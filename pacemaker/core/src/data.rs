//! The data of services, and of the cluster itself: everything that copies, restores or moves it.
//!
//! `copies` knows every copy, and `risks` turns that into advice. Each order has a job (`jobs`), and `obstacles` says
//! what it waits for.

pub(crate) mod archives;
pub(crate) mod backups;
mod copies;
mod jobs;
pub(crate) mod moves;
mod obstacles;
pub(crate) mod restores;
mod risks;
pub mod standbys;
pub(crate) mod upgrades;

pub use self::archives::ArchiveEvent;
pub use self::archives::plans::ArchiveGoal;
pub use self::backups::nightly::{NO_SPACE, NightlyUsage};
pub use self::backups::test_restores::DueTest;
pub use self::backups::{BackupTask, DueOrder};
pub use self::moves::MoveProgress;
pub use self::standbys::files::FileStandbyStep;
pub use self::upgrades::UpgradeOutcome;
