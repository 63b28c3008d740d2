//! Health as visitors experience it, without any configuration.
//!
//! - `pages`: a release whose front page has broken does not become current.
//! - `watch`: a release whose requests fail afterwards is rolled back.
//! - `hung`: an instance that has stopped answering is restarted.
//! - `condition`: the state that all views show.
//!
//! The rules are here. The leader's duties send the requests, through the hearts, and record the results.

pub mod condition;
pub mod pages;
pub mod watch;
