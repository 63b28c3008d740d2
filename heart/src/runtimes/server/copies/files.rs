//! Copies the files of a stopped server: within a machine, by reflinks where possible, and to another machine.

use std::fs::{self, File, Metadata};
use std::io::{self, BufReader, BufWriter, Write as _};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::thread;

use common::server_copies::{NewCopy, SideDatabase};
use host::{create_private, create_private_directory, directory_size};
use parking_lot::Mutex;
use rustix::fs::ioctl_ficlone;

use super::places::{LockedCopy, Places, remove_copy};
use crate::runtimes::server::space::Reserve;

/// The most files that are copied at once. More would only compete for the disk.
const THREADS_MAX: usize = 4;
const BUFFER_BYTES: usize = 256 << 10;

/// The directories and plain files below a directory, by their relative paths. Parents come first.
pub(super) fn list_tree(root: &Path) -> io::Result<Vec<(PathBuf, Metadata)>> {
    let mut found = Vec::new();
    let mut unvisited = vec![PathBuf::new()];
    while let Some(directory) = unvisited.pop() {
        for entry in fs::read_dir(root.join(&directory))? {
            let entry = entry?;
            let path = directory.join(entry.file_name());
            let metadata = entry.metadata()?;
            if metadata.is_dir() {
                unvisited.push(path.clone());
            }
            if metadata.is_dir() || metadata.is_file() {
                found.push((path, metadata));
            }
        }
    }
    Ok(found)
}

/// True if a file can be cloned into a directory by a reflink.
pub(super) fn shares_blocks(file: &Path, directory: &Path) -> bool {
    let clone = || io::Result::Ok(ioctl_ficlone(tempfile::tempfile_in(directory)?, File::open(file)?)?);
    clone().is_ok()
}

/// Fills an empty directory with the files of another.
pub(super) fn clone_tree(from: &Path, to: &Path, reserve: Reserve) -> io::Result<()> {
    let (directories, mut files): (Vec<_>, Vec<_>) =
        list_tree(from)?.into_iter().partition(|(_, entry)| entry.is_dir());
    for (path, _) in directories {
        create_private_directory(&to.join(path))?;
    }

    // The largest files are taken first, so that the threads end together.
    files.sort_by_key(|(_, metadata)| metadata.len());
    let files = Mutex::new(files);
    let next_file = || files.lock().pop();
    let threads = thread::available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX);

    let work = || {
        while let Some((path, metadata)) = next_file() {
            let mut original = File::open(from.join(&path))?;
            let mut clone = create_private(&to.join(&path))?;
            if ioctl_ficlone(&clone, &original).is_err() {
                reserve.check(to, metadata.len())?;
                io::copy(&mut original, &mut clone)?;
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let failed = |_| io::Error::other("could not copy the files");
        workers.into_iter().try_for_each(|worker| worker.join().map_err(failed)?)
    })
}

/// Moves a copy to the live server's disk, unless it is there. Returns its path.
pub(super) fn leave_room(copy: &LockedCopy<'_>) -> io::Result<PathBuf> {
    let path = copy.complete_path()?;
    if path == copy.places.own_path(copy.copy) {
        return Ok(path);
    }

    let partial = copy.begin_replacement()?;
    let reserve = copy.places.reserve(&partial);
    copy.fill(&partial, || {
        reserve.check(&partial, directory_size(&path))?;
        clone_tree(&path, &partial, reserve)
    })?;

    let moved = copy.complete(&partial)?;
    remove_copy(&path)?;
    Ok(moved)
}

/// Writes a copy to standard output, as a tar archive.
pub(super) fn send(places: &Places, copy: SideDatabase) -> io::Result<()> {
    let copy = places.lock(copy)?;
    let data = copy.complete_path()?;

    let mut archive = tar::Builder::new(BufWriter::with_capacity(BUFFER_BYTES, io::stdout().lock()));
    for (path, _) in list_tree(&data)? {
        archive.append_path_with_name(data.join(&path), path)?;
    }
    archive.into_inner()?.flush()
}

/// Reads what [`send`] writes. The leader ends this task if the sender fails.
pub(super) fn receive(places: &Places, new: &NewCopy) -> io::Result<()> {
    let copy = places.lock(new.target.copy)?;
    let data = copy.begin(new, 0, |_| false)?;
    let reserve = places.reserve(&data);

    copy.fill(&data, || {
        let mut archive = tar::Archive::new(BufReader::with_capacity(BUFFER_BYTES, io::stdin().lock()));
        for entry in archive.entries()? {
            let mut entry = entry?;
            reserve.check(&data, entry.size())?;
            entry.unpack_in(&data)?;
        }
        // The input ends only after the sender has succeeded.
        io::copy(&mut archive.into_inner(), &mut io::sink())
    })?;
    copy.complete(&data).map(drop)
}
