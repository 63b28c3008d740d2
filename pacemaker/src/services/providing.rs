//! Carries out what jobs wait for: the leader creates the services of a version, or deletes those of an application.
//!
//! The same duty does what no job waits for: it removes services and old passwords (`cleanup`), deletes expired buckets
//! (`retained`), and gives applications the new addresses of their servers (`renewal`).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::api::settings::describe_overrides;
use common::application::ServiceSpec;
use common::assignment::{ServiceCredentials, with_provider};
use common::credentials;
use common::id::{ApplicationId, Generation, JobId, ServiceName};
use common::protocol::Feature;
use host::Backoff;
use pacemaker_core::State;
use pacemaker_core::command::{AbortJob, Command, FailServices, RecordServices};
use pacemaker_core::lookups::credentials::all_credentials;
use pacemaker_core::lookups::deletions::retained_buckets;
use pacemaker_core::lookups::deletions::retains_bucket;
use pacemaker_core::lookups::service_kinds::{self, Source};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::services::{RetainedBucket, ServiceReference};
use pacemaker_core::services::attached;
use pacemaker_core::services::cleanup::CleanupKind;
use pacemaker_raft::Proposer;
use pacemaker_views::releases::overrides;
use pacemaker_views::services::cleanup::{self, ServiceCleanup};
use pacemaker_views::services::{
    ServiceGoal, ServiceWork, has_limited_wait, renewal, service_work, waits_for_services,
};
use serde_json::{Map, Value};

use super::cleanup::{BACKOFF, clean_up};
use super::obstacles::{MissingExtension, PermanentError, ServerAttempts, Wait};
use super::renewal::renew;
use super::retained::delete_bucket;
use super::servers::ManagedService;
use super::term_proposer::TermProposer;
use super::{ServiceRequest, bucket, provider, read_only, with_timeout};
use crate::auth::sealing::Sealer;
use crate::context::ClusterContext;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::storage::blobs::JobLogs;

/// The delay between two attempts at what a job waits for.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Credentials that are not secret. Any other credential may come from an administrator's program, so it may be secret.
const PUBLIC_CREDENTIALS: [&str; 9] =
    ["protocol", "hostname", "port", "database", "username", "prefix", "provider", "bucket", "region"];

/// The duty to provide services; clones share the logs.
#[derive(Clone, Debug)]
pub(crate) struct ServiceDuty {
    context: ClusterContext,
    /// Users who wait for a job can read here why it waits.
    logs: JobLogs,
    proposer: TermProposer,
    /// Changes of the state have been handled up to this generation.
    handled: Generation,
}

/// The subject of a task. Only one task handles each subject at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ServiceTaskKey {
    Job(JobId),
    Cleanup(ApplicationId, ServiceName, CleanupKind),
    Bucket(ApplicationId, ServiceName),
    Renewal(ApplicationId),
}

#[derive(Debug)]
pub(crate) enum ServiceTask {
    /// Create or delete what a job waits for.
    Job(ServiceWork, JobProgress),
    /// Remove a service or its old passwords. Remembers the delays between attempts.
    Cleanup(ServiceCleanup, Backoff),
    /// Delete the expired bucket of a deleted application. Remembers the delays between attempts.
    Bucket(RetainedBucket, Backoff),
    /// Give an application the new addresses of its servers.
    Renewal(ApplicationId),
}

/// A position in the log of each job.
type Offsets = BTreeMap<JobId, u64>;

/// The log messages and the attempts of a waiting job.
#[derive(Debug, Default)]
pub(crate) struct JobProgress {
    /// The last reason for waiting; none before the first attempt.
    reason: Option<String>,
    /// The jobs that start new servers for the waiting job, with the bytes that were copied from their logs.
    copied: Offsets,
    /// The attempts for the managed server of each service.
    attempts: BTreeMap<ServiceName, ServerAttempts>,
    wait: Wait,
}

impl Duty for ServiceDuty {
    type Key = ServiceTaskKey;
    type Task = ServiceTask;
    /// Short, because deployments wait for services.
    const POLL_DELAY: Duration = Duration::from_millis(5);

    fn begin(&mut self, term: u64) {
        self.proposer.term = term;
    }

