//! Component tests of the heart: real processes, real sockets, a pacemaker played by the test.

#[cfg(test)]
mod archives;
#[cfg(test)]
mod builds;
#[cfg(test)]
mod commands;
#[cfg(test)]
mod crash_output;
#[cfg(test)]
mod debian_packages;
#[cfg(test)]
mod disk_space;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod fence;
#[cfg(test)]
mod lifecycle;
#[cfg(test)]
mod listening;
#[cfg(test)]
mod node;
#[cfg(test)]
mod pacemaker;
#[cfg(test)]
mod recovery;
#[cfg(test)]
mod runtimes;
#[cfg(test)]
mod sandbox;
#[cfg(test)]
mod several_pacemakers;
#[cfg(test)]
mod shim;
#[cfg(test)]
mod static_site;
