//! Uploads only what has changed in a single archive: the store assembles it from the application's last source and
//! new bytes.

use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use common::api::NoQuery;
use common::api::packages::{self, Part, Recipe};
use common::assignment::PackageReference;
use common::digest::Digest;
use common::id::ApplicationId;
use fastcdc::v2020::StreamCDC;
use reqwest::Method;

use crate::Client;
use crate::error::Error;
use crate::transport::{RetryPolicy, accept};

/// The minimum, average and maximum size of a part, in bytes: small enough that a changed file costs little, and large
/// enough that a gigabyte has only some ten thousand parts.
const PART_BYTES: [usize; 3] = [8 * 1024, 32 * 1024, 128 * 1024];
/// With more new bytes than this, the whole package is sent, because that upload can be resumed.
const SENT_MAX_BYTES: u64 = 32 * 1024 * 1024;

/// Splits a package into parts.
///
/// # Errors
/// If the package cannot be read.
pub fn parts_of(package: impl Read) -> io::Result<Vec<Part>> {
    let [min, average, max] = PART_BYTES;
    StreamCDC::new(package, min, average, max)
        .map(|part| {
            let data = part.map_err(io::Error::from)?.data;
            Ok(Part { length: data.len() as u64, digest: Digest::of(&data) })
        })
        .collect()
}

impl Client {
    /// Uploads the parts of a package that the application's newest source does not have. Returns false if the package
    /// and that source have too little in common; then use [`Client::upload_package`].
    ///
    /// # Errors
    /// See [`Error`]. The store may have deleted the other source, or may run an earlier release.
    pub async fn upload_changes(
        &self,
        application: ApplicationId,
        package: &PackageReference,
        file: &Path,
    ) -> Result<bool, Error> {
        let stored_source = self.get(&packages::SOURCE, application, &NoQuery {}).await?;

        let path = file.to_owned();
        let composing = host::spawn_blocking(move || {
            let recipe = Recipe::of(&stored_source, &parts_of(File::open(&path)?)?);
            let new_bytes = recipe.sent();
            let is_worth_it = new_bytes <= SENT_MAX_BYTES && new_bytes < recipe.length() / 2;
            is_worth_it.then(|| build_body(&recipe, &path)).transpose()
        });
        let composed = composing
            .await
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|source| Error::File { path: PathBuf::from(file), source })?;
        let Some(body) = composed else {
            return Ok(false);
        };

        let action = packages::ASSEMBLE.action;
        let url = packages::ASSEMBLE.path_to(&(application, package.digest.clone()));
        let sending =
            self.transport.send(action, Method::PUT, &url, RetryPolicy::OneRound, |request| request.body(body.clone()));
        accept(action, sending.await?).await?;
        Ok(true)
    }
}

/// The list of parts, followed by the new bytes.
fn build_body(recipe: &Recipe, package: &Path) -> io::Result<Bytes> {
    let mut file = File::open(package)?;
    let mut body = serde_json::to_vec(recipe)?;
    body.write_all(b"\n")?;

    let mut start = 0;
    for piece in &recipe.pieces {
        if piece.at.is_none() {
            file.seek(SeekFrom::Start(start))?;
            (&mut file).take(piece.length).read_to_end(&mut body)?;
        }
        start += piece.length;
    }

    Ok(body.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insertion_changes_at_most_two_parts() {
        // Numbers without repetition.
        let numbers = (0_u32..200_000).flat_map(|number| number.wrapping_mul(2_654_435_761).to_be_bytes());
        let before: Vec<u8> = numbers.collect();
        let mut after = before.clone();
        after.splice(400_000..400_000, *b"something new");

        let before = parts_of(&*before).unwrap();
        let after = parts_of(&*after).unwrap();

        let is_new = |part: &&Part| !before.contains(part);
        let new_parts = after.iter().filter(is_new).count();
        assert!((1..=2).contains(&new_parts), "{new_parts} of {}", after.len());
    }
}
