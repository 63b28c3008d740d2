//! Tests a bucket before the cluster uses it, and finds its region.

use std::io;

use common::text::is_alphanumeric_or;
use pacemaker_core::records::backups::Bucket;

use crate::auth::sealing::Sealer;
use crate::data::bucket::{BucketStore, SHORT_TIMEOUT};

/// The endpoint at which Amazon names the region of any bucket.
const AMAZON_ENDPOINT: &str = "https://s3.amazonaws.com";
/// The header with that region. Redirects and refusals have it too, so the request needs no key.
const REGION_HEADER: &str = "x-amz-bucket-region";

/// A bucket that has passed the probe.
pub(super) struct VerifiedBucket {
    pub(super) store: BucketStore,
    pub(super) keeps_versions: bool,
}

/// Tests a bucket. If it fails without a region, it gets the region that its server names.
pub(super) async fn verify(bucket: &mut Bucket, sealer: &Sealer) -> io::Result<VerifiedBucket> {
    let error = match probe(bucket, sealer).await {
        Ok(verified) => return Ok(verified),
        Err(error) => error,
    };
    let Some(region) = find_region(bucket).await else {
        return Err(error);
    };

    match &bucket.region {
        Some(chosen) if *chosen == region => Err(error),
        Some(_) => Err(io::Error::other(format!("{error}; the bucket is in {region}, so use `--region {region}`"))),
        None => {
            bucket.region = Some(region);
            probe(bucket, sealer).await
        }
    }
}

async fn probe(bucket: &Bucket, sealer: &Sealer) -> io::Result<VerifiedBucket> {
    let store = BucketStore::open(bucket, sealer, SHORT_TIMEOUT)?;
    let keeps_versions = store.probe().await?;
    Ok(VerifiedBucket { store, keeps_versions })
}

/// The region of a bucket; none if its server does not say. The library's function for this only knows Amazon.
async fn find_region(bucket: &Bucket) -> Option<String> {
    let name = bucket.url.strip_prefix("s3://")?.split('/').next()?;
    let endpoint = bucket.endpoint.as_deref().unwrap_or(AMAZON_ENDPOINT);

    let client = node::http::builder().timeout(SHORT_TIMEOUT).build().ok()?;
    let response = client.head(format!("{endpoint}/{name}")).send().await.ok()?;
    let region = response.headers().get(REGION_HEADER)?.to_str().ok()?;

    // The region becomes a part of a hostname.
    (!region.is_empty() && is_alphanumeric_or(region, "-")).then(|| region.to_owned())
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::response::{IntoResponse as _, Response};
    use bytes::Bytes;
    use http::{HeaderMap, Method, StatusCode};
    use tokio::net::TcpListener;

    use super::*;
    use crate::data::bucket::BUCKET_SEAL_NAME;

    /// Responds as Amazon does for a bucket in Frankfurt: other requests get a redirect without an address.
    fn respond(method: &Method, headers: &HeaderMap) -> Response {
        let signature = headers.get("authorization").and_then(|value| value.to_str().ok()).unwrap_or_default();
        if !signature.contains("/eu-central-1/s3/") {
            return (StatusCode::MOVED_PERMANENTLY, [(REGION_HEADER, "eu-central-1")]).into_response();
        }

        // Google's store has no bulk deletions (Y13).
        if *method == Method::POST {
            return StatusCode::NOT_IMPLEMENTED.into_response();
        }
        ([("etag", "\"1\""), ("last-modified", "Fri, 01 Jan 2027 00:00:00 GMT")], "?").into_response()
    }

    async fn bucket_in_frankfurt(sealer: &Sealer) -> Bucket {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let router = Router::new()
            .fallback(|method: Method, headers: HeaderMap, _: Bytes| std::future::ready(respond(&method, &headers)));
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });

        Bucket {
            url: "s3://backups".to_owned(),
            endpoint: Some(endpoint),
            region: None,
            access_key: "key".to_owned(),
            secret: sealer.seal(BUCKET_SEAL_NAME, "secret"),
            keeps_versions: false,
        }
    }

    /// Y7
    #[tokio::test]
    async fn missing_region_is_found() {
        let sealer = Sealer::new("cluster");
        let mut bucket = bucket_in_frankfurt(&sealer).await;

        let error = verify(&mut bucket, &sealer).await.err();

        assert!(error.is_none(), "{error:?}");
        assert_eq!(bucket.region.as_deref(), Some("eu-central-1"));
    }

    /// Y7
    #[tokio::test]
    async fn wrong_region_is_refused_with_the_right_one() {
        let sealer = Sealer::new("cluster");
        let mut bucket = Bucket { region: Some("us-west-2".to_owned()), ..bucket_in_frankfurt(&sealer).await };

        let error = verify(&mut bucket, &sealer).await.err().unwrap();

        assert!(error.to_string().ends_with("use `--region eu-central-1`"), "{error}");
    }
}
