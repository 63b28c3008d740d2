//! The ports of a `pm dev`, checked early so that the error for a busy port names its setting.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use host::port::Reservation;

use crate::error::{Error, Reason};

/// Binds a port on the loopback interface; 0 picks a free port.
pub(crate) fn bind(port: u16, what: &str, settings: &'static [&'static str]) -> Result<TcpListener, Error> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let listen = || -> io::Result<TcpListener> {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    };
    listen().map_err(|error| failure(error, address, what, settings))
}

/// Holds a port until the router binds it once per core; 0 picks a free port.
pub(crate) fn reserve(port: u16, settings: &'static [&'static str]) -> Result<Reservation, Error> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    Reservation::new(address).map_err(|error| failure(error, address, "router", settings))
}

fn failure(error: io::Error, address: SocketAddr, what: &str, settings: &'static [&'static str]) -> Error {
    let reason = if error.kind() == io::ErrorKind::AddrInUse {
        Reason::PortInUse { port: address.port(), settings }
    } else {
        Reason::System(error)
    };
    Error::new(format!("listen on {address} for the {what}"), reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn router_port_stays_reserved_while_the_roles_start() {
        let reservation = reserve(0, &["router_port"]).unwrap();

        assert!(!host::port::is_free(reservation.address().port()));
        assert!(TcpListener::bind(reservation.address()).is_ok());
    }

    #[test]
    fn busy_port_is_reported_with_its_setting() {
        let holder = bind(0, "router", &["router_port"]).unwrap();
        let busy_port = holder.local_addr().unwrap().port();

        let refused = reserve(busy_port, &["router_port"]).unwrap_err();

        assert!(
            matches!(
                refused.reason,
                Reason::PortInUse { port, settings } if port == busy_port && settings == ["router_port"]
            ),
            "{refused:?}"
        );
    }
}
