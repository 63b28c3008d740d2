//! Applications and their versions: deploying, promoting, scaling, restarting and deleting them; their hostnames and
//! routes.
//!
//! An application has one job at a time. While that job runs, other requests that need a job are refused as busy, and
//! the refusal names the job. Such requests are not queued, because what the user saw when asking may have changed by
//! the time their turn comes.

mod addresses;
mod auto_rollback;
pub mod autoscale;
pub(crate) mod checks;
mod claims;
pub(crate) mod cluster_hostname;
mod data;
pub(crate) mod delete;
pub(crate) mod deploy;
mod disk_usage;
pub(crate) mod domains;
pub(crate) mod expiry;
mod explain;
mod features;
mod holes;
pub(crate) mod keep;
mod login;
pub(crate) mod lost;
pub(crate) mod old_packages;
mod only_copies;
pub(crate) mod packages;
pub(crate) mod repository;
pub(crate) mod restart;
mod routes;
pub(crate) mod rules;
pub(crate) mod scale;
mod series;
mod switch;
pub(crate) mod versions;
mod view;
mod warm;
pub mod weights;

pub use self::addresses::Addresses;
pub(crate) use self::auto_rollback::plan_rollback;
pub(crate) use self::checks::{check_busy, check_idle};
pub use self::deploy::DeployedSource;
pub use self::packages::no_package;
pub use self::repository::DueFetch;
pub use self::repository::watch::FinishedLook;
pub(crate) use self::warm::plan_warm;
