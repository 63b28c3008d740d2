//! Hundreds of slow visitors at one application, and a neighbor that must not notice.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use common::id::ApplicationId;
use common::routing_table::Route;
use futures_util::future::join_all;
use router::BufferLimits;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use testing::{SmallDisk, need, require};
use tokio::process::Command;

use super::{
    BODY_BYTES, BUFFER_DISK, BUFFER_FILES, BUFFER_MEMORY, IN_FLIGHT, LIMITS_REACHED, collecting_route, length_header,
    start_download, start_upload, wait_until_all_is_freed,
};
use crate::harness::backend::Application;
use crate::harness::program::{Port, Program, server_dir};
use crate::harness::visitor::{self, content};
use crate::harness::wire::Wire;
use crate::harness::{World, eventually};

/// Low enough that a crowd reaches each limit of its application.
const LIMITS: BufferLimits =
    BufferLimits { memory_bytes: 32 << 20, disk_bytes: 64 << 20, files: 256, request_bytes: 1 << 30 };
/// Needs a file, even without its last byte.
const UPLOAD_BYTES: usize = 160 * 1024;
/// The memory of a slow visitor apart from its buffer: hyper's buffers for both connections, the parts that are on
/// their way, and the test's own sockets.
const CONNECTION_MAX_BYTES: u64 = 640 * 1024;

/// A router with a crowded application, which has one hostname for downloads and one for uploads, and a neighbor.
struct Crowd {
    world: World,
    downloads: Vec<Wire>,
    uploads: Vec<Wire>,
    _backends: (Program, Application),
}

impl Crowd {
    /// Half of the visitors stop reading a response, and the others stop before the last byte of an upload.
    async fn gather(visitors: usize, directory: &Path) -> Self {
        let files = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).unwrap();

        let source = start_file_server().await;
        let sink = Application::start("one").await;
        let world = World::start_with(|config| {
            config.data_dir = directory.to_owned();
            config.buffers = LIMITS;
            config.body_limit = config.long_pause_limit;
            config.write_limit = config.long_pause_limit;
            config.silence_limit = config.long_pause_limit;
        })
        .await;
        let neighbor = Route { application: ApplicationId(2), ..collecting_route(&[(3, sink.address)]) };
        let routes = [
            ("downloads.test", collecting_route(&[(1, source.address)])),
            ("uploads.test", collecting_route(&[(2, sink.address)])),
            ("neighbor.test", neighbor),
        ];
        world.publish(&routes).await;

        let mut downloads = Vec::new();
        let mut uploads = Vec::new();
        for _ in 0..visitors / 2 {
            downloads.push(start_download(&world, "downloads.test").await);
            uploads.push(start_slow_upload(&world, "uploads.test").await);
        }
        eventually("most visitors are streamed", || world.metric(LIMITS_REACHED) >= (visitors / 2) as f64).await;
        Self { world, downloads, uploads, _backends: (source, sink) }
    }

    /// Lets some visitors of each kind finish, from the first to the last. The others leave.
    async fn disperse(self) {
        let step = self.downloads.len() / 10;
        let downloads = self.downloads.into_iter().step_by(step).map(async |mut wire| {
            assert!(visitor::read_slowly(&mut wire, BODY_BYTES).await == content(BODY_BYTES));
        });
        join_all(downloads).await;
        join_all(self.uploads.into_iter().step_by(step).map(finish_upload)).await;

        wait_until_all_is_freed(&self.world).await;
    }
}

/// Serves the downloads from another process, because this process may not have four descriptors for each visitor.
async fn start_file_server() -> Program {
    let port = Port::reserve();
    let directory = server_dir();
    let configuration = format!(
        "daemon off; master_process off; pid nginx.pid; events {{ worker_connections 8192; }}
        http {{
            access_log off; send_timeout 1h;
            client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
            server {{ listen {} sndbuf=32k; root .; }}
        }}",
        port.address
    );
    fs::write(directory.path().join("nginx.conf"), configuration).unwrap();
    fs::write(directory.path().join("index.html"), content(BODY_BYTES)).unwrap();

    let mut command = Command::new(need::NGINX.path());
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(directory.path());
    Program::start(&mut command, port, directory).await
}

