//! Allocates this node's ports to instances.
//!
//! A port belongs to its instance from the first start until the instance is removed, so no other instance gets it
//! while the old process or a router may still use it. The least recently used free port is allocated first. The
//! choice is pure; [`is_free`] then proves that the port is free by binding it.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use host::port::{has_no_listener, is_free};

/// The free ports of a range, the least recently used first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ports {
    free: VecDeque<u16>,
    first: u16,
    last: u16,
}

/// Every port of the range belongs to an instance, or another process listens on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no port is free from {first} to {last}")]
pub struct NoFreePort {
    /// The first port of the range.
    pub first: u16,
    /// The last port of the range.
    pub last: u16,
}

impl Ports {
    /// The ports of `range`, of which those in `taken` are not free.
    ///
    /// The order of use is not kept across restarts of the heart. Instead, the port after the highest taken one comes
    /// first: if the range fills slowly, it was used longest ago.
    pub fn new(range: &RangeInclusive<u16>, taken: &[u16]) -> Self {
        let first = *range.start();
        let last = *range.end();
        let start = taken
            .iter()
            .copied()
            .filter(|port| range.contains(port))
            .max()
            .map_or(first, |port| port.saturating_add(1));

        let free =
            (start..=last).chain(first..start).filter(|port| range.contains(port) && !taken.contains(port)).collect();
        Self { free, first, last }
    }

    /// Takes the least recently used free port, or else one on which nothing listens.
    ///
    /// # Errors
    /// If other processes listen on all unallocated ports.
    pub fn take_checked(&mut self, check: PortCheck) -> Result<u16, NoFreePort> {
        self.take(check.is_free).or_else(|_| self.take(check.has_no_listener))
    }

    /// Takes the least recently used port that `is_free` accepts.
    ///
    /// A refused port goes to the end, because another process uses it.
    ///
    /// # Errors
    /// If all free ports are refused.
    pub fn take(&mut self, is_free: impl Fn(u16) -> bool) -> Result<u16, NoFreePort> {
        for _ in 0..self.free.len() {
            let Some(port) = self.free.pop_front() else {
                break;
            };
            if is_free(port) {
                return Ok(port);
            }
            self.free.push_back(port);
        }
        Err(NoFreePort { first: self.first, last: self.last })
    }

    /// The number of free ports.
    #[cfg(test)]
    pub(crate) fn free_count(&self) -> usize {
        self.free.len()
    }

    /// Returns a port, which is now the most recently used one.
    pub fn release(&mut self, port: u16) {
        if (self.first..=self.last).contains(&port) && !self.free.contains(&port) {
            self.free.push_back(port);
        }
    }
}

/// How to check whether a port is free.
#[derive(Clone, Copy, Debug)]
pub struct PortCheck {
    /// No process uses it in any way.
    pub is_free: fn(u16) -> bool,
    /// No process listens on it: good enough if no port is completely free.
    pub has_no_listener: fn(u16) -> bool,
}

/// Checks ports by binding them.
pub const BY_BINDING: PortCheck = PortCheck { is_free, has_no_listener };

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn least_recently_used_port_is_allocated_first() {
        let mut ports = Ports::new(&(100..=102), &[]);

        assert_eq!(ports.take(|_| true), Ok(100));
        ports.release(100);

        assert_eq!(ports.take(|_| true), Ok(101));
        assert_eq!(ports.take(|_| true), Ok(102));
        assert_eq!(ports.take(|_| true), Ok(100));
        assert_eq!(ports.take(|_| true), Err(NoFreePort { first: 100, last: 102 }));
    }

    #[test]
    fn port_held_by_another_process_is_skipped() {
        let mut ports = Ports::new(&(100..=102), &[]);

        assert_eq!(ports.take(|port| port != 100), Ok(101));
        assert_eq!(ports.take(|_| true), Ok(102));
        assert_eq!(ports.take(|_| true), Ok(100));
    }

    #[test]
    fn port_without_a_listener_is_used_when_none_is_free() {
        let mut ports = Ports::new(&(100..=102), &[]);
        let check = PortCheck { is_free: |port| port == 102, has_no_listener: |port| port == 101 };

        assert_eq!(ports.take_checked(check), Ok(102));
        assert_eq!(ports.take_checked(check), Ok(101));
        assert!(ports.take_checked(check).is_err());
    }

    #[test]
    fn ports_that_survived_a_restart_are_not_given_out_again() {
        let mut ports = Ports::new(&(100..=103), &[101, 7]);

        let allocated: Vec<_> = std::iter::from_fn(|| ports.take(|_| true).ok()).collect();

        assert_eq!(allocated, [102, 103, 100]);
    }

    #[test]
    fn a_listening_port_is_not_free_whatever_its_address() {
        // Below the ephemeral range, so that no outgoing connection of this machine takes the port meanwhile.
        let mut ports = Ports::new(&(32_000..=32_500), &[]);
        for address in ["127.0.0.1", "0.0.0.0", "::1", "::"] {
            let port = ports.take(is_free).unwrap();
            let Ok(listener) = TcpListener::bind((address, port)) else {
                continue;
            };

            assert!(!is_free(port), "{address}");
            assert!(!has_no_listener(port), "{address}");
            drop(listener);
            assert!(is_free(port), "{address}");
        }
    }

    proptest! {
        #[test]
        fn no_port_is_allocated_twice(steps in prop::collection::vec(any::<Option<u8>>(), 0..200)) {
            let mut ports = Ports::new(&(100..=110), &[]);
            let mut in_use = Vec::new();
            for step in steps {
                match step {
                    None => if let Ok(port) = ports.take(|_| true) {
                        prop_assert!(!in_use.contains(&port));
                        in_use.push(port);
                    },
                    Some(choice) if !in_use.is_empty() => {
                        let port = in_use.remove(usize::from(choice) % in_use.len());
                        ports.release(port);
                        ports.release(port);
                    }
                    Some(_) => {}
                }
                prop_assert_eq!(in_use.len() + ports.free.len(), 11);
            }
        }
    }
}
