//! Allocates this node's ports to instances.
//!
//! A port belongs to its instance from the first start until the instance is removed, so no other instance gets it
//! while the old process or a router may still use it. The least recently used free port is allocated first. The
//! choice is pure; [`is_free`] then proves that the port is free by binding it.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use host::port::{is_free, is_silent};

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
pub struct NoPort {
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
    #[must_use]
    pub fn new(range: &RangeInclusive<u16>, taken: &[u16]) -> Self {
        let (first, last) = (*range.start(), *range.end());
        let start = taken
            .iter()
            .copied()
            .filter(|port| range.contains(port))
            .max()
            .map_or(first, |port| port.saturating_add(1));
        let free = (start..=last)
            .chain(first..start)
            .filter(|port| range.contains(port) && !taken.contains(port))
            .collect();
        Self { free, first, last }
    }

    /// Takes the least recently used free port, or else one on which nothing listens.
    ///
    /// # Errors
    /// If other processes listen on all unallocated ports.
    pub fn take_proven(&mut self, proof: Proof) -> Result<u16, NoPort> {
        self.take(proof.is_free)
            .or_else(|_| self.take(proof.is_silent))
    }

    /// Takes the least recently used port that `is_free` accepts.
    ///
    /// A refused port goes to the end, because another process uses it.
    ///
    /// # Errors
    /// If all free ports are refused.
    pub fn take(&mut self, is_free: impl Fn(u16) -> bool) -> Result<u16, NoPort> {
        for _ in 0..self.free.len() {
            let Some(port) = self.free.pop_front() else {
                break;
            };
            if is_free(port) {
                return Ok(port);
            }
            self.free.push_back(port);
        }
        Err(NoPort {
            first: self.first,
            last: self.last,
        })
    }

    /// The number of free ports.
    #[must_use]
    pub fn free_count(&self) -> usize {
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
pub struct Proof {
    /// No process uses it in any way.
    pub is_free: fn(u16) -> bool,
    /// No process listens on it: good enough if no port is completely free.
    pub is_silent: fn(u16) -> bool,
}

/// Checks ports by binding them.
pub const BY_BINDING: Proof = Proof { is_free, is_silent };

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ports_are_given_out_least_recently_used_first() {
        let mut ports = Ports::new(&(100..=102), &[]);

        assert_eq!(ports.take(|_| true), Ok(100));
        ports.release(100);

        assert_eq!(ports.take(|_| true), Ok(101));
        assert_eq!(ports.take(|_| true), Ok(102));
        assert_eq!(ports.take(|_| true), Ok(100));
        assert_eq!(
            ports.take(|_| true),
            Err(NoPort {
                first: 100,
                last: 102
            })
        );
    }

    #[test]
    fn a_port_that_a_stranger_holds_is_passed_over() {
        let mut ports = Ports::new(&(100..=102), &[]);

        assert_eq!(ports.take(|port| port != 100), Ok(101));
        assert_eq!(ports.take(|_| true), Ok(102));
        assert_eq!(ports.take(|_| true), Ok(100));
    }

    #[test]
    fn a_silent_port_will_do_when_none_is_free() {
        let mut ports = Ports::new(&(100..=102), &[]);
        let proof = Proof {
            is_free: |port| port == 102,
            is_silent: |port| port == 101,
        };

        assert_eq!(ports.take_proven(proof), Ok(102));
        assert_eq!(ports.take_proven(proof), Ok(101));
        assert!(ports.take_proven(proof).is_err());
    }

    #[test]
    fn ports_that_survived_a_restart_are_not_given_out_again() {
        let mut ports = Ports::new(&(100..=103), &[101, 7]);

        let given: Vec<_> = std::iter::from_fn(|| ports.take(|_| true).ok()).collect();

        assert_eq!(given, [102, 103, 100]);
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
            assert!(!is_silent(port), "{address}");
            drop(listener);
            assert!(is_free(port), "{address}");
        }
    }

    proptest! {
        #[test]
        fn no_port_is_ever_given_to_two(steps in prop::collection::vec(any::<Option<u8>>(), 0..200)) {
            let mut ports = Ports::new(&(100..=110), &[]);
            let mut held = Vec::new();
            for step in steps {
                match step {
                    None => if let Ok(port) = ports.take(|_| true) {
                        prop_assert!(!held.contains(&port));
                        held.push(port);
                    },
                    Some(choice) if !held.is_empty() => {
                        let port = held.remove(usize::from(choice) % held.len());
                        ports.release(port);
                        ports.release(port);
                    }
                    Some(_) => {}
                }
                prop_assert_eq!(held.len() + ports.free.len(), 11);
            }
        }
    }
}
