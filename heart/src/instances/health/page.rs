//! Requests for pages, with which the leader compares releases and confirms that an instance hangs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use common::api::conditions::PageResponse;
use common::api::rehearsals::RehearsalLogin;
use common::id::InstanceId;
use node::page_search::{PageSearch, SearchedPage};
use parking_lot::Mutex;

use super::StartCheck;
use super::check::excerpt;
use super::installer;
use super::probe::{Probe, ProbeDepth};
use crate::machine::listening::{Listener, listener};
use crate::machine::processes::ProcessIdentity;
use crate::process::shim::Secrets;
use crate::process::shim::log::Masks;

/// The processes that have a port, until they end.
pub(crate) type Servers = Mutex<BTreeMap<InstanceId, Server>>;

/// A process that has a port.
#[derive(Clone)]
pub(crate) struct Server {
    /// The number of its run.
    pub(crate) run: u64,
    at: SocketAddr,
    shim: ProcessIdentity,
    secrets: Arc<Secrets>,
}

common::debug_fields!(Server, run, at);

impl Server {
    pub(crate) fn of(check: &StartCheck, shim: &ProcessIdentity, run: u64) -> Option<Self> {
        let StartCheck::Listens { at, secrets, .. } = check else {
            return None;
        };
        Some(Self { run, at: *at, shim: shim.clone(), secrets: Arc::clone(secrets) })
    }

    /// The address at which the heart reaches the process.
    pub(crate) fn address(&self) -> SocketAddr {
        match listener(self.at.port(), self.at.ip(), &self.shim) {
            Ok(Listener::Instance { local_ip }) => SocketAddr::new(local_ip, self.at.port()),
            _ => self.at,
        }
    }

    /// Sends one request.
    pub(crate) async fn get(self, search: &PageSearch) -> SearchedPage {
        let request = &search.request;
        let probe = Probe { address: self.address(), hostname: Some(&request.host), path: &request.path };
        let depth = if search.seeks_installer { ProbeDepth::Html } else { ProbeDepth::Head };
        let result = tokio::time::timeout(request.timeout.duration(), probe.fetch(depth, search.login.as_ref())).await;
        let is_installer = matches!(&result, Ok(Ok(response)) if installer::is_installer(&response.html));
        let has_timed_out = result.is_err();
        let location = match &result {
            Ok(Ok(response)) => response.location.clone(),
            Ok(Err(_)) | Err(_) => None,
        };

        let (status, description) = match result {
            Ok(Ok(response)) if response.prefix.is_empty() => {
                (Some(response.status), format!("status {}", response.status))
            }
            Ok(Ok(response)) => {
                let login = search.login.iter().flat_map(RehearsalLogin::secret_parts).map(str::to_owned);
                let secrets: Vec<String> = self.secrets.masked().iter().cloned().chain(login).collect();
                let summarize = move || excerpt(Masks::of(&secrets).map(Arc::new), &response.prefix);
                let text = host::spawn_blocking(summarize).await.unwrap_or_default();
                (Some(response.status), format!("status {} ({text})", response.status))
            }
            Ok(Err(error)) => (None, format!("no response ({error})")),
            Err(_) => (None, format!("no response within {}", request.timeout)),
        };
        let response = PageResponse { status, location, has_timed_out, description, output_tail: String::new() };
        SearchedPage { response, is_installer }
    }
}