    fn due(&mut self, state: &State) -> Vec<(ServiceTaskKey, ServiceTask)> {
        let handled = std::mem::replace(&mut self.handled, state.applied());

        let renewals = renewal::outdated_since(state, handled)
            .into_iter()
            .map(|application| (ServiceTaskKey::Renewal(application), ServiceTask::Renewal(application)));
        let cleanups = cleanup::cleanups(state, handled).into_iter().map(|cleanup| {
            let service = cleanup.service.name.clone();
            let key = ServiceTaskKey::Cleanup(cleanup.application, service, cleanup.task);
            (key, ServiceTask::Cleanup(cleanup, BACKOFF))
        });
        let buckets = retained_buckets(state).iter().filter(|bucket| bucket.is_expired).map(|bucket| {
            let key = ServiceTaskKey::Bucket(bucket.owner, bucket.service.name.clone());
            (key, ServiceTask::Bucket(bucket.clone(), BACKOFF))
        });
        let jobs = service_work(state, handled)
            .into_iter()
            .map(|work| (ServiceTaskKey::Job(work.job), ServiceTask::Job(work, JobProgress::default())));

        renewals.chain(cleanups).chain(buckets).chain(jobs).collect()
    }

    async fn attempt(&self, task: &mut ServiceTask) -> AttemptOutcome {
        match task {
            ServiceTask::Job(work, logged) => self.complete_job(work, logged).await,
            ServiceTask::Cleanup(cleanup, backoff) => clean_up(&self.context, &self.proposer, cleanup, backoff).await,
            ServiceTask::Bucket(bucket, backoff) => delete_bucket(&self.context, &self.proposer, bucket, backoff).await,
            ServiceTask::Renewal(application) => renew(&self.context, &self.proposer, *application).await,
        }
    }
}

impl ServiceDuty {
    pub(crate) fn new(proposer: &Proposer, context: ClusterContext, logs: &JobLogs) -> Self {
        Self {
            context,
            logs: logs.clone(),
            proposer: TermProposer { proposer: proposer.clone(), term: 0 },
            handled: Generation(0),
        }
    }

    /// Creates or deletes a job's services, and records it.
    async fn complete_job(&self, work: &ServiceWork, logged: &mut JobProgress) -> AttemptOutcome {
        let job = work.job;
        if logged.reason.is_none() && work.goal == ServiceGoal::Present {
            self.report_unused(work).await;
            self.report_overridden(work).await;
            self.report_ignored_keys(work).await;
        }

        let logged_reason = logged.reason.get_or_insert_default();
        let has_ended = |state: &State| (!waits_for_services(state, job)).then_some(());
        let result = tokio::select! {
            biased;
            // An aborted job's work must not undo what a later job has done.
            () = self.context.replica.wait_for(has_ended) => return AttemptOutcome::Done,
            result = self.execute(work, &mut logged.attempts) => result,
        };
        if let Err(error) = self.copy_server_logs(work, &mut logged.copied).await {
            tracing::warn!(%job, %error, "could not show the progress of a new server");
        }

        let credentials = match result {
            Ok(credentials) => credentials,
            Err(error) => {
                let message = error.to_string();
                let failure = if PermanentError::is_in(&error) {
                    Some(message.clone())
                } else if self.context.read(|state| has_limited_wait(state, job)) {
                    logged.wait.count(Instant::now(), &message)
                } else {
                    logged.wait = Wait::default();
                    None
                };
                if let Some(failure) = failure
                    && self.fail_job(job, &failure).await
                {
                    return AttemptOutcome::Done;
                }
                if message != *logged_reason {
                    tracing::info!(%job, %error, "could not prepare the services of an application: trying again");
                    self.logs.add_line(job, &format!("waiting: {message}\n")).await;
                    *logged_reason = message;
                }
                return AttemptOutcome::RetryAfter(RETRY_DELAY);
            }
        };

        for line in unknown_credentials(work, &credentials) {
            self.logs.add_line(job, &line).await;
        }
        let command = Command::RecordServices(RecordServices { job, credentials });
        match self.proposer.propose(command).await {
            Ok(Ok(_)) => {}
            Ok(Err(rejection)) => {
                tracing::debug!(%job, %rejection, "created services for a job that has ended");
            }
            Err(error) => {
                tracing::debug!(%job, %error, "could not record created services: trying again");
                return AttemptOutcome::RetryAfter(RETRY_DELAY);
            }
        }
        AttemptOutcome::Done
    }

    /// Ends a job that would otherwise wait for a person. False if the job has not ended.
    async fn fail_job(&self, job: JobId, reason: &str) -> bool {
        if self.context.read(|state| state.supports(Feature::FailedServices)) {
            let command = Command::FailServices(FailServices { job, reason: reason.to_owned() });
            return matches!(self.proposer.propose(command).await, Ok(Ok(_)));
        }

        // Upgrade from format 7: its pacemakers can only abort the job.
        let is_aborted = matches!(self.proposer.propose(Command::AbortJob(AbortJob { job })).await, Ok(Ok(_)));
        if is_aborted {
            self.logs.add_line(job, &format!("aborted: {reason}\n")).await;
        }
        is_aborted
    }

