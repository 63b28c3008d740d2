//! The one encoder of log entries, snapshots and messages between pacemakers.

use std::io::{self, Write};

use serde::Serialize;

/// Writes MessagePack with named fields. Each further type of writer would compile every record's encoder again.
pub(crate) fn write_named(value: &impl Serialize, writer: &mut dyn Write) -> io::Result<()> {
    rmp_serde::encode::write_named(writer, value).map_err(io::Error::other)
}
