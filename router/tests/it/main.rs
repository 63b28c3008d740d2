//! The router against real sockets: backends, clients and a pacemaker of the tests' own.

#[cfg(test)]
mod allocations;
#[cfg(test)]
mod balancer;
#[cfg(test)]
mod descriptors;
#[cfg(test)]
mod drain;
#[cfg(test)]
mod ejection;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod file_cache;
#[cfg(test)]
mod forwarding;
#[cfg(test)]
mod harness;
#[cfg(test)]
mod https;
#[cfg(test)]
mod idle_connections;
#[cfg(test)]
mod limits;
#[cfg(test)]
mod lookup;
#[cfg(test)]
mod observation;
#[cfg(test)]
mod own_responses;
#[cfg(test)]
mod proxy_protocol;
#[cfg(test)]
mod refusals;
#[cfg(test)]
mod rules;
#[cfg(test)]
mod several_pacemakers;
#[cfg(test)]
mod slow_visitors;
#[cfg(test)]
mod smuggling;
#[cfg(test)]
mod tables;
#[cfg(test)]
mod tls;
#[cfg(test)]
mod tools;
#[cfg(test)]
mod transparency;
#[cfg(test)]
mod uploads;
#[cfg(test)]
mod vanished;
#[cfg(test)]
mod websocket;