    /// Shows the downloads and notices of new servers in the job that waits for them.
    async fn copy_server_logs(&self, work: &ServiceWork, copied: &mut Offsets) -> io::Result<()> {
        self.context.read(|state| {
            let find = |id: &ApplicationId| state.applications().get(id);
            let servers = find(&work.application).into_iter().flat_map(|owner| owner.servers.values()).filter_map(find);
            for server in servers {
                if server.current.is_none()
                    && let Some(job) = server.job
                {
                    copied.entry(job).or_default();
                }
            }
        });

        for (job, offset) in copied {
            let chunk = self.logs.read(*job, *offset).await?;
            if let Some(end) = chunk.bytes.iter().rposition(|byte| *byte == b'\n') {
                let lines = String::from_utf8_lossy(&chunk.bytes[..=end]);
                self.logs.add_line(work.job, &lines).await;
                *offset += end as u64 + 1;
            }
        }
        Ok(())
    }

    /// Reports which services a deployment no longer uses, because a name may have been mistyped.
    async fn report_unused(&self, work: &ServiceWork) {
        let unused: Vec<String> = self.context.read(|state| {
            let is_unused = |service: &&ServiceSpec| {
                service.has_data() && work.services.iter().all(|wanted| wanted.name != service.name)
            };
            state
                .applications()
                .get(&work.application)
                .and_then(Application::current_version)
                .into_iter()
                .flat_map(|version| &version.spec.services)
                .filter(is_unused)
                .map(|service| service.name.to_string())
                .collect()
        });

        for name in unused {
            let application = &work.name;
            let line = format!(
                "notice: the manifest no longer has service `{name}`; \
                 its data is kept until `pm service delete {application} {name}`\n"
            );
            self.logs.add_line(work.job, &line).await;
        }
    }

    /// Reports which new services the application will not use, because its settings override them: it may have
    /// received a `.env` file before its first deployment.
    async fn report_overridden(&self, work: &ServiceWork) {
        let warnings = self.context.read(|state| {
            let application = state.applications().get(&work.application)?;
            let current_services = application.current_version().map_or(&[][..], |version| &version.spec.services);
            let newest = application.versions.values().next_back()?;
            let settings = newest.settings.all.keys();
            let mut overrides = overrides::overrides(state, application, Some(newest), settings);
            overrides.retain(|_, service| current_services.iter().all(|current| current.name != *service));
            Some(describe_overrides(&overrides, work.name.as_str()))
        });

        for warning in warnings.unwrap_or_default() {
            self.logs.add_line(work.job, &format!("notice: {warning}\n")).await;
        }
    }

    /// Reports which services get no standby or no settings, although their manifest asks for them.
    async fn report_ignored_keys(&self, work: &ServiceWork) {
        for service in work.services.iter().filter(|service| !service.is_directory()) {
            let source = self.context.read(|state| service_kinds::source_of(state, work.application, service));
            if matches!(source, Source::Own(_)) {
                continue;
            }

            let name = &service.name;
            if service.standby {
                let line = format!(
                    "notice: service `{name}` gets no standby, because it is on an administrator's server; \
                     only managed servers have one\n"
                );
                self.logs.add_line(work.job, &line).await;
            }
            if !service.settings.is_empty() {
                let line = format!(
                    "notice: the settings of service `{name}` have no effect, because it is on an administrator's \
                     server\n"
                );
                self.logs.add_line(work.job, &line).await;
            }
        }
    }

