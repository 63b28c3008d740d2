//! One worker's connections to backends, and which backends it has ejected.
//!
//! Connections are stored at the backend's slot and checked against its number. So if a slot or an address now belongs
//! to another instance, the old instance's connections are never used. When a table drops a backend, its idle
//! connections are closed.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use common::id::Generation;

use crate::table::routes::CompiledTable;
use crate::upstream::backend::Backend;
use crate::upstream::exchange::BackendConnection;

/// How long a connection may be idle and still be reused.
///
/// Applications close idle connections: gunicorn after 2 s, Node and uvicorn after 5 s. If a `POST` is sent at that
/// moment, it cannot be repeated, so the router closes the connection first.
pub(crate) const IDLE_LIMIT: Duration = Duration::from_millis(1500);
/// The most idle connections of one worker to one backend. Any more are left over from a burst.
const IDLE_MAX: usize = 128;

/// One worker's connections and ejections.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    slots: RefCell<Vec<Option<Slot>>>,
    /// The generation of the mesh. Older connections are not kept, because they may lack encryption.
    pub(crate) mesh: Cell<Generation>,
}

#[derive(Debug)]
struct Slot {
    /// The number of the backend in this slot.
    number: u64,
    idle: Vec<Idle>,
    is_ejected: bool,
}

#[derive(Debug)]
struct Idle {
    connection: Box<BackendConnection>,
    since: Instant,
}

impl Pool {
    /// Takes the most recently used connection that still works.
    pub(crate) fn take(&self, backend: &Backend, now: Instant) -> Option<Box<BackendConnection>> {
        let mut slots = self.slots.borrow_mut();
        let slot = slot_mut(&mut slots, backend)?;
        while let Some(mut idle) = slot.idle.pop() {
            if now.saturating_duration_since(idle.since) > IDLE_LIMIT {
                slot.idle.clear();
                return None;
            }
            if idle.connection.is_ready() {
                return Some(idle.connection);
            }
        }
        None
    }

    /// Stores a connection whose response is complete.
    pub(crate) fn put(&self, backend: &Backend, connection: Box<BackendConnection>, now: Instant) {
        let mut slots = self.slots.borrow_mut();
        let Some(slot) = slot_mut(&mut slots, backend) else {
            return;
        };
        if slot.idle.len() < IDLE_MAX && connection.mesh == self.mesh.get() {
            slot.idle.push(Idle { connection, since: now });
        }
    }

    /// True if a connection attempt has failed and no probe has succeeded since.
    pub(crate) fn is_ejected(&self, backend: &Backend) -> bool {
        self.slots
            .borrow()
            .get(backend.slot)
            .and_then(Option::as_ref)
            .is_some_and(|slot| slot.number == backend.number && slot.is_ejected)
    }

    /// Ejects or readmits a backend; true if that changed its state.
    pub(crate) fn set_ejected(&self, backend: &Backend, is_ejected: bool) -> bool {
        let mut slots = self.slots.borrow_mut();
        let Some(slot) = slot_mut(&mut slots, backend) else {
            return false;
        };
        if is_ejected {
            slot.idle.clear();
        }
        std::mem::replace(&mut slot.is_ejected, is_ejected) != is_ejected
    }

    /// Adds slots for the backends of `table`, and removes those of all others.
    pub(crate) fn reconcile(&self, table: &CompiledTable) {
        let mut slots = self.slots.borrow_mut();
        let mut old_slots = std::mem::take(&mut *slots);
        for backend in &table.backends {
            if slots.len() <= backend.slot {
                slots.resize_with(backend.slot + 1, || None);
            }
            let existing =
                old_slots.get_mut(backend.slot).and_then(Option::take).filter(|slot| slot.number == backend.number);
            slots[backend.slot] =
                Some(existing.unwrap_or_else(|| Slot { number: backend.number, idle: Vec::new(), is_ejected: false }));
        }
    }

    /// Closes connections that have been idle for too long.
    pub(crate) fn sweep(&self, now: Instant) {
        for slot in self.slots.borrow_mut().iter_mut().flatten() {
            slot.idle.retain(|idle| now.saturating_duration_since(idle.since) <= IDLE_LIMIT);
        }
    }
}

/// The slot of `backend`, if the worker's table names it.
fn slot_mut<'slots>(slots: &'slots mut [Option<Slot>], backend: &Backend) -> Option<&'slots mut Slot> {
    slots.get_mut(backend.slot).and_then(Option::as_mut).filter(|slot| slot.number == backend.number)
}
