//! Applications: the checks that their commands share (`checks`), the node of their files (`files`), and their deletion
//! (`delete`, `expiry`). Their versions are in `releases`, and their hostnames in `routes`.
//!
//! An application has one job at a time. While that job runs, other requests that need a job are refused as busy, and
//! the refusal names the job. Such requests are not queued, because what the user saw when asking may have changed by
//! the time their turn comes.

pub mod checks;
pub mod delete;
pub mod expiry;
pub(crate) mod files;
