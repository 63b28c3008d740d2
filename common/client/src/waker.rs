//! Asks hearts to start sleeping instances, and to keep them awake. No pacemaker takes part.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use common::id::InstanceId;
use common::routing_table::{Sleep, WAKE_PATH, WakeQuery, WakeReason};
use common::secret::Secret;
use host::{Backoff, error_chain};
use reqwest::header::{AUTHORIZATION, HeaderValue};
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, timeout};

use crate::Connections;

/// The maximum wait for a restarting agent whose instance is asleep.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// The pauses between two attempts while the agent restarts.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(500));

/// The time in which a living agent responds to a plain request.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// The time in which a living machine refuses a connection.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(500);

/// The time in which a forwarder closes a connection that its program has refused.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(250);

/// Wakes instances; clones share their connections.
#[derive(Clone, Debug)]
pub struct Waker {
    pub(crate) connections: Connections,
    /// The `Authorization` header for clusters without certificates.
    pub(crate) authorization: Option<HeaderValue>,
}

impl Waker {
    /// Uses these connections, with the token if the connections have no certificates.
    pub fn new(connections: Connections, token: &Secret) -> Self {
        let mut authorization =
            if connections.is_tls() { None } else { HeaderValue::from_str(&format!("Bearer {}", token.reveal())).ok() };
        if let Some(value) = &mut authorization {
            value.set_sensitive(true);
        }
        Self { connections, authorization }
    }

    /// Waits for as long as the instance needs to start. Returns true if its heart has promised to keep it awake.
    ///
    /// Otherwise, the caller should try `address` anyway: an instance stays awake while its agent is dead.
    pub async fn wake(&self, instance: InstanceId, address: SocketAddr, sleep: &Sleep) -> bool {
        self.wake_for(WakeReason::Request, instance, address, sleep).await
    }

    /// Like [`wake`](Self::wake), for any reason.
    pub async fn wake_for(&self, reason: WakeReason, instance: InstanceId, address: SocketAddr, sleep: &Sleep) -> bool {
        let deadline = Instant::now() + RESTART_TIMEOUT;
        let mut retry = RETRY_BACKOFF;
        loop {
            match self.send_wake(instance, sleep, reason).await {
                Ok(is_awake) => return is_awake,
                Err(error) => {
                    tracing::debug!(%instance, error, "could not ask a heart to wake an instance");
                }
            }

            // Unlike the API, tunnels accept expired certificates.
            let dialer = self.connections.dialer();
            let (woken, is_asleep) =
                tokio::join!(timeout(REFUSAL_TIMEOUT, dialer.wake(instance, address.ip())), self.is_asleep(address));
            if matches!(woken, Ok(Ok(()))) {
                return true;
            }
            if !is_asleep || Instant::now() > deadline {
                return false;
            }

            host::delay(retry.next_wait()).await;
        }
    }

    /// True if the machine is alive, but no program listens at this address.
    async fn is_asleep(&self, address: SocketAddr) -> bool {
        let connecting = self.connections.dialer().connect(address.into());
        match timeout(REFUSAL_TIMEOUT, connecting).await {
            // A forwarder still accepts connections for a moment after its program has stopped.
            Ok(Ok(mut stream)) => {
                matches!(timeout(CLOSE_TIMEOUT, stream.read_u8()).await, Ok(Err(_)))
            }
            Ok(Err(error)) => matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset),
            Err(_elapsed) => false,
        }
    }

    async fn send_wake(&self, instance: InstanceId, sleep: &Sleep, reason: WakeReason) -> Result<bool, String> {
        let client = self.connections.to(sleep.node).map_err(|error| error_chain(&error))?;
        let path = WAKE_PATH.replace("{instance}", &instance.to_string());
        let headers = self.authorization.iter().map(|value| (AUTHORIZATION, value.clone()));
        let api = sleep.api.trim_end_matches('/');
        let query = serde_urlencoded::to_string(WakeQuery { reason }).map_err(|error| error_chain(&error))?;
        let request = client.post(format!("{api}{path}?{query}")).headers(headers.collect());

        // A start may take long, but a frozen agent must not delay the requests of a running instance.
        let ping_until_frozen = async {
            loop {
                host::delay(PING_TIMEOUT).await;
                client.get(format!("{api}/healthz")).timeout(PING_TIMEOUT).send().await?;
            }
        };
        let response = tokio::select! {
            response = request.send() => response,
            failed_ping = ping_until_frozen => failed_ping,
        };

        let status = response.map_err(|error| error_chain(&error))?.status();
        if status.is_server_error() {
            return Err(status.to_string());
        }
        Ok(status.is_success())
    }
}

#[cfg(test)]
mod tests {
    use common::id::NodeId;
    use common::time::Span;
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::*;

    /// Wakes the instance at `address` through an agent that dies during the first request, and then comes back.
    async fn wake_during_restart(address: SocketAddr) -> bool {
        let agent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let sleep =
            Sleep { node: NodeId(1), api: format!("http://{}", agent.local_addr().unwrap()), after: Span::seconds(5) };
        tokio::spawn(async move {
            drop(agent.accept().await.unwrap());
            let (mut client, _) = agent.accept().await.unwrap();
            client.read_buf(&mut Vec::with_capacity(1024)).await.unwrap();
            client.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        });

        let token = Secret::new("token".to_owned());
        let waker = Waker::new(Connections::new(None), &token);
        waker.wake(InstanceId(1), address, &sleep).await
    }

    #[tokio::test]
    async fn stopped_instance_waits_for_its_agent_although_its_forwarder_accepts() {
        let forwarder = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = forwarder.local_addr().unwrap();
        tokio::spawn(async move { drop(forwarder.accept().await.unwrap()) });

        assert!(wake_during_restart(address).await);
    }

    #[tokio::test]
    async fn running_instance_does_not_wait_for_its_agent() {
        let instance = TcpListener::bind("127.0.0.1:0").await.unwrap();

        assert!(!wake_during_restart(instance.local_addr().unwrap()).await);
    }
}
