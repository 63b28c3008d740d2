//! The asynchronous standby of files: `explain` describes it to users, and `takeover` says what a takeover waits for.

pub mod explain;
pub mod takeover;