async fn start_slow_upload(world: &World, host: &str) -> Wire {
    let mut wire = start_upload(world, host, &length_header(UPLOAD_BYTES + 1)).await;
    wire.send(content(UPLOAD_BYTES)).await;
    wire
}

async fn finish_upload(mut wire: Wire) {
    wire.send("!").await;
    let answer = wire.read_answer().await.unwrap();
    assert!(answer.body.strip_suffix(b"!") == Some(&content(UPLOAD_BYTES)), "{}", answer.head);
}

/// The sizes of the files without a name that this process has open in a directory.
fn unnamed_files(directory: &Path) -> Vec<u64> {
    fs::read_dir("/proc/self/fd")
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|link| fs::read_link(link).is_ok_and(|target| target.starts_with(directory)))
        .filter_map(|link| fs::metadata(link).ok())
        .filter(|file| file.nlink() == 0)
        .map(|file| file.len())
        .collect()
}

fn resident_bytes() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("RssAnon:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 1024
}

async fn check_crowd(visitors: usize) {
    let directory = tempfile::tempdir().unwrap();
    let memory_before = resident_bytes();

    let crowd = Crowd::gather(visitors, directory.path()).await;

    let world = &crowd.world;
    let files = unnamed_files(directory.path());
    let memory = resident_bytes() - memory_before;
    println!("{visitors} visitors: {} KiB of memory each, {} files", memory / 1024 / visitors as u64, files.len());
    assert!((1..=LIMITS.files / 4).contains(&(files.len() as u64)), "{} files", files.len());
    assert!(files.iter().sum::<u64>() <= LIMITS.disk_bytes / 4);
    assert!(world.metric(BUFFER_MEMORY) <= (LIMITS.memory_bytes / 4) as f64);
    assert!(memory <= LIMITS.memory_bytes / 4 + visitors as u64 * CONNECTION_MAX_BYTES, "{memory} bytes");

    let files_before = world.metric(BUFFER_FILES);
    let neighbor = start_slow_upload(world, "neighbor.test").await;
    eventually("the neighbor gets a file", || world.metric(BUFFER_FILES) > files_before).await;
    assert_eq!(world.text("neighbor.test").await, "one");
    finish_upload(neighbor).await;

    crowd.disperse().await;
    assert_eq!(unnamed_files(directory.path()), [0_u64; 0]);
}

async fn check_crowd_on_full_disk(visitors: usize) {
    require(&[need::ROOT]);
    let disk = SmallDisk::new(1 << 20);
    assert!(fs::write(disk.path().join("filler"), vec![0; 2 << 20]).is_err());

    let crowd = Crowd::gather(visitors, disk.path()).await;

    let world = &crowd.world;
    eventually("all visitors are streamed", || world.metric(IN_FLIGHT) == visitors as f64).await;
    assert_eq!(world.metric(BUFFER_DISK), 0.0);
    assert!(world.metric(BUFFER_MEMORY) <= (LIMITS.memory_bytes / 4) as f64);
    assert_eq!(world.text("neighbor.test").await, "one");
    finish_upload(start_slow_upload(world, "neighbor.test").await).await;

    crowd.disperse().await;
}

#[tokio::test]
async fn five_hundred_slow_visitors_stay_within_the_limits_and_spare_the_neighbor() {
    check_crowd(500).await;
}

#[tokio::test]
async fn five_hundred_slow_visitors_are_streamed_on_a_full_disk() {
    check_crowd_on_full_disk(500).await;
}

#[tokio::test]
async fn buffers_leave_the_space_that_the_disk_guard_defends() {
    require(&[need::ROOT]);
    let size = 24 << 20;
    let disk = SmallDisk::new(size);

    let crowd = Crowd::gather(60, disk.path()).await;

    assert!(crowd.world.metric(BUFFER_DISK) > 0.0);
    assert!(crowd.world.metric(BUFFER_DISK) <= (size * 2 / 3 / 4) as f64, "a quarter of the spare space");
    crowd.disperse().await;
}

mod soak {
    #[tokio::test]
    async fn five_thousand_slow_visitors_stay_within_the_limits_and_spare_the_neighbor() {
        super::check_crowd(5_000).await;
    }

    #[tokio::test]
    async fn five_thousand_slow_visitors_are_streamed_on_a_full_disk() {
        super::check_crowd_on_full_disk(5_000).await;
    }
}
