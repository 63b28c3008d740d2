//! Answers to the requests of peers.

use bytes::{Bytes, BytesMut};
use tokio::sync::mpsc;

use super::frame;
use super::message::PeerResponse;

/// Sends the answers of one connection.
#[derive(Clone, Debug)]
pub struct ResponseSender(pub mpsc::Sender<Bytes>);

impl ResponseSender {
    /// Sends an answer, or drops it if the peer is gone.
    pub async fn send(&self, number: u64, answer: &PeerResponse) {
        let mut bytes = BytesMut::new();
        let encoded = frame::put(number, answer, &mut bytes)
            .or_else(|error| frame::put(number, &PeerResponse::Unknown(error.to_string()), &mut bytes));
        if let Err(error) = encoded {
            tracing::warn!(%error, "could not encode an answer to a pacemaker");
            return;
        }

        if self.0.send(bytes.freeze()).await.is_err() {
            tracing::trace!(number, "dropped an answer: the peer is gone");
        }
    }
}
