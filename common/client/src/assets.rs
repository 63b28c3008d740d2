//! Reads the hashed files of earlier releases from the hearts that have them. No pacemaker takes part.

use std::time::Duration;

use common::assets::{ASSETS_PATH, AssetSource};
use host::error_chain;
use reqwest::header::AUTHORIZATION;
use reqwest::{Response, Url};

use crate::Waker;

/// How long a heart may take to begin its response. A visitor waits meanwhile, and another heart may have the files.
const HEAD_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the largest file may take between two nodes.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Asks hearts for files; clones share their connections.
#[derive(Clone, Debug)]
pub struct AssetClient(Waker);

impl AssetClient {
    /// Uses the connections and the credentials with which a router wakes instances.
    pub const fn new(waker: Waker) -> Self {
        Self(waker)
    }

    /// The URL paths of a release's files.
    ///
    /// # Errors
    /// If no heart has them.
    pub async fn paths(&self, source: &AssetSource) -> Result<Vec<String>, String> {
        let body = self.get(source, None).await?.bytes().await.map_err(|error| error_chain(&error))?;
        serde_json::from_slice(&body).map_err(|error| error.to_string())
    }

    /// Begins to download a file. The response has the headers with which the release has served it.
    ///
    /// # Errors
    /// If no heart has it.
    pub async fn file(&self, source: &AssetSource, path: &str) -> Result<Response, String> {
        self.get(source, Some(path)).await
    }

    async fn get(&self, source: &AssetSource, file: Option<&str>) -> Result<Response, String> {
        let path = ASSETS_PATH
            .replace("{application}", &source.application.to_string())
            .replace("{package}", source.package.as_str())
            .replace("{type}", source.instance_type.as_str());

        let mut failure = "its nodes have left the cluster".to_owned();
        for (node, api) in &source.hearts {
            let client = self.0.connections.to(*node).map_err(|error| error_chain(&error))?;
            let query = file.map(|file| ("path", file));
            let url = Url::parse_with_params(&format!("{}{path}", api.trim_end_matches('/')), query)
                .map_err(|error| error.to_string())?;
            let headers = self.0.authorization.iter().map(|value| (AUTHORIZATION, value.clone()));
            let request = client.get(url).headers(headers.collect()).timeout(BODY_TIMEOUT).send();

            match tokio::time::timeout(HEAD_TIMEOUT, request).await.map(|sent| sent?.error_for_status()) {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => failure = error_chain(&error),
                Err(_elapsed) => failure = format!("node {node} does not respond"),
            }
        }
        Err(failure)
    }
}
