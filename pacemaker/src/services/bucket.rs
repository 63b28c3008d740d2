//! `paasmaker.service.s3bucket`: a bucket on a server that speaks S3, with a key that only opens this bucket.
//!
//! ```text
//! bucket   shop-files-5-a1b2-0123456789ab
//! account  shop_files_5_a1b2  ── may do what it likes there
//!          └─ key             ── chosen by the server, which shows it once
//! ```
//! So a version receives the same key as the previous version. All other keys of the account are deleted: applications
//! do not know them, because the leader that created them died before it could record them.

mod iam;

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use common::manifest::service;
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::ObjectStore as _;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use self::iam::{Key, Server};
use super::account::{Account, object};
use super::{CheckResult, CreateResult, Provider, ServiceRequest};

pub(super) struct Bucket;

/// The name of the policy with an account's rights.
const POLICY_NAME: &str = "paasmaker";
/// Digits that distinguish a bucket from those of other customers.
const HASH_DIGITS: usize = 12;
/// Some servers need seconds until they accept a new key.
const KEY_LIMIT: Duration = Duration::from_secs(30);
/// The time between two attempts to use a new key.
const KEY_DELAY: Duration = Duration::from_millis(500);

#[async_trait]
impl Provider for Bucket {
    fn name(&self) -> &'static str {
        service::BUCKET
    }

    async fn create(&self, request: ServiceRequest) -> CreateResult {
        let server = server(&request)?;
        let account = Account::for_request(&request)?;
        check_region(&request, &server)?;

        let bucket = name(&request, &account);
        let login = &account.login;
        server.create_bucket(&bucket).await?;
        server.create_account(login).await?;
        server.allow(login, POLICY_NAME, &policy(&server.resource(&bucket))).await?;

        let key_ids = server.keys(login).await?;
        let issued = request.issued()?.into_iter().find_map(|issued| {
            let text = |name: &str| issued.get(name)?.as_str().map(ToOwned::to_owned);
            let id = text("access_key").filter(|id| key_ids.contains(id))?;
            Some(Key::new(id, text("secret_key")?))
        });
        for id in &key_ids {
            if issued.as_ref().is_none_or(|issued| issued.id != *id) {
                server.remove_key(login, id).await?;
            }
        }

        let key = match issued {
            Some(key) => key,
            None => {
                let key = server.create_key(login).await?;
                wait_for_key(&server, &bucket, &key).await?;
                key
            }
        };
        Ok(credentials(&server, &bucket, &key))
    }

    async fn remove(&self, request: ServiceRequest) -> io::Result<()> {
        remove_accounts(&request).await?;

        let server = server(&request)?;
        let bucket = name(&request, &Account::for_request(&request)?);
        // A repeated request could not list a bucket that is gone. Any other error than "not empty" recurs below.
        if server.remove_bucket(&bucket).await.is_ok() {
            return Ok(());
        }

        let objects = server.open(&bucket, server.key())?;
        let locations = objects.list(None).map_ok(|object| object.location);
        let mut deletions = objects.delete_stream(locations.boxed());
        while let Some(result) = deletions.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(io::Error::other(error)),
            }
        }

        server.remove_bucket(&bucket).await
    }

    async fn retire(&self, request: ServiceRequest) -> io::Result<()> {
        let server = server(&request)?;
        let account = Account::for_request(&request)?;
        for login in account.stale_logins() {
            server.remove_account(&login, POLICY_NAME).await?;
        }
        Ok(())
    }

    async fn check(&self, request: ServiceRequest) -> CheckResult {
        let server = server(&request)?;
        server.check().await?;
        Ok(format!("S3 at {}", server.endpoint))
    }
}

/// Deletes the accounts of a bucket with their keys. The objects stay.
pub(super) async fn remove_accounts(request: &ServiceRequest) -> io::Result<()> {
    let server = server(request)?;
    for login in Account::for_request(request)?.logins() {
        server.remove_account(&login, POLICY_NAME).await?;
    }
    Ok(())
}

fn server(request: &ServiceRequest) -> io::Result<Server> {
    let offer = request.offer()?;
    let secret = request.administrators_password()?.reveal().to_owned();
    let key = Key::new(offer.username.clone(), secret);
    Server::new(&offer.hostname, offer.port, key)
}

/// Amazon's bucket names must be unique among all customers.
fn name(request: &ServiceRequest, account: &Account) -> String {
    let purpose = format!("the name of the bucket {}", account.name);
    let hash = request.sealer.password(&purpose);
    let (hash, _) = hash.reveal().split_at(HASH_DIGITS);
    let name = account.name.replace('_', "-");
    format!("{}-{hash}", name.trim_start_matches('-'))
}

/// Manifests from 2013 may name a region, which must be that of the server.
fn check_region(request: &ServiceRequest, server: &Server) -> io::Result<()> {
    let wanted = request.service.parameters.reveal().get("region").and_then(Value::as_str).unwrap_or_default();
    if wanted.is_empty() || wanted == server.region {
        return Ok(());
    }

    let plugin = &request.service.plugin;
    let region = &server.region;
    Err(io::Error::other(format!(
        "its manifest requires the region {wanted}, but `{plugin}` is in {region}: \
         an administrator can offer another server under a different name"
    )))
}

/// A policy that grants all rights, except rights that could prevent deleting the bucket together with its application.
fn policy(bucket: &str) -> String {
    let resources = [bucket.to_owned(), format!("{bucket}/*")];
    let policy = json!({
        "Version": "2012-10-17",
        "Statement": [
            { "Effect": "Allow", "Action": "s3:*", "Resource": resources },
            { "Effect": "Deny", "Action": ["s3:DeleteBucket", "s3:PutBucketVersioning"], "Resource": bucket },
        ],
    });
    policy.to_string()
}

async fn wait_for_key(server: &Server, bucket: &str, key: &Key) -> io::Result<()> {
    let objects = server.open(bucket, key)?;
    let deadline = Instant::now() + KEY_LIMIT;
    let mut ticker = tokio::time::interval(KEY_DELAY);
    loop {
        ticker.tick().await;
        match objects.list(None).next().await {
            None | Some(Ok(_)) => return Ok(()),
            Some(Err(error)) if Instant::now() > deadline => {
                let reason = format!("could not open the bucket with its new key: {error}");
                return Err(io::Error::other(reason));
            }
            Some(Err(_)) => {}
        }
    }
}

/// The credentials for an application, with the keys that they had in 2013.
fn credentials(server: &Server, bucket: &str, key: &Key) -> Map<String, Value> {
    object(json!({
        "protocol": "s3",
        "endpoint": server.endpoint,
        "region": server.region,
        "bucket": bucket,
        "access_key": key.id,
        "secret_key": key.secret(),
    }))
}
