//! The conversation in which the client of a service asks its heart to freeze the application.
//!
//! ```text
//! client: connects ─► heart: DONE, all are frozen ─► client: DONE, all is read ─► heart: DONE, they stayed frozen
//! ```
//!
//! Either side gives up by closing the connection, which also ends the freeze.

use std::time::Duration;

/// The variable with the path of the heart's socket. It is only set where a freeze is possible.
pub const SOCKET_VARIABLE: &str = "PM_FREEZE";
/// The only message.
pub const DONE: [u8; 1] = *b".";
/// The longest freeze. Visitors wait that long, but neither their requests nor health checks give up.
pub const FREEZE_LIMIT: Duration = Duration::from_secs(5);
