//! Notifications: one message for each problem, and one when it is over.
//!
//! ```text
//! state, machines, statistics ──► alerts ──NoteIncidents──► each channel's outbox ──sent──► NoteDelivery
//! ```
//! An `Alert` is a problem that exists now. The leader finds the alerts again and again
//! (`pacemaker_views::notifications`), and records only the differences (`incidents`). Messages are in the log before
//! they are sent, so a new leader continues where the previous leader stopped.

pub mod alert;
pub mod channels;
pub mod incidents;
