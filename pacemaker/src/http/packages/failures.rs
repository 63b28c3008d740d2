//! The failures of uploads and downloads, in words for the client.

use std::io;

use common::api::UPLOAD_OFFSET;
use common::assignment::PackageReference;
use common::digest::Digest;
use http::{HeaderName, StatusCode};

use crate::http::error::Failure;
use crate::storage::blobs::{FetchError, PushError, ReceiveError};

/// A package that the cluster knows could not be fetched.
pub(super) fn fetch_failed(error: &io::Error, package: &PackageReference) -> Failure {
    let reason = error.get_ref().and_then(|error| error.downcast_ref());
    match reason {
        Some(FetchError::Nowhere) => Failure::not_found(
            "package_lost",
            format!(
                "Every pacemaker has lost package {}: its file was damaged, or removed from the disk. \
                 Upload it again, for example with `pm deploy` in the same directory.",
                package.digest
            ),
        ),
        Some(FetchError::Unreachable | FetchError::NotStored(_)) | None => Failure::unavailable(
            "package_unavailable",
            format!("Package {} is not on this pacemaker's disk and could not be fetched: {error}.", package.digest),
        ),
    }
}

/// An upload did not reach a majority.
pub(super) fn push_failed(error: &PushError, package: &PackageReference) -> Failure {
    match error {
        PushError::NoMajority { stored, voters } => Failure::unavailable(
            "package_not_replicated",
            format!(
                "{stored} of {voters} pacemakers have stored the package, but a majority is needed. \
                 Upload it again when more of them answer."
            ),
        )
        .with_header(HeaderName::from_static(UPLOAD_OFFSET), package.size),
        PushError::Damaged => Failure::unavailable(
            "package_damaged",
            "The package was damaged on this pacemaker's disk, and was deleted; upload it again.",
        )
        .with_header(HeaderName::from_static(UPLOAD_OFFSET), 0),
    }
}

/// A part of an upload was refused.
pub(super) fn refusal(error: ReceiveError, total: u64) -> Failure {
    let offset = HeaderName::from_static(UPLOAD_OFFSET);
    match error {
        ReceiveError::Offset(length) => Failure::conflict(
            "offset_mismatch",
            "The upload does not continue at this offset.",
            format!("{length} of {total} bytes have arrived; continue from there."),
        )
        .with_header(offset, length),
        ReceiveError::TooLong(announced) => Failure::bad_request(
            "upload_too_long",
            format!("The upload is longer than the announced {announced} bytes, and was deleted."),
        ),
        ReceiveError::Mismatch { found } => Failure::unprocessable(
            "digest_mismatch",
            "The upload does not match its digest.",
            format!(
                "The upload has the SHA-256 {found}, which is not that of the package, and was deleted. \
                 Upload it again from the start."
            ),
        ),
        ReceiveError::BrokenOff { length } => Failure::bad_request(
            "upload_broken_off",
            format!("The upload was interrupted after {length} of {total} bytes, which are kept; continue from there."),
        )
        .with_header(offset, length),
        ReceiveError::Full => Failure::storage_full("The package"),
        ReceiveError::NoRoom(shortage) => Failure::new(
            StatusCode::INSUFFICIENT_STORAGE,
            "storage_full",
            "The pacemaker's disk is too full.",
            format!("{shortage}; make room there and try again."),
        ),
        ReceiveError::Unflushed(error) | ReceiveError::Io(error) => Failure::internal("storing a package", &error),
    }
}

/// A package is missing or incomplete here.
pub(super) fn not_found(digest: &Digest, offset: u64) -> Failure {
    Failure::not_found(
        "package_not_found",
        format!("Package {digest} is not stored; {offset} bytes of it have arrived."),
    )
    .with_header(HeaderName::from_static(UPLOAD_OFFSET), offset)
}
