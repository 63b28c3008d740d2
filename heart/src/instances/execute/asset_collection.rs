//! Collects the hashed files of a running instance, with the steps in [`crate::assets`].

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use common::assignment::AssignedInstance;
use common::id::InstanceId;

use super::Executor;
use crate::assets::probe::{Certainty, Prober};
use crate::assets::search;
use crate::assets::store::AssetStore;

/// The time before each attempt. An instance may fail its first requests while it warms up.
const ATTEMPT_DELAYS: [Duration; 3] = [Duration::ZERO, Duration::from_secs(10), Duration::from_mins(1)];

/// The facts about an instance that are needed to collect its files.
#[derive(Clone, Debug)]
pub(crate) struct AssetCollection {
    instance: InstanceId,
    store: AssetStore,
    hostname: String,
    /// The kept paths, relative to the release's files.
    kept: Vec<PathBuf>,
    /// The directories that the instance serves, by the beginning of a URL's path.
    mounts: Vec<(String, String)>,
}

impl AssetCollection {
    /// None for an instance that gets no requests from visitors.
    pub(crate) fn of(executor: &Executor, assigned: &AssignedInstance) -> Option<Self> {
        let is_public = assigned.subject.urls.contains_key(&assigned.instance_type);
        if assigned.is_server || (!is_public && assigned.static_files.is_empty()) {
            return None;
        }

        let application = assigned.subject.application_id;
        let kept = assigned.keep.iter().flat_map(|keep| &keep.paths).map(|path| path.relative().to_owned());
        let volumes = assigned.runtime.image().into_iter().flat_map(|image| &image.volumes);
        Some(Self {
            instance: assigned.id,
            store: AssetStore::of(
                &executor.directories,
                application,
                &assigned.package.digest,
                &assigned.instance_type,
            ),
            hostname: assigned.hostname.clone()?,
            kept: kept.chain(volumes.map(|volume| volume.path.trim_start_matches('/').into())).collect(),
            mounts: assigned.static_files.clone().into_iter().collect(),
        })
    }

    /// Collects the files in the background, unless another instance of the release has done so.
    pub(crate) fn begin(self, executor: &Executor) {
        let shared = executor.clone();
        executor.spawn(async move {
            shared.shutdown.run_until_cancelled(self.collect(&shared)).await;
        });
    }

    async fn collect(&self, executor: &Executor) {
        for delay in ATTEMPT_DELAYS {
            host::delay(delay).await;
            let _turn = executor.asset_collections.lock().await;

            let is_first_attempt = delay.is_zero();
            if is_first_attempt && self.store.exists() {
                return;
            }
            let server = executor.servers.lock().get(&self.instance).cloned();
            let Some(server) = server else { return };

            match self.attempt(executor, server.address()).await {
                Ok(Certainty::Sure) => return,
                Ok(Certainty::Unsure) => {}
                Err(error) => {
                    let instance = self.instance;
                    tracing::info!(%instance, %error, "could not keep the hashed files of a release for open tabs");
                }
            }
        }
    }

    async fn attempt(&self, executor: &Executor, address: SocketAddr) -> io::Result<Certainty> {
        let Self { instance, store, hostname, kept, mounts } = self.clone();
        let directory = executor.directories.instance(instance);
        let groups = host::blocking(move || search::groups(&directory, &kept)).await?;
        let (public, certainty) = Prober::new(address, hostname, &mounts).public_groups(groups).await?;
        host::blocking(move || store.create(public)).await?;
        Ok(certainty)
    }
}
