//! The definition of an application: all that users have specified for it.
//!
//! ```text
//! records ─definition─► Definition ─an operation─► Definition ─compile─► Define ─► records, and perhaps a release
//!                            └──────────── compare ────────┘
//! ```
//!
//! Operations name every field, so a new field does not compile until each of them handles it. Commands that change a
//! single part, such as `Scale`, are compared in the same way: see `baseline` in `pacemaker_views::definition`, which
//! also has `compile` and most operations.

pub mod compare;
pub mod define;
pub mod deleted;
pub mod operations;
pub mod previews;
pub(crate) mod restore_hold;
pub mod returning;
pub(crate) mod schedules;
pub mod stopping;
pub mod stored_secrets;
pub mod transfer;
mod undelete;
pub(crate) mod update;
pub mod write;

use crate::records::outcome::{Rejection, RejectionCode};

/// The name in `NAME` or `TYPE/NAME`.
pub fn variable_name(key: &str) -> &str {
    key.split_once('/').map_or(key, |(_, name)| name)
}

/// Refuses a request as invalid.
pub fn invalid(reason: impl std::fmt::Display) -> Rejection {
    RejectionCode::Invalid.with(reason.to_string())
}
