//! `pm server end-abandoned PORT`: ends the statements of a MariaDB whose client is gone, as after an aborted
//! migration.
//!
//! The server does not look at a connection while it runs a statement, but the kernel knows which connections were
//! closed.

use std::io;
use std::net::Ipv4Addr;

use host::{TCP_TABLES, tcp_sockets};

use super::mariadb::client::query;

/// The state of a connection that only the other side has closed.
const CLOSE_WAIT: u8 = 0x08;

pub(super) fn end(port: &str) -> io::Result<()> {
    let server_port: u16 = port.parse().map_err(io::Error::other)?;
    let sockets = tcp_sockets(TCP_TABLES[0])?.chain(tcp_sockets(TCP_TABLES[1])?);

    for closed in sockets.filter(|socket| socket.local.port() == server_port && socket.state == CLOSE_WAIT) {
        let client = format!("{}:{}", closed.remote.ip().to_canonical(), closed.remote.port());
        let kill = format!(
            "SET @statement = (SELECT CONCAT('KILL ', id) FROM information_schema.processlist WHERE host = \
             '{client}'); EXECUTE IMMEDIATE COALESCE(@statement, 'DO 0')"
        );
        query((Ipv4Addr::LOCALHOST, server_port).into(), &kill)?;
    }
    Ok(())
}
