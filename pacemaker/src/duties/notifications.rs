//! Notifications: the leader finds problems (`watching`), and sends the messages that the log has queued (`delivery`).
//! [`pacemaker_views::notifications`] has the rules.
//!
//! To add a format, write a file in `channels/`, and add its name to `ChannelKind` and its line to `Sender::send`.

mod channels;
mod delivery;
mod watching;
mod worst_case;

pub(crate) use self::channels::{CHANNEL_SEAL_NAME, MAIL_PASSWORD, Sender, check_mail_server, receiver_of};
pub(crate) use self::delivery::Deliveries;
pub(crate) use self::watching::{AlertMonitor, Sources};
pub(crate) use self::worst_case::OutageMonitor;
