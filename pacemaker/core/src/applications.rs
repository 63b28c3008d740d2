//! Applications and their versions: deploying, promoting, scaling, restarting and deleting them; their hostnames and
//! routes.
//!
//! An application has one job at a time. While that job runs, other requests that need a job are refused as busy, and
//! the refusal names the job. Such requests are not queued, because what the user saw when asking may have changed by
//! the time their turn comes.

pub(crate) mod checks;
pub mod delete;
pub mod expiry;
pub(crate) mod files;
