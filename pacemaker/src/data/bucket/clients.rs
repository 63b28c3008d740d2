//! The clients for a bucket's requests, which differ in their time limits and in their checksums.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use common::api::buckets::Bucket;
use http::{HeaderMap, HeaderName, HeaderValue};
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::{ClientOptions, RetryConfig};
use parking_lot::Mutex;

use super::errors::io_error;
use crate::storage::s3_endpoint::parse_endpoint;

/// The time limit of a small request. It is repeated for two thirds of this time.
pub(super) const SMALL_TIMEOUT: host::Interval = host::Interval::new("bucket", Duration::from_secs(30));
/// How long a server may be silent before it is considered gone. A part that is sent to it may take as long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// The region for stores that have none.
const DEFAULT_REGION: &str = "us-east-1";
/// The header with which Amazon's own libraries announce a checksum. Some servers do not look for one without it.
const ALGORITHM_HEADER: HeaderName = HeaderName::from_static("x-amz-sdk-checksum-algorithm");

/// The buckets that have refused an upload without a checksum, as those with Object Lock do. Other buckets get none,
/// because some providers refuse it.
static NEEDS_CHECKSUMS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// The kind of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RequestKind {
    /// A request whose body and response are small, other than an upload.
    Small,
    /// The upload of a small object.
    SmallUpload,
    /// A download, or an upload in parts.
    Stream,
}

/// The settings of a bucket, and the clients that were needed so far.
pub(super) struct Clients {
    builder: AmazonS3Builder,
    options: ClientOptions,
    /// The time limit of a stream, including its repetitions.
    timeout: Duration,
    /// Identifies the bucket.
    address: String,
    /// The clients by their kind, and by whether they send checksums.
    built: Mutex<BTreeMap<(RequestKind, bool), AmazonS3>>,
}

// Leaves out the builder, which has the secret key.
common::debug_fields!(Clients, address);

impl Clients {
    pub(super) fn new(bucket: &Bucket, name: &str, timeout: Duration) -> io::Result<Self> {
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(name)
            .with_region(bucket.region.as_deref().unwrap_or(DEFAULT_REGION))
            .with_access_key_id(&bucket.access_key)
            .with_secret_access_key(bucket.secret.reveal())
            // Not every provider has that request, and some fail it for an object that is already gone.
            .with_disable_bulk_delete(true);

        let mut options = ClientOptions::new();
        if let Some(endpoint) = &bucket.endpoint {
            let endpoint = parse_endpoint(endpoint).map_err(io::Error::other)?;
            options = options.with_allow_http(endpoint.starts_with("http://"));
            builder = builder.with_endpoint(endpoint);
        }

        let address = format!("{}/{name}", bucket.endpoint.as_deref().unwrap_or_default());
        Ok(Self { builder, options, timeout, address, built: Mutex::default() })
    }

    pub(super) fn get(&self, kind: RequestKind) -> io::Result<AmazonS3> {
        let has_checksums = NEEDS_CHECKSUMS.lock().contains(&self.address);
        let kind = if kind == RequestKind::SmallUpload && !has_checksums { RequestKind::Small } else { kind };

        let mut built = self.built.lock();
        if let Some(client) = built.get(&(kind, has_checksums)) {
            return Ok(client.clone());
        }

        let mut builder = self.builder_for(kind);
        if has_checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        let client = builder.build().map_err(|error| io_error(&error))?;
        built.insert((kind, has_checksums), client.clone());
        Ok(client)
    }

    fn builder_for(&self, kind: RequestKind) -> AmazonS3Builder {
        let small_timeout = SMALL_TIMEOUT.get().min(self.timeout);
        let options = self.options.clone();
        let (options, retry_timeout) = match kind {
            RequestKind::Small => (options.with_timeout(small_timeout), small_timeout * 2 / 3),
            RequestKind::SmallUpload => {
                let headers = HeaderMap::from_iter([(ALGORITHM_HEADER, HeaderValue::from_static("SHA256"))]);
                (options.with_timeout(small_timeout).with_default_headers(headers), small_timeout * 2 / 3)
            }
            // A database reads as fast as it can load, and the stream may take that long.
            RequestKind::Stream => {
                (options.with_timeout_disabled().with_read_timeout(IDLE_TIMEOUT.min(self.timeout)), self.timeout)
            }
        };

        let retry = RetryConfig { retry_timeout, ..RetryConfig::default() };
        self.builder.clone().with_client_options(options).with_retry(retry)
    }

    /// Sends checksums from now on if the error asks for them. Returns true if it does.
    pub(super) fn learn_from(&self, error: &object_store::Error) -> bool {
        let wants_checksums = error.to_string().contains("Content-MD5");
        if wants_checksums {
            NEEDS_CHECKSUMS.lock().insert(self.address.clone());
        }
        wants_checksums
    }
}
