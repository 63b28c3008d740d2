//! A disk that keeps flushed data apart from data that was only written.
//!
//! If a process is killed, nothing that it wrote is lost. If a machine loses power, some of the sectors that were not
//! flushed are lost. A flush can fail (after which the kernel considers the lost sectors clean), the power can fail
//! during a flush, the disk can be full, and a bit can flip.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::log_store::Segments;
use crate::simulation::random::Random;
use crate::simulation::runtime::Process;

/// How many bytes a disk writes completely or not at all.
const SECTOR_BYTES: usize = 512;

/// A cloneable handle to the disk of a machine. The disk outlives the machine's processes.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    inner: Arc<Mutex<Inner>>,
    random: Arc<Random>,
}

#[derive(Debug, Default)]
struct Inner {
    /// By number.
    segments: BTreeMap<u64, Segment>,
    /// Counts processes. Only the newest may use the disk.
    generation: u64,
    process: Option<Process>,
    failing_flush: Option<FailingFlush>,
    /// True if there is no room for new segments.
    is_full: bool,
    flush_count: u64,
}

/// A flush that is planned to fail.
#[derive(Clone, Copy, Debug)]
struct FailingFlush {
    /// The first flush that reaches this count fails.
    number: u64,
    mode: Failure,
}

/// A file of a fixed length.
#[derive(Debug)]
struct Segment {
    /// The bytes that a reader sees.
    cached: Vec<u8>,
    /// The bytes that survive a power failure.
    flushed: Vec<u8>,
    /// The sectors in which the two may differ.
    dirty: BTreeSet<usize>,
}

/// A fault during a flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// One flush fails, and the next succeeds. From then on, data that was not flushed reads as it is on disk.
    Error,
    /// One flush fails, and the data still reads as it was written, but is never flushed, as on ext4.
    Kept,
    /// The power fails during the flush.
    Power,
}

/// What happens to the disk when its machine stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The process ended: everything that it wrote is there.
    Process,
    /// The power failed: everything that was not flushed is lost.
    Power,
    /// The power failed: some sectors that were not flushed are lost.
    PowerTorn,
}

impl Disk {
    /// An empty disk.
    pub(crate) fn new(random: Arc<Random>) -> Self {
        Self { inner: Arc::default(), random }
    }

    /// Opens the disk for a new process. Earlier processes can no longer use it.
    pub(crate) fn open(&self, process: &Process) -> Handle {
        let mut inner = self.inner();
        inner.generation += 1;
        inner.process = Some(process.clone());
        Handle { generation: inner.generation, disk: self.clone() }
    }

    /// Takes the disk away from its process.
    pub(crate) fn stop(&self, mode: Stop) {
        let mut inner = self.inner();
        inner.generation += 1;
        inner.process = None;
        inner.failing_flush = None;
        match mode {
            Stop::Process => {}
            Stop::Power => inner.lose_power(|| false),
            Stop::PowerTorn => inner.lose_power(|| self.random.chance(50)),
        }
    }

    /// Makes a flush fail, after `after` other flushes.
    pub(crate) fn fail(&self, after: u64, mode: Failure) {
        let mut inner = self.inner();
        inner.failing_flush = Some(FailingFlush { number: inner.flush_count + after, mode });
    }

    /// Leaves no room for new segments.
    pub(crate) fn fill(&self) {
        self.inner().is_full = true;
    }

    /// Ends all faults.
    pub(crate) fn repair(&self) {
        let mut inner = self.inner();
        inner.failing_flush = None;
        inner.is_full = false;
    }

    /// Flips one bit in a byte that is in use, as a reader sees it.
    pub(crate) fn damage(&self) {
        let mut inner = self.inner();
        let used: Vec<(u64, usize)> = inner
            .segments
            .iter()
            .flat_map(|(number, segment)| {
                segment.cached.iter().enumerate().filter(|(_, byte)| **byte != 0).map(|(at, _)| (*number, at))
            })
            .collect();
        if used.is_empty() {
            return;
        }

        let (number, at) = self.random.pick(&used);
        let bit = 1 << self.random.within(0..8);
        if let Some(segment) = inner.segments.get_mut(&number) {
            segment.cached[at] ^= bit;
            segment.dirty.insert(at / SECTOR_BYTES);
            segment.flush();
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("the simulation has a single thread")
    }
}

impl Inner {
    /// Simulates a power failure. `survives` decides about each sector that was not flushed.
    fn lose_power(&mut self, survives: impl Fn() -> bool) {
        for segment in self.segments.values_mut() {
            segment.lose_power(&survives);
        }
    }

