//! A registry that fails in scripted ways.

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpListener;

use super::*;

/// The body of every response, which serves as a token, a manifest and a layer.
const BODY: &str = r#"{"token":"granted"}"#;
/// In place of a status: the connection closes before the end of the body.
const TRUNCATED: u16 = 0;

/// Starts a registry whose first responses under a path have these statuses, and returns its address.
async fn serve(path: &'static str, failures: Vec<u16>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut failures = failures.into_iter();

    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}

            let is_allowed = head.contains("/token") || head.contains("Bearer granted");
            let (status, missing_bytes) = match head.contains(path).then(|| failures.next()).flatten() {
                Some(TRUNCATED) => (200, 1),
                Some(status) => (status, 0),
                None => (if is_allowed { 200 } else { 401 }, 0),
            };

            let response = format!(
                "HTTP/1.1 {status} Scripted\r\nConnection: close\r\nContent-Length: {}\r\n\
                 WWW-Authenticate: Bearer realm=\"http://{address}/token\",service=\"test\"\r\n\r\n{BODY}",
                BODY.len() + missing_bytes
            );
            // The client may have closed the connection already.
            stream.write_all(response.as_bytes()).await.ok();
        }
    });
    address.to_string()
}

async fn image(path: &'static str, failures: Vec<u16>) -> RemoteImage {
    RemoteImage::new(&format!("{}/shop:1", serve(path, failures).await), &[]).unwrap()
}

#[tokio::test]
async fn a_pull_survives_transient_failures_at_every_step() {
    for (path, failures) in [
        ("/token", vec![503, 503]),
        ("/token", vec![429, 429, 429]),
        ("/manifests/", vec![502, 502]),
        ("/blobs/", vec![503, TRUNCATED]),
    ] {
        let image = image(path, failures).await;
        let file = tempfile::NamedTempFile::new().unwrap();

        let layer = OciDescriptor {
            digest: image.digest().await.unwrap(),
            size: BODY.len().try_into().unwrap(),
            ..OciDescriptor::default()
        };
        image.download(&layer, file.path()).await.unwrap();

        assert_eq!(std::fs::read_to_string(&file).unwrap(), BODY, "{path}");
    }
}

#[tokio::test]
async fn lasting_failures_name_the_service_and_its_status() {
    let check = async |path, status, expected| {
        let image = image(path, vec![status; 100]).await;

        let message = image.digest().await.unwrap_err().to_string();

        assert!(message.contains(expected), "{message}");
    };
    tokio::join!(
        check("/manifests/", 502, "responded with 502 Bad Gateway"),
        check("/token", 503, "the token service of"),
        check("/token", 429, "responded with 429"),
        check("/token", 401, "refused access"),
    );
}

#[tokio::test]
async fn requests_are_retried_until_a_status_is_not_transient() {
    let url = format!("http://{}/", serve("/", vec![503, 429, 404]).await);
    let client = reqwest::Client::builder().no_proxy().build().unwrap();

    let response = crate::retry::send(|| client.get(&url)).await.unwrap();

    assert_eq!(response.status(), StatusCode::NOT_FOUND);
}
