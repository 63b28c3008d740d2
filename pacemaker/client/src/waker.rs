//! Asks hearts to start sleeping instances, and to keep them awake. No pacemaker takes part.

use std::net::SocketAddr;
use std::time::Duration;

use common::id::InstanceId;
use common::routing_table::{Sleep, WAKE_PATH};
use common::secret::Secret;
use host::{Backoff, error_chain};
use reqwest::header::{AUTHORIZATION, HeaderValue};
use tokio::time::{Instant, sleep_until, timeout};

use crate::Connections;

/// The maximum wait for a restarting agent whose instance is asleep.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// The pauses between two attempts meanwhile.
const RETRY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(500));

/// The time in which a living agent responds to a plain request.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// The time in which a living machine refuses a connection.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(500);

/// Wakes instances; clones share their connections.
#[derive(Clone, Debug)]
pub struct Waker {
    pub(crate) connections: Connections,
    /// For clusters without certificates.
    pub(crate) authorization: Option<HeaderValue>,
}

impl Waker {
    /// Uses these connections, with the token if they have no certificates.
    #[must_use]
    pub fn new(connections: Connections, token: &Secret) -> Self {
        let mut authorization = HeaderValue::from_str(&format!("Bearer {}", token.reveal()))
            .ok()
            .filter(|_| !connections.is_tls());
        authorization
            .iter_mut()
            .for_each(|value| value.set_sensitive(true));
        Self {
            connections,
            authorization,
        }
    }

    /// Waits for as long as the instance needs to start. Returns true if its heart has promised to keep it awake.
    ///
    /// Otherwise, the caller should try `address` anyway: an instance stays awake while its agent is dead.
    pub async fn wake(&self, instance: InstanceId, address: SocketAddr, sleep: &Sleep) -> bool {
        let (deadline, mut retry) = (Instant::now() + RESTART_TIMEOUT, RETRY);
        loop {
            match self.send_wake(instance, sleep).await {
                Ok(is_awake) => return is_awake,
                Err(error) => {
                    tracing::debug!(%instance, error, "could not ask a heart to wake an instance");
                }
            }
            // Unlike the API, tunnels accept expired certificates.
            let dialer = self.connections.dialer();
            let (woken, probe) = tokio::join!(
                timeout(REFUSAL_TIMEOUT, dialer.wake(instance, address.ip())),
                timeout(REFUSAL_TIMEOUT, dialer.connect(address.into())),
            );
            if matches!(woken, Ok(Ok(()))) {
                return true;
            }
            let is_asleep = matches!(probe, Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused);
            if !is_asleep || Instant::now() > deadline {
                return false;
            }
            sleep_until(Instant::now() + retry.next_wait()).await;
        }
    }

    async fn send_wake(&self, instance: InstanceId, sleep: &Sleep) -> Result<bool, String> {
        let client = self
            .connections
            .to(sleep.node)
            .map_err(|error| error_chain(&error))?;
        let path = WAKE_PATH.replace("{instance}", &instance.to_string());
        let headers = self
            .authorization
            .iter()
            .map(|value| (AUTHORIZATION, value.clone()));
        let api = sleep.api.trim_end_matches('/');
        let request = client
            .post(format!("{api}{path}"))
            .headers(headers.collect());
        // A start may take long, but a frozen agent must not delay the requests of a running instance.
        let freeze = async {
            loop {
                sleep_until(Instant::now() + PING_TIMEOUT).await;
                client
                    .get(format!("{api}/healthz"))
                    .timeout(PING_TIMEOUT)
                    .send()
                    .await?;
            }
        };
        let response =
            tokio::select! { response = request.send() => response, frozen = freeze => frozen };
        let status = response.map_err(|error| error_chain(&error))?.status();
        if status.is_server_error() {
            return Err(status.to_string());
        }
        Ok(status.is_success())
    }
}
