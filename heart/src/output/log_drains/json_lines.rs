//! A drain over HTTP: one `POST` per batch, with one JSON object per line.

use std::io;

use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, StatusCode, Url};
use serde::Serialize;

use super::blocking;
use super::error::SendError;
use super::progress::{Excerpt, LineSource};

/// A client for one URL. A name and password in it are sent as basic authentication.
pub(super) struct JsonLines {
    client: Client,
    url: Url,
}

#[derive(Serialize)]
struct JsonLine<'a> {
    time: String,
    message: &'a str,
    #[serde(flatten)]
    source: &'a LineSource,
    offset: u64,
}

impl JsonLines {
    pub(super) async fn new(url: Url) -> io::Result<Self> {
        // Building the client blocks, because it reads the system's certificates.
        let client = blocking(|| node::http::builder().build()).await.map_err(without_url)?;
        Ok(Self { client, url })
    }

    pub(super) async fn send(&self, batch: &[Excerpt]) -> Result<(), SendError> {
        let request = self.client.post(self.url.clone()).header(CONTENT_TYPE, "application/x-ndjson");
        let response = request.body(encode_batch(batch)?).send().await;

        match response.map_err(without_url)?.status() {
            status if status.is_success() => Ok(()),
            status @ (StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE | StatusCode::UNPROCESSABLE_ENTITY) => {
                Err(SendError::Rejected(status))
            }
            status => Err(SendError::Status(status)),
        }
    }
}

fn encode_batch(batch: &[Excerpt]) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    for excerpt in batch {
        for line in &excerpt.lines {
            let object = JsonLine {
                time: line.time.to_string(),
                message: &line.text,
                source: &excerpt.source,
                offset: line.offset,
            };
            serde_json::to_writer(&mut body, &object)?;
            body.push(b'\n');
        }
    }
    Ok(body)
}

fn without_url(error: reqwest::Error) -> io::Error {
    io::Error::other(error.without_url())
}
