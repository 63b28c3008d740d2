//! What `pm` does before and without a cluster: usage, exit codes, validation, errors.

#![cfg(target_os = "linux")]

#[cfg(test)]
mod login;
#[cfg(test)]
mod mcp;
#[cfg(test)]
mod support;
#[cfg(test)]
mod usage;
#[cfg(test)]
mod validate;
