//! The endpoints of the pacemakers, and which one answered last.

use std::sync::Arc;

use tokio::sync::watch;

use crate::error::Error;
use crate::transport::configuration;

/// More than the largest group of pacemakers has, so that clusters can move.
const ENDPOINTS_MAX: usize = 16;

/// The endpoints; shared by all clones of a client.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    known: Arc<watch::Sender<KnownEndpoints>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct KnownEndpoints {
    endpoints: Arc<[String]>,
    /// The index of the endpoint that answered last.
    preferred: usize,
}

/// An endpoint to try.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) endpoint: String,
    /// The preferred endpoint when the round began.
    preferred: String,
}

impl Route {
    pub(crate) fn new(endpoints: &[String]) -> Result<Self, Error> {
        let known = KnownEndpoints { endpoints: validate(endpoints)?, preferred: 0 };
        Ok(Self { known: Arc::new(watch::Sender::new(known)) })
    }

    /// Replaces the endpoints. The endpoint that answered last stays preferred if it is in the new list.
    pub(crate) fn replace(&self, endpoints: &[String]) {
        let (valid, bad): (Vec<_>, Vec<_>) =
            endpoints.iter().cloned().partition(|endpoint| reqwest::Url::parse(endpoint).is_ok());
        if !bad.is_empty() {
            tracing::warn!(?bad, "skipped pacemakers whose addresses are not URLs");
        }
        let Ok(endpoints) = validate(&valid) else {
            return;
        };

        self.known.send_if_modified(|known| {
            let previous = known.preferred();
            let preferred = endpoints.iter().position(|endpoint| *endpoint == previous);
            let newer = KnownEndpoints { preferred: preferred.unwrap_or(0), endpoints };
            let has_changed = newer != *known;
            *known = newer;
            has_changed
        });
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.known.borrow().endpoints.to_vec()
    }

    pub(crate) fn preferred(&self) -> String {
        self.known.borrow().preferred()
    }

    pub(crate) fn has_several(&self) -> bool {
        self.known.borrow().endpoints.len() > 1
    }

    /// All endpoints, starting with the one that answered last.
    pub(crate) fn candidates(&self) -> Vec<Candidate> {
        let known = self.known.borrow();
        let preferred = known.preferred();
        let (before, rest) = known.endpoints.split_at(known.preferred);
        rest.iter()
            .chain(before)
            .map(|endpoint| Candidate { endpoint: endpoint.clone(), preferred: preferred.clone() })
            .collect()
    }

    /// Prefers an endpoint that has answered, unless another request has chosen one in the meantime.
    pub(crate) fn prefer(&self, candidate: &Candidate) {
        if candidate.endpoint == candidate.preferred {
            return;
        }

        self.known.send_if_modified(|known| {
            let Some(index) = known.endpoints.iter().position(|endpoint| *endpoint == candidate.endpoint) else {
                return false;
            };
            let is_unchanged = known.preferred() == candidate.preferred;
            if is_unchanged {
                known.preferred = index;
            }
            is_unchanged
        });
    }

    /// Notifies when another endpoint becomes preferred.
    pub(crate) fn switches(&self) -> SwitchWatcher {
        let known = self.known.subscribe();
        let preferred = known.borrow().preferred();
        SwitchWatcher { known, preferred }
    }
}

impl KnownEndpoints {
    fn preferred(&self) -> String {
        self.endpoints.get(self.preferred).cloned().unwrap_or_default()
    }
}

/// Waits until another endpoint is preferred.
#[derive(Debug)]
pub(crate) struct SwitchWatcher {
    known: watch::Receiver<KnownEndpoints>,
    preferred: String,
}

impl SwitchWatcher {
    /// Waits until other requests have switched to another endpoint.
    pub(crate) async fn switched(&mut self) {
        let preferred = &self.preferred;
        if self.known.wait_for(|known| known.preferred() != *preferred).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

fn validate(endpoints: &[String]) -> Result<Arc<[String]>, Error> {
    if endpoints.is_empty() {
        return Err(configuration("the cluster", "at least one endpoint is needed"));
    }
    for endpoint in endpoints {
        reqwest::Url::parse(endpoint).map_err(|error| configuration(endpoint, error))?;
    }
    Ok(endpoints.iter().take(ENDPOINTS_MAX).map(|endpoint| endpoint.trim_end_matches('/').to_owned()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(names: &[&str]) -> Route {
        let endpoints: Vec<String> = names.iter().map(|name| format!("http://{name}")).collect();
        Route::new(&endpoints).unwrap()
    }

    fn order(route: &Route) -> String {
        let candidates = route.candidates();
        candidates.iter().map(|candidate| candidate.endpoint.trim_start_matches("http://")).collect()
    }

    #[test]
    fn pacemaker_that_responded_last_is_tried_first() {
        let route = route(&["a", "b", "c"]);
        let candidates = route.candidates();

        route.prefer(&candidates[1]);
        assert_eq!(order(&route), "bca");
        route.prefer(&candidates[2]);
        assert_eq!(order(&route), "bca", "another request had moved on");

        route.replace(&["http://d", "http://b", "no URL"].map(str::to_owned));
        assert_eq!(order(&route), "bd");
        route.replace(&["http://e".to_owned()]);
        route.replace(&[]);
        assert_eq!(order(&route), "e");
    }

    #[tokio::test]
    async fn switching_pacemakers_notifies_watchers() {
        let route = route(&["a", "b"]);
        let mut switches = route.switches();
        let candidates = route.candidates();

        route.prefer(&candidates[0]);
        let brief_wait = std::time::Duration::from_millis(1);
        assert!(tokio::time::timeout(brief_wait, switches.switched()).await.is_err());
        route.prefer(&candidates[1]);

        switches.switched().await;
    }
}
