//! Completes an exported image with the layers that the builder has left in its cache.
//!
//! A builder does not copy an unchanged layer to `/tmp/image`, but puts a symbolic link to `/cache` there. It cannot
//! make a hard link, because these are two mounts in its sandbox.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, OFlags, linkat};
use rustix::io::Errno;

use crate::builds::cache::SANDBOX_PATH;
use crate::sandbox::{descriptor_path, open_below};

/// Replaces each symbolic link in the image in a build's `temporary` directory with the file in its `cache`. Blocks.
pub(super) fn link_cached_layers(temporary: &Path, cache: &Path) -> io::Result<()> {
    let image = open_below(&File::open(temporary)?, Path::new("image"), OFlags::DIRECTORY)?;
    let cache = File::open(cache)?;

    for entry in fs::read_dir(descriptor_path(&image))?.collect::<io::Result<Vec<_>>>()? {
        if entry.file_type()?.is_symlink() {
            let path = entry.path();
            let layer = open_layer(&cache, &fs::read_link(&path)?)?;
            fs::remove_file(&path)?;
            link_or_copy(layer, &path)?;
        }
    }
    Ok(())
}

/// Opens a file by its path in the sandbox. The build has chosen that path, so it must not lead out of the cache.
fn open_layer(cache: &File, sandbox_path: &Path) -> io::Result<File> {
    let relative = sandbox_path.strip_prefix(SANDBOX_PATH).map_err(|_| io::ErrorKind::InvalidData)?;
    let layer = open_below(cache, relative, OFlags::NONBLOCK)?;
    if !layer.metadata()?.is_file() {
        return Err(io::ErrorKind::InvalidData.into());
    }
    Ok(layer)
}

fn link_or_copy(mut layer: File, path: &Path) -> io::Result<()> {
    match linkat(CWD, descriptor_path(&layer), CWD, path, AtFlags::SYMLINK_FOLLOW) {
        Err(Errno::XDEV) => io::copy(&mut layer, &mut File::create_new(path)?).map(drop),
        linked => Ok(linked?),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, symlink};

    use super::*;

    /// Exports an image whose layer is a link to `target`. Returns the number of names that the layer has afterwards.
    fn export(target: &str) -> io::Result<u64> {
        let root = tempfile::tempdir()?;
        let path = |name| root.path().join(name);
        for name in ["outside", "cache/blobs/layer", "tmp/image/manifest.json"] {
            host::write_private(&path(name), b"content")?;
        }
        symlink(root.path(), path("cache/link"))?;
        symlink(target, path("tmp/image/layer"))?;

        link_cached_layers(&path("tmp"), &path("cache"))?;
        Ok(fs::symlink_metadata(path("tmp/image/layer"))?.nlink())
    }

    #[test]
    fn cached_layer_is_linked_and_not_copied() {
        assert_eq!(export("/cache/blobs/layer").unwrap(), 2);
    }

    #[test]
    fn only_files_in_the_cache_become_layers() {
        for target in ["../../outside", "/cache/../outside", "/cache/link/outside", "/cache/blobs"] {
            assert!(export(target).is_err(), "{target}");
        }
    }
}
