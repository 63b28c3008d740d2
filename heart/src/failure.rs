//! Constructors of the [`Failure`]s in reports.

use std::error::Error;
use std::io;

use common::instance::{Failure, FailureCode};

/// A failure without output.
pub(crate) fn failure(code: FailureCode, message: impl Into<String>) -> Failure {
    Failure::new(code, message)
}

/// A failure with an error and all its causes.
pub(crate) fn failure_of(code: FailureCode, error: &dyn Error) -> Failure {
    failure(code, host::error_chain(error))
}

/// Converts an error of the disk into a failure. `action` completes "could not …".
pub(crate) fn disk_failure(action: &'static str) -> impl Fn(io::Error) -> Failure + Copy {
    move |error| failure(FailureCode::Disk, format!("could not {action}: {error}"))
}
