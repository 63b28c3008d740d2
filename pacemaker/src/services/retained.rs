//! Deletes the S3 buckets of deleted applications when their week is over.

use std::io;
use std::sync::Arc;

use common::manifest::service::BUCKET;
use host::Backoff;
use pacemaker_core::command::{Command, ForgetBucket};
use pacemaker_core::records::services::RetainedBucket;

use super::bucket::Bucket;
use super::term_proposer::TermProposer;
use super::{Provider as _, ServiceRequest, with_timeout};
use crate::context::ClusterContext;
use crate::duties::runner::AttemptOutcome;

/// Deletes an expired bucket with its objects, and records that.
pub(super) async fn delete_bucket(
    context: &ClusterContext,
    proposer: &TermProposer,
    bucket: &RetainedBucket,
    backoff: &mut Backoff,
) -> AttemptOutcome {
    let application = &bucket.application;
    let service = &bucket.service.name;
    if let Err(error) = delete_from_server(context, bucket).await {
        tracing::info!(%application, %service, %error, "could not delete an expired bucket: trying again");
        return AttemptOutcome::RetryAfter(backoff.next_wait());
    }

    let command = Command::ForgetBucket(ForgetBucket { owner: bucket.owner, service: service.clone() });
    if let Err(error) = proposer.propose(command).await {
        tracing::debug!(%error, "could not record the deletion of a bucket: trying again");
        return AttemptOutcome::RetryAfter(backoff.next_wait());
    }

    AttemptOutcome::Done
}

async fn delete_from_server(context: &ClusterContext, bucket: &RetainedBucket) -> io::Result<()> {
    let offer = context.read(|state| state.offers().get(&bucket.service.plugin).cloned());
    let has_server = offer.as_ref().is_some_and(|offer| offer.plugin.as_str() == BUCKET);
    if !has_server {
        let application = &bucket.application;
        let service = &bucket.service.name;
        tracing::warn!(%application, %service, "left a deleted application's bucket on its server: the offer is gone");
        return Ok(());
    }

    let request = ServiceRequest {
        owner: bucket.owner,
        account_owner: bucket.owner,
        name: bucket.application.clone(),
        service: bucket.service.clone(),
        password: 0,
        offer,
        is_managed: false,
        issued: Vec::new(),
        programs: Arc::clone(&context.programs),
        sealer: Arc::clone(&context.sealer),
    };
    with_timeout(Bucket.remove(request)).await
}
