//! Health as visitors experience it, without any configuration.
//!
//! - `pages`: a release whose front page has broken does not become current.
//! - `installer`: an application whose front page leads to an installer needs the login.
//! - `watch`: a release whose requests fail afterwards is rolled back.
//! - `baseline`: the stopped previous release is started for that comparison.
//! - `condition`: the requests to an application fail or are slow.
//!
//! The commands here record the results. The rules that judge them are in `pacemaker_views::health`. The leader's
//! duties send the requests, through the hearts.

pub mod baseline;
pub mod condition;
pub mod installer;
pub mod pages;
pub mod watch;