    async fn execute(
        &self,
        work: &ServiceWork,
        attempts: &mut BTreeMap<ServiceName, ServerAttempts>,
    ) -> io::Result<ServiceCredentials> {
        let replica = &self.context.replica;
        let sealer = &self.context.sealer;
        let mut credentials = ServiceCredentials::new();
        for service in &work.services {
            let name_service = |error: io::Error| with_service_name(&error, &service.name);
            let server_attempts = attempts.entry(service.name.clone()).or_default();
            let managed = ManagedService { replica, sealer, owner: work.application, service };
            // An administrator may have corrected the offer in the meantime.
            let source = replica.read(|state| service_kinds::source_of(state, work.application, service));
            let is_managed = matches!(source, Source::Own(_));
            let offer = match (source, work.goal) {
                (Source::Own(_), ServiceGoal::Absent) => {
                    managed.remove(&self.proposer).await.map_err(name_service)?;
                    continue;
                }
                // By removing the offer, an administrator has said that the server is gone.
                (Source::Gone | Source::Borrowed(_), ServiceGoal::Absent) => continue,
                (Source::Borrowed(origin), ServiceGoal::Present) => {
                    let borrowed =
                        self.borrowed_credentials(work.application, service, &origin).await.map_err(name_service)?;
                    credentials.extend([with_provider(service, borrowed)]);
                    continue;
                }
                (Source::Own(kind), ServiceGoal::Present) => {
                    server_attempts.check(&managed, kind).map_err(name_service)?;
                    Some(managed.find(kind, &self.proposer).await.map_err(name_service)?)
                }
                (Source::Offered(offer), _) => Some(offer),
                (Source::Serverless | Source::Gone, _) => None,
            };

            let has_secrets = offer.as_ref().is_some_and(|offer| offer.storage.is_none());
            let account = managed.account(work);
            let request = ServiceRequest {
                owner: work.application,
                account_owner: account.owner,
                name: account.name,
                service: service.clone(),
                password: account.password,
                offer,
                is_managed,
                issued: replica.read(|state| all_credentials(state, work.application, service)),
                sealer: Arc::clone(sealer),
                programs: Arc::clone(&self.context.programs),
            };

            let provider = provider(&request).map_err(name_service)?;
            match work.goal {
                ServiceGoal::Present => {
                    let mut new_credentials = match with_timeout(provider.create(request)).await {
                        Ok(created) => created,
                        Err(error) => {
                            let error = match error.downcast::<MissingExtension>() {
                                Ok(missing) => server_attempts.fetch(&managed, &missing, &self.proposer).await,
                                Err(error) => error,
                            };
                            return Err(name_service(error));
                        }
                    };
                    if has_secrets {
                        seal(&mut new_credentials, sealer);
                    }
                    credentials.extend([with_provider(service, new_credentials)]);
                }
                ServiceGoal::Absent if replica.read(|state| retains_bucket(state, work.application, service)) => {
                    with_timeout(bucket::remove_accounts(&request)).await.map_err(name_service)?;
                }
                ServiceGoal::Absent => with_timeout(provider.remove(request)).await.map_err(name_service)?,
            }
        }

        Ok(credentials)
    }

    /// The credentials with which an application uses the service of another application.
    async fn borrowed_credentials(
        &self,
        borrower: ApplicationId,
        service: &ServiceSpec,
        origin: &ServiceReference,
    ) -> io::Result<Map<String, Value>> {
        let context = &self.context;
        let not_found = || io::Error::other("the application that it belongs to does not use it now");
        let issued = context.read(|state| attached::owner_credentials(state, origin).cloned()).ok_or_else(not_found)?;
        let mut copy = borrowed_copy(issued.reveal());

        let is_read_only = context.read(|state| {
            state.applications().get(&borrower).is_some_and(|application| application.borrows_read_only(service))
        });
        if is_read_only {
            read_only::require(context, origin).await?.replace_login(&mut copy);
            seal(&mut copy, &context.sealer);
        }
        Ok(copy)
    }
}

/// Puts the name of a service before the message of an error. A permanent error stays permanent.
fn with_service_name(error: &io::Error, service: &ServiceName) -> io::Error {
    let message = format!("service `{service}`: {error}");
    if PermanentError::is_in(error) { PermanentError(message).into() } else { io::Error::new(error.kind(), message) }
}

/// Notices about variables of services that refer to unknown credentials. Such a reference is probably a typing
/// mistake, and reaches processes unchanged.
fn unknown_credentials(work: &ServiceWork, credentials: &ServiceCredentials) -> Vec<String> {
    let mut lines = Vec::new();
    for service in &work.services {
        let Some(issued) = credentials.get(service.name.as_str()).and_then(|issued| issued.reveal().as_object()) else {
            continue;
        };

        for (variable, template) in &service.env {
            let unknown_names = template
                .split('{')
                .skip(1)
                .filter_map(|part| Some(part.split_once('}')?.0))
                .filter(|name| !issued.contains_key(*name));
            let available = issued.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            lines.extend(unknown_names.map(|name| {
                let service = &service.name;
                format!(
                    "notice: `{variable}` of service `{service}` has `{{{name}}}`, which is unknown and stays as it \
                     is; known are {available}\n"
                )
            }));
        }
    }

    lines
}

/// A copy of another application's credentials. It marks hand-written credentials, because an application's own
/// network does not trust the address in them.
fn borrowed_copy(issued: &Value) -> Map<String, Value> {
    let mut copy = issued.as_object().cloned().unwrap_or_default();
    if issued["provider"] == common::application::PARAMETERS {
        copy.insert(credentials::HAND_WRITTEN.to_owned(), true.into());
    }
    copy
}

/// Seals secret credentials, so that only pacemakers can read them in the log and in the state.
fn seal(plain_credentials: &mut Map<String, Value>, sealer: &Sealer) {
    // The endpoint of a program's service may contain a password.
    let has_open_endpoint = plain_credentials.get("protocol").and_then(Value::as_str) == Some("s3");
    credentials::replace(plain_credentials, |name, value| {
        let is_open_endpoint = name == "endpoint" && has_open_endpoint;
        if PUBLIC_CREDENTIALS.contains(&name) || is_open_endpoint {
            return None;
        }
        Some(sealer.seal_credential(name, value.as_str()?))
    });
}
