//! Limits the router's allocations per request. They hardly depend on the machine, unlike its speed.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncRead, AsyncWrite};

use crate::harness::backend::Application;
use crate::harness::tls::TlsClient;
use crate::harness::wire::Wire;
use crate::harness::{World, listen_for_https, route};

const REQUESTS_PER_ROUND: usize = 50;

static ALLOCATIONS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// True on the thread of the test, which also runs the client, the backend and the pacemaker.
    static IS_IGNORED: Cell<bool> = const { Cell::new(false) };
}

/// Counts for the whole process, which works because nextest gives each test its own.
#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

struct CountingAllocator;

#[expect(unsafe_code, reason = "an allocator cannot be written without it")]
// SAFETY: the system's allocator does all the work, and counting does not allocate.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(usize::from(!IS_IGNORED.get()), Ordering::Relaxed);
        // SAFETY: the caller has the same obligations to us.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the pointer is from `alloc` above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// The count of the best round, because the first round connects to the backend, and timers may run in any round.
async fn allocations_per_request(mut wire: Wire<impl AsyncRead + AsyncWrite + Unpin>) -> usize {
    let mut fewest = usize::MAX;
    for _ in 0..5 {
        ALLOCATIONS.store(0, Ordering::Relaxed);
        for _ in 0..REQUESTS_PER_ROUND {
            wire.send("GET / HTTP/1.1\r\nhost: one.test\r\naccept: */*\r\n\r\n").await;
            assert_eq!(wire.read_answer().await.unwrap().status, 200);
        }
        fewest = fewest.min(ALLOCATIONS.load(Ordering::Relaxed));
    }
    fewest / REQUESTS_PER_ROUND
}

#[tokio::test]
async fn logged_request_stays_within_its_allocations() {
    IS_IGNORED.set(true);
    let application = Application::start("one").await;
    let world = World::start_with(|config| {
        listen_for_https(config);
        config.access_log = true;
    })
    .await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;

    let plain = allocations_per_request(Wire::connect(world.address()).await).await;
    let wire = TlsClient::new().connect(world.https(), "one.test").await;
    let secure = allocations_per_request(wire).await;

    assert!(
        (1..=21).contains(&plain) && (1..=23).contains(&secure),
        "{plain} allocations without TLS, {secure} with it"
    );
}
