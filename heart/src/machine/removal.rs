//! Removes trees in the background.

use std::path::{Path, PathBuf};
use std::{fs, io};

use host::remove_if_present;

/// Removes a tree in the background; its path is free immediately. If the heart exits before it is done, the next one
/// removes the rest.
///
/// # Errors
/// If it cannot be renamed. It is then unchanged.
pub(crate) fn discard(path: &Path) -> io::Result<()> {
    let Some(trash) = move_aside(path)? else {
        return Ok(());
    };
    std::thread::spawn(move || {
        if let Err(error) = remove_if_present(&trash) {
            tracing::warn!(
                path = %trash.display(),
                %error,
                "could not remove a discarded directory: the next start of the agent removes it"
            );
        }
    });
    Ok(())
}

/// Renames a tree that is about to be removed. Returns its new path, if it exists.
pub(crate) fn move_aside(path: &Path) -> io::Result<Option<PathBuf>> {
    let number = getrandom::u64().map_err(io::Error::other)?;
    let trash = path.with_file_name(format!("gone-{number}"));
    match fs::rename(path, &trash) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        renamed => renamed.map(|()| Some(trash)),
    }
}
