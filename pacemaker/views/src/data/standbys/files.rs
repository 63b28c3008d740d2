//! The asynchronous standby of files: `explain` describes it to users, `fence` decides when it takes over by itself,
//! and `takeover` says what a takeover waits for.

pub mod explain;
pub mod fence;
pub mod follow;
pub mod takeover;