    /// Flushes some sectors, and considers the others flushed, too.
    fn partial_flush(&mut self, survives: impl Fn() -> bool) {
        for segment in self.segments.values_mut() {
            for sector in std::mem::take(&mut segment.dirty) {
                if survives() {
                    segment.persist(sector);
                }
            }
        }
    }

    fn segment(&mut self, number: u64) -> io::Result<&mut Segment> {
        self.segments.get_mut(&number).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Segment {
    fn lose_power(&mut self, survives: impl Fn() -> bool) {
        for sector in std::mem::take(&mut self.dirty) {
            if survives() {
                self.persist(sector);
            }
        }
        self.cached.clone_from(&self.flushed);
    }

    /// Writes one sector to the disk.
    fn persist(&mut self, sector: usize) {
        let start = sector * SECTOR_BYTES;
        let end = (start + SECTOR_BYTES).min(self.cached.len());
        self.flushed[start..end].copy_from_slice(&self.cached[start..end]);
    }

    fn flush(&mut self) {
        for sector in std::mem::take(&mut self.dirty) {
            self.persist(sector);
        }
    }
}

/// A process's access to the disk.
#[derive(Debug)]
pub(crate) struct Handle {
    generation: u64,
    disk: Disk,
}

impl Handle {
    fn inner(&self) -> io::Result<MutexGuard<'_, Inner>> {
        let inner = self.disk.inner();
        if inner.generation == self.generation { Ok(inner) } else { Err(io::Error::other("the process has ended")) }
    }
}

fn byte_range(offset: u64, length: usize) -> io::Result<Range<usize>> {
    let start = usize::try_from(offset).map_err(io::Error::other)?;
    Ok(start..start + length)
}

impl Segments for Handle {
    fn numbers(&self) -> io::Result<Vec<u64>> {
        Ok(self.inner()?.segments.keys().copied().collect())
    }

    fn read(&self, number: u64) -> io::Result<Vec<u8>> {
        Ok(self.inner()?.segment(number)?.cached.clone())
    }

    fn read_at(&self, number: u64, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut inner = self.inner()?;
        let segment = inner.segment(number)?;
        let bytes = segment.cached.get(byte_range(offset, out.len())?);
        out.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn allocate(&self, number: u64, length: u64) -> io::Result<()> {
        let mut inner = self.inner()?;
        if inner.is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let zeros = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        let segment = Segment { cached: zeros.clone(), flushed: zeros, dirty: BTreeSet::new() };
        inner.segments.insert(number, segment);
        Ok(())
    }

    fn prepare(&self, _length: u64) {}

    fn write(&self, number: u64, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut inner = self.inner()?;
        let range = byte_range(offset, data.len())?;
        let sectors = range.start / SECTOR_BYTES..=range.end.saturating_sub(1) / SECTOR_BYTES;
        let segment = inner.segment(number)?;
        segment.cached.get_mut(range).ok_or(io::ErrorKind::UnexpectedEof)?.copy_from_slice(data);
        segment.dirty.extend(sectors);
        Ok(())
    }

    fn flush(&self, number: u64) -> io::Result<()> {
        let mut inner = self.inner()?;
        inner.flush_count += 1;
        let flush_count = inner.flush_count;
        let Some(FailingFlush { mode, .. }) = inner.failing_flush.filter(|failing| failing.number <= flush_count)
        else {
            inner.segment(number)?.flush();
            return Ok(());
        };

        inner.failing_flush = None;
        if mode == Failure::Kept {
            inner.partial_flush(|| self.disk.random.chance(50));
        } else {
            inner.lose_power(|| self.disk.random.chance(50));
        }
        if mode == Failure::Power {
            inner.generation += 1;
            if let Some(process) = inner.process.take() {
                process.kill();
            }
        }

        Err(io::Error::other("the disk failed to flush"))
    }

    fn remove(&self, number: u64) -> io::Result<()> {
        self.inner()?.segments.remove(&number);
        Ok(())
    }
}
