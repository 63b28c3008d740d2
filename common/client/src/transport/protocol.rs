//! Refuses a pacemaker from before the previous release, which would misread this program's requests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::api::{PROTOCOL_HEADER, Problem, ProblemCode, application_problems};
use common::protocol::{ProtocolVersion, RESTART_TOGETHER};
use parking_lot::Mutex;
use reqwest::{Method, RequestBuilder, Response, StatusCode};

use super::{ANSWER_TIMEOUT, accept, unreachable};
use crate::error::Error;

/// Remembers the endpoints whose pacemakers are new enough; shared by all clones of a client. An endpoint that is too
/// old is checked again for each request, so a node notices when it has been upgraded.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProtocolCheck {
    accepted: Arc<Mutex<BTreeSet<String>>>,
}

impl ProtocolCheck {
    /// Sends a request, and fails if the pacemaker is too old. Such a pacemaker is never sent a change.
    pub(super) async fn send(
        &self,
        action: &'static str,
        endpoint: &str,
        request: RequestBuilder,
    ) -> Result<Response, Error> {
        let no_answer = unreachable(action, endpoint);
        if self.accepted.lock().contains(endpoint) {
            return request.send().await.map_err(no_answer);
        }

        let (http, request) = request.build_split();
        let request = request.map_err(&no_answer)?;
        let timeout = request.timeout().map_or(ANSWER_TIMEOUT, |timeout| ANSWER_TIMEOUT.min(*timeout));
        let probe = Probe { http: &http, action, endpoint, timeout };

        if request.method() != Method::GET {
            return match self.check(probe).await? {
                Some(busy) => Ok(busy),
                None => http.execute(request).await.map_err(no_answer),
            };
        }

        // Reading does no harm, and the answer usually makes the probe unnecessary.
        let response = http.execute(request).await.map_err(no_answer)?;
        if names_supported_protocol(&response) {
            self.accepted.lock().insert(endpoint.to_owned());
            return Ok(response);
        }
        Ok(self.check(probe).await?.unwrap_or(response))
    }

    /// Fails if the pacemaker is too old. Returns its answer if it is too busy to say, as while it starts.
    async fn check(&self, probe: Probe<'_>) -> Result<Option<Response>, Error> {
        let response = probe.send().await?;
        if response.status() == StatusCode::SERVICE_UNAVAILABLE {
            return Ok(Some(response));
        }
        if response.status() == StatusCode::METHOD_NOT_ALLOWED || names_supported_protocol(&response) {
            self.accepted.lock().insert(probe.endpoint.to_owned());
            return Ok(None);
        }

        // Any other answer is not from a pacemaker, and the caller's own request explains that better.
        match accept(probe.action, response).await {
            Err(Error::Refused { problem, .. }) if problem.code == ProblemCode::PathNotFound => Err(probe.too_old()),
            Ok(_) | Err(Error::Refused { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// A request that changes nothing and needs no credentials, and whose answer shows how old a pacemaker is.
#[derive(Clone, Copy)]
struct Probe<'a> {
    http: &'a reqwest::Client,
    action: &'static str,
    endpoint: &'a str,
    timeout: Duration,
}

impl Probe<'_> {
    // Upgrade from format 7: its answers name no protocol version, so this asks for a path that older programs lack.
    // A pacemaker with that path refuses the method. Afterwards, the header of the answer from `/readyz` is enough.
    async fn send(self) -> Result<Response, Error> {
        let url = format!("{}{}", self.endpoint, application_problems::OF_ALL.path);
        let request = self.http.request(Method::OPTIONS, url).timeout(self.timeout);
        request.send().await.map_err(unreachable(self.action, self.endpoint))
    }

    fn too_old(self) -> Error {
        let detail = format!(
            "The node at {} has a pm from before protocol version {}, which this pm does not work with. To upgrade \
             that cluster, {RESTART_TOGETHER}. Until then, use the cluster's own pm.",
            self.endpoint,
            ProtocolVersion::PREVIOUS
        );
        let code = ProblemCode::ProtocolTooOld.as_str();
        let problem = Problem::new(StatusCode::CONFLICT.as_u16(), code, "The cluster is too old for this pm.", detail);
        Error::Refused { action: self.action, problem: Box::new(problem) }
    }
}

fn names_supported_protocol(response: &Response) -> bool {
    let header = response.headers().get(PROTOCOL_HEADER).and_then(|value| value.to_str().ok());
    !ProtocolVersion::from_header(header).is_too_old()
}
