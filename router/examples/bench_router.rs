//! A router without a cluster, with one hostname and one backend, for `scripts/bench-router` and
//! `scripts/bench-slow-visitors`.
//!
//! `bench_router LISTEN BACKEND WORKERS [HOSTNAMES]`; extra hostnames fill the table. The variables `ACCESS_LOG` and
//! `BUFFER_UPLOADS` turn on what they name.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;

use common::application::{HttpsSpec, TimeoutsSpec};
use common::id::{ApplicationId, Generation, InstanceId, InstanceTypeName, NodeId, VersionNumber};
use common::routing_table::{Backend, Route, RoutingTable};
use router::Config;
use tokio_util::sync::CancellationToken;

/// The same allocator as `pm`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [listen, backend, workers, rest @ ..] = &arguments[..] else {
        return Err("usage: bench_router LISTEN BACKEND WORKERS [HOSTNAMES]".into());
    };
    let hostnames: u64 = rest.first().map_or(Ok(0), |count| count.parse())?;

    let directory = tempfile::tempdir()?;
    let file = serde_json::json!({ "format": 1, "table": table(backend.parse()?, hostnames)? });
    std::fs::write(directory.path().join("routes.json"), file.to_string())?;

    // Port 9 is the discard service: no pacemaker responds there, so the router uses the table on disk.
    let client = pacemaker_client::Client::new(&["http://127.0.0.1:9".to_owned()], "none")?;
    let mut config = Config::new(NodeId(1), directory.path().to_owned(), client);
    config.listen = listen.parse()?;
    config.workers = workers.parse()?;
    config.access_log = std::env::var_os("ACCESS_LOG").is_some();

    let running = router::start(config, CancellationToken::new()).await?;
    running.finished.await??;
    Ok(())
}

fn table(backend: SocketAddr, hostnames: u64) -> Result<RoutingTable, Box<dyn Error>> {
    let mut routes = BTreeMap::new();
    for number in 0..=hostnames {
        let name = match number {
            0 => "bench.test".to_owned(),
            _ => format!("app{number}.bench.test"),
        };
        let mut route = Route {
            application: ApplicationId(number),
            application_name: format!("app{number}"),
            workspace: "bench".to_owned(),
            instance_type: InstanceTypeName::parse("web")?,
            backends: vec![Backend {
                instance: InstanceId(number),
                version: VersionNumber(1),
                address: backend,
                is_overloaded: false,
                sleep: None,
            }],
            hold: false,
            lacks_data: false,
            buffers_uploads: std::env::var_os("BUFFER_UPLOADS").is_some(),
            paths: [].into(),
            rules: Box::default(),
            weighted: None,
            timeouts: TimeoutsSpec::default(),
            https: HttpsSpec::default(),
        };
        // In a real cluster, other applications have rules.
        route.rules.forwarding.compress = number > 0;
        routes.insert(name, route);
    }

    Ok(RoutingTable {
        cluster: String::new(),
        generation: Generation(1),
        routes,
        has_rules: true,
        ..RoutingTable::default()
    })
}
