//! Becomes a module of a release's `common`. It counts the branches of the core that have run, as a fuzzer does.
//!
//! The compiler calls these functions from the core only, so they do not call themselves.

use std::sync::atomic::{AtomicU64, Ordering};

static REACHED: AtomicU64 = AtomicU64::new(0);

/// The number of different branches that have run so far.
pub fn reached() -> u64 {
    REACHED.load(Ordering::Relaxed)
}

/// Each branch has a guard, which starts at zero.
#[unsafe(no_mangle)]
extern "C" fn __sanitizer_cov_trace_pc_guard_init(_start: *mut u32, _end: *mut u32) {}

#[unsafe(no_mangle)]
extern "C" fn __sanitizer_cov_trace_pc_guard(guard: &mut u32) {
    if *guard == 0 {
        *guard = 1;
        REACHED.fetch_add(1, Ordering::Relaxed);
    }
}
