//! A bucket that fails by halves. The file `fault` next to the buckets says how.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use hyper::{Method, Request, StatusCode};
use integration::{DevOptions, DevProcess, eventually, lasts};
use s3s::{HttpError, HttpResponse};
use testing::{need, require};

use super::keep_backups;
use crate::databases::{POSTGRES, application};
use crate::support::deploy;

/// The way in which one request fails.
pub(super) enum BucketFault {
    None,
    Delay(Duration),
    Unavailable,
    /// The upload of this file succeeds, but its second half is lost.
    Truncate(PathBuf),
}

impl BucketFault {
    /// Reads the file: `unavailable`, `truncate`, or the seconds by which requests are delayed.
    pub(super) fn of<B>(root: &Path, request: &Request<B>) -> Self {
        let is_upload = request.method() == Method::PUT && request.uri().query().is_none();
        match fs::read_to_string(root.join("fault")).unwrap_or_default().trim() {
            "unavailable" => Self::Unavailable,
            "truncate" if is_upload => Self::Truncate(root.join(request.uri().path().trim_start_matches('/'))),
            text => text.parse().map_or(Self::None, |seconds| Self::Delay(Duration::from_secs(seconds))),
        }
    }

    pub(super) async fn apply(
        self,
        response: impl Future<Output = Result<HttpResponse, HttpError>>,
    ) -> Result<HttpResponse, HttpError> {
        match self {
            Self::None => response.await,
            Self::Delay(delay) => {
                lasts(delay).await;
                response.await
            }
            Self::Unavailable => {
                let mut refusal = HttpResponse::new("<Error><Code>SlowDown</Code></Error>".to_owned().into());
                *refusal.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                Ok(refusal)
            }
            Self::Truncate(path) => {
                let response = response.await?;
                let truncate = |file: File| file.set_len(file.metadata()?.len() / 2);
                File::options()
                    .write(true)
                    .open(path)
                    .and_then(truncate)
                    .map_err(|error| HttpError::from_std_error(error.into()))?;
                Ok(response)
            }
        }
    }
}

/// K3, with short intervals. `cluster_up::buckets::soak` has the real ones.
#[tokio::test]
async fn archive_reports_each_fault_of_its_bucket_in_plain_words_and_heals() -> Result<()> {
    require(&[need::POSTGRES]);
    let intervals = "archive=1000,bucket=3000,stall=6000";
    let dev = DevProcess::start_with(DevOptions { intervals, ..DevOptions::default() }).await?;
    deploy(&dev, &application("shop", POSTGRES, "true")?).await?;
    keep_backups(&dev).await?;
    dev.pm(&["service", "backup", "shop", "db", "--every", "24"]).await?.success()?;
    let show_after_write = async || {
        let write = ["run", "shop", "--", "sh", "-c", r#"psql "$DATABASE_URL" -c 'SELECT txid_current()'"#];
        dev.pm(&write).await.ok()?.success().ok()?;
        Some(dev.pm(&["service", "show", "shop", "db"]).await.ok()?.stdout)
    };

    for (fault, words) in [
        ("3600", "the bucket does not respond in time"),
        ("2", "it has made no progress for 6s"),
        ("unavailable", "the bucket is not available: its server answers with status 503"),
        ("truncate", "the bucket has damaged an object"),
        ("", ""),
    ] {
        let is_healthy = |text: &String| text.contains("any time") && !text.contains("archiving fails");
        eventually("the archive works", async || show_after_write().await.filter(is_healthy)).await?;

        fs::write(dev.directory().join("buckets/fault"), fault)?;
        eventually(words, async || show_after_write().await.filter(|text| text.contains(words))).await?;
        fs::remove_file(dev.directory().join("buckets/fault"))?;
    }

    dev.mark_passed();
    Ok(())
}
