//! The bucket in which backups are kept.

use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::buckets::{BUCKET, Bucket, BucketRequest, BucketView, SET_BUCKET};
use common::api::cluster_backups::{CREATE, ClusterBackupRequest, ClusterBackupsView, DEFAULT_INTERVAL, LIST};
use common::secret::Secret;
use maud::{Html, html};
use serde::Deserialize;

use super::frame;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{field, fields_form, invalid, optional};
use crate::labels::{Tone, state, time};
use crate::page::{FormResponse, Page, form, page, redirect, sentence};

const PATH: &str = "/admin/backups";

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route(PATH, page(show).merge(form(set)))
}

/// False for `pm dev`, which cannot be restored, and so neither backs itself up nor encrypts.
fn can_be_restored(cluster: &ClusterBackupsView) -> bool {
    !cluster.copies.is_empty()
}

/// True until the cluster has a passphrase. The form never replaces it, because a typing error would go unnoticed.
fn needs_passphrase(cluster: &ClusterBackupsView) -> bool {
    can_be_restored(cluster) && !cluster.has_passphrase
}

async fn show(visitor: Visitor, (): (), _: NoQuery) -> PageResult<Page> {
    let (rights, bucket, cluster) =
        tokio::join!(visitor.rights(), visitor.get(&BUCKET, (), &NoQuery {}), visitor.get(&LIST, (), &NoQuery {}));
    let bucket = bucket?;
    let cluster = cluster?;

    let address = cluster.bucket.as_ref();
    let mut fields = vec![
        field("Bucket", "url")
            .value(address.map_or("", |address| &address.url))
            .placeholder("s3://backups/cluster")
            .required(),
        field("Endpoint", "endpoint")
            .value(address.and_then(|address| address.endpoint.as_deref()).unwrap_or_default())
            .placeholder("https://s3.example.com")
            .hint("Leave it empty for Amazon."),
        field("Region", "region")
            .value(address.and_then(|address| address.region.as_deref()).unwrap_or_default())
            .placeholder("eu-central-1"),
        field("Access key", "access_key").value(address.map_or("", |address| &address.access_key)).required(),
        field("Secret key", "secret").input("password").required(),
    ];
    if needs_passphrase(&cluster) {
        let hint = "It encrypts all backups. Keep it outside the cluster: nothing can be restored without it.";
        fields.push(field("Passphrase", "passphrase").input("password").required().hint(hint));
        fields.push(field("Repeat passphrase", "again").input("password").required());
    }

    let id = visitor.get(&common::api::cluster::VIEW, (), &NoQuery {}).await?.id;
    let page = frame(&rights?, PATH).live("bucket", status(&bucket, &cluster)).part(restore_lines(&cluster, &id));
    Ok(page.part(fields_form(PATH, "Test and use this bucket", &fields)))
}

fn status(bucket: &BucketView, cluster: &ClusterBackupsView) -> Html {
    let Some(url) = &bucket.url else {
        return html! {
            p { (state(Tone::Odd, "Only on this cluster")) br; "If these machines are lost, so are the backups." }
        };
    };

    html! {
        dl .facts {
            dt { "Databases and files" }
            dd { (state(Tone::Good, "In a bucket")) " New backups go to " code { (url) } "." }
            dt { "Encryption" }
            dd { @if bucket.is_encrypted { (state(Tone::Good, "On")) } @else { (state(Tone::Odd, "Off")) } }
            dt { "The cluster itself" }
            dd { (cluster_status(cluster)) }
        }
        @if bucket.keeps_versions {
            p .note { "The bucket keeps deleted objects as old versions. Give it a lifecycle rule that removes them." }
        }
    }
}

/// The lines that `pm up --restore` reads, without the secrets.
fn restore_lines(cluster: &ClusterBackupsView, id: &str) -> Html {
    html! { @if let (Some(bucket), true) = (&cluster.bucket, cluster.has_passphrase) {
        p { "A restore needs these lines. Add the two secrets, and keep them outside the cluster:" }
        pre .codes data-copy {
            "BUCKET=" (bucket.url) "\n"
            @if let Some(endpoint) = &bucket.endpoint { "ENDPOINT=" (endpoint) "\n" }
            @if let Some(region) = &bucket.region { "REGION=" (region) "\n" }
            "ACCESS_KEY=" (bucket.access_key) "\nSECRET_KEY=\nCLUSTER=" (id) "\nPASSPHRASE=\n"
        }
    } }
}

fn cluster_status(cluster: &ClusterBackupsView) -> Html {
    html! {
        @if !can_be_restored(cluster) {
            (state(Tone::Off, "No backups")) " A cluster of " code { "pm dev" } " cannot be restored."
        } @else if let Some(reason) = &cluster.failure {
            (state(Tone::Bad, "Failed")) " " (sentence(reason))
        } @else if cluster.is_ordered {
            (state(Tone::Busy, "Backing up…"))
        } @else if let (Some(newest), Some(every)) = (cluster.backups.first(), cluster.every) {
            (state(Tone::Good, "Backed up")) " " (time(newest.at)) ", and again every " (every) ". "
            a href="/manual/docs/operations/disasters.md" { "How to restore it" }
        } @else {
            (state(Tone::Odd, "No scheduled backups")) " A restore needs them. Send the form below to begin them."
        }
    }
}

#[derive(Deserialize)]
struct BucketForm {
    url: String,
    endpoint: String,
    region: String,
    access_key: String,
    secret: Secret,
    passphrase: Option<Secret>,
    again: Option<Secret>,
}

async fn set(visitor: Visitor, (): (), form: BucketForm) -> PageResult<FormResponse> {
    let cluster = visitor.get(&LIST, (), &NoQuery {}).await?;
    if form.passphrase != form.again {
        return Err(invalid("the passphrases do not match"));
    }
    if needs_passphrase(&cluster) != form.passphrase.is_some() {
        return Err(invalid("the passphrase has changed in the meantime: reload the page"));
    }

    let bucket = Bucket {
        url: form.url.trim().to_owned(),
        endpoint: optional(&form.endpoint),
        region: optional(&form.region),
        access_key: form.access_key.trim().to_owned(),
        secret: form.secret,
    };
    let backup = ClusterBackupRequest {
        passphrase: form.passphrase.clone(),
        keeps_passphrase: false,
        every: cluster.every.or(Some(DEFAULT_INTERVAL)),
        with_services: true,
        encrypt: Some(true),
    };

    visitor.change(&SET_BUCKET, (), &BucketRequest { bucket: Some(bucket), passphrase: form.passphrase }).await?;
    if can_be_restored(&cluster) {
        visitor.change(&CREATE, (), &backup).await?;
    }
    redirect(PATH)
}
