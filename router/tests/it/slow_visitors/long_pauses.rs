//! WebSockets, TCP ports and transfers of the API, whose clients may pause for much longer than visitors.

use std::net::SocketAddr;
use std::time::Duration;

use common::id::Generation;
use common::routing_table::RoutingTable;
use common::rules::tcp::TcpService;
use common::secret::Secret;
use router::ApiProxy;

use super::{
    BODY_BYTES, BUFFER_FILES, IN_FLIGHT, TOKEN, head_with_length, length_header, serve_content, start_download,
    start_upload, wait_until_all_is_freed,
};
use crate::harness::backend::{Application, Script};
use crate::harness::program::Port;
use crate::harness::visitor::{self, content};
use crate::harness::wire::Wire;
use crate::harness::{World, route, table};

/// The limit on pauses of visitors, and on the silence of any machine.
const SHORT_LIMIT: Duration = Duration::from_secs(2);
/// Long enough for the router and the kernel to apply that limit.
const PAUSE: Duration = Duration::from_secs(5);

/// A router whose API and whose only application are both at `backend`.
async fn start_world(backend: SocketAddr, long_pause_limit: Duration) -> World {
    let world = World::start_with(|config| {
        config.api = Some(ApiProxy { address: backend, secret: Secret::new("secret".to_owned()) });
        config.body_limit = SHORT_LIMIT;
        config.write_limit = SHORT_LIMIT;
        config.silence_limit = SHORT_LIMIT;
        config.long_pause_limit = long_pause_limit;
    })
    .await;
    world.pacemaker.publish_table(RoutingTable { api: Some("api.test".to_owned()), ..table(Generation(1), &[]) });
    world.wait_applied(Generation(1)).await;
    world
}

/// A kind of stream that may pause.
#[derive(Clone, Copy, Debug)]
enum StreamKind {
    ApiDownload,
    WebSocket,
    TcpPort,
}

/// A stream of [`BODY_BYTES`] whose client has not read them yet.
struct OpenStream {
    world: World,
    wire: Wire,
    _backend: Script,
}

impl OpenStream {
    async fn start(kind: StreamKind, long_pause_limit: Duration) -> Self {
        let head = match kind {
            StreamKind::ApiDownload => head_with_length(""),
            StreamKind::WebSocket | StreamKind::TcpPort => {
                "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n".to_owned()
            }
        };
        let backend = serve_content(head).await;
        let world = start_world(backend.address, long_pause_limit).await;

        let mut site = route(&[(1, backend.address)]);
        let wire = match kind {
            StreamKind::ApiDownload => start_download(&world, "api.test").await,
            StreamKind::WebSocket => {
                world.publish(&[("one.test", site)]).await;
                upgrade(world.address()).await
            }
            StreamKind::TcpPort => {
                let port = Port::reserve();
                site.rules.tcp = Some(TcpService { port: port.address.port(), to: None, tls: false, proxy: false });
                world.publish(&[("port.test", site)]).await;
                upgrade(port.address).await
            }
        };
        Self { world, wire, _backend: backend }
    }
}

async fn upgrade(address: SocketAddr) -> Wire {
    let mut wire = visitor::connect(address).await;
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n").await;
    assert!(wire.read_head().await.unwrap().starts_with("HTTP/1.1 101"));
    wire
}

/// Runs a test for all kinds at the same time, because it mostly waits.
async fn for_each_kind(test: impl AsyncFn(StreamKind)) {
    tokio::join!(test(StreamKind::ApiDownload), test(StreamKind::WebSocket), test(StreamKind::TcpPort));
}

#[tokio::test]
async fn client_that_pauses_and_then_reads_slowly_gets_everything() {
    for_each_kind(async |kind| {
        let mut stream = OpenStream::start(kind, Duration::from_hours(1)).await;

        host::delay(PAUSE).await;

        assert_eq!([stream.world.metric(IN_FLIGHT), stream.world.metric(BUFFER_FILES)], [1.0, 0.0], "{kind:?}");
        assert!(visitor::read_slowly(&mut stream.wire, BODY_BYTES).await == content(BODY_BYTES), "{kind:?}");
    })
    .await;
}

#[tokio::test]
async fn pause_beyond_the_long_limit_ends_the_stream() {
    for_each_kind(async |kind| {
        let mut stream = OpenStream::start(kind, SHORT_LIMIT).await;

        wait_until_all_is_freed(&stream.world).await;

        assert!(visitor::read_slowly(&mut stream.wire, BODY_BYTES).await.len() < BODY_BYTES, "{kind:?}");
    })
    .await;
}

#[tokio::test]
async fn client_that_dies_during_a_pause_is_noticed_long_before_the_limit() {
    for_each_kind(async |kind| {
        let stream = OpenStream::start(kind, Duration::from_hours(1)).await;
        // By then, the router's checks have replaced the kernel's limit.
        host::delay(SHORT_LIMIT / 4).await;
        assert_eq!(stream.world.metric(IN_FLIGHT), 1.0, "{kind:?}");

        visitor::cut_power(&stream.wire.stream);

        wait_until_all_is_freed(&stream.world).await;
    })
    .await;
}

#[tokio::test]
async fn end_of_a_transfer_waits_for_its_paused_client_after_the_connection_is_done() {
    // More than the client's socket takes, but less than both sockets together.
    let length = 72 * 1024;
    let api = Application::start("api").await;
    let world = start_world(api.address, Duration::from_hours(1)).await;

    let mut wire = start_upload(&world, "api.test", &(length_header(length) + TOKEN + "connection: close\r\n")).await;
    wire.send(content(length)).await;
    host::delay(PAUSE).await;

    assert_eq!(world.metric("pm_router_connections_open"), 1.0);
    assert!(wire.read_answer().await.unwrap().body == content(length));
}

#[tokio::test]
async fn visitor_of_the_console_may_not_pause_for_long() {
    let api = serve_content(head_with_length("")).await;
    let world = start_world(api.address, Duration::from_hours(1)).await;

    let mut wire = visitor::connect(world.address()).await;
    wire.send("GET / HTTP/1.1\r\nhost: api.test\r\n\r\n").await;
    wire.read_head().await.unwrap();

    wait_until_all_is_freed(&world).await;
    assert_eq!(world.metric("pm_router_requests_aborted_total"), 1.0);
}

#[tokio::test]
async fn upload_to_the_api_may_pause() {
    let api = Application::start("api").await;
    let world = start_world(api.address, Duration::from_hours(1)).await;

    let mut wire = start_upload(&world, "api.test", &(length_header(4) + TOKEN)).await;
    wire.send("ab").await;
    host::delay(PAUSE).await;
    wire.send("cd").await;

    assert_eq!(wire.read_answer().await.unwrap().body, b"abcd");
}
