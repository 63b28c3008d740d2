//! Finds what a restore would bring back, by reading the data that it would choose.

use std::cmp::Reverse;
use std::io;

use common::api::buckets::{ObjectContent, UnknownBackup};
use common::data_ages::{self, DataAge, DataRole};
use common::id::ServiceName;
use common::manifest::service::{ATTACHED, PARAMETERS};
use common::time::Timestamp;
use futures_util::TryStreamExt as _;
use pacemaker_core::State;
use pacemaker_core::data::backups::buckets::known_objects;
use pacemaker_core::lookups::copies::copies_of;
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::lookups::{backups, service_kinds};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::{Backup, BackupLocation};
use pacemaker_core::records::users::Scope;
use serde::Serialize;

use super::fetch::OpenedBackup;
use super::verified::VerifiedObjects;
use crate::data::archives::index::{index_object, read_chains};
use crate::data::backups::packs::packs_in_bucket;
use crate::data::bucket::is_lost;

/// The part of an application that a restore would bring back.
#[derive(Debug, Serialize)]
pub struct ApplicationOutcome {
    /// The application as an argument of `pm`.
    pub name: String,
    /// False if the package of its current release is missing.
    pub has_code: bool,
    /// The application's own services.
    pub services: Vec<ServiceOutcome>,
    /// The differences in the age of that data, and their consequences.
    pub notices: Vec<String>,
}

/// The data of a service that a restore would bring back.
#[derive(Debug, Serialize)]
pub struct ServiceOutcome {
    /// The service.
    pub name: ServiceName,
    /// The chosen copy, such as `backup 3` or `the archive`. None if the service has no readable copy.
    pub source: Option<String>,
    /// The time of that copy's data.
    pub at: Option<Timestamp>,
    /// False for a service that the cluster does not back up, such as an S3 bucket or the database of a preview.
    pub can_have_backups: bool,
    /// The newer copies that are missing or damaged.
    pub lost: Vec<String>,
}

/// A copy that a restore may choose.
struct Source {
    name: String,
    at: Timestamp,
    data: SourceData,
}

enum SourceData {
    Backup(Box<Backup>),
    /// The files of a chain, which recover the times before the first file that is lost.
    Archive(Vec<Backup>),
    /// An object that was written after the state, so the state has no checksum for it.
    Later {
        bucket: u32,
        object: String,
    },
}

impl ApplicationOutcome {
    /// One phrase for each part that would not come back as it should.
    pub fn faults(&self) -> Vec<String> {
        let name = &self.name;
        let mut faults = Vec::new();
        if !self.has_code {
            faults.push(format!("the code of `{name}` is missing"));
        }

        for service in &self.services {
            let subject = format!("`{}` of `{name}`", service.name);
            faults.extend(service.lost.iter().map(|copy| format!("{copy} of {subject} is missing or damaged")));
            if service.can_have_backups && service.source.is_none() {
                faults.push(format!("{subject} has no backup (`pm service backup {name} {}` makes one)", service.name));
            }
        }

        faults
    }
}

impl OpenedBackup<'_> {
    /// Reads the newest copy of each service, and older copies if the newest is lost.
    ///
    /// # Errors
    /// If a bucket cannot be reached.
    pub async fn rehearse(&self) -> io::Result<Vec<ApplicationOutcome>> {
        self.rehearse_except(&VerifiedObjects::default()).await
    }

    /// Like [`rehearse`](Self::rehearse), but does not read the objects that are already `verified`.
    pub(super) async fn rehearse_except(&self, verified: &VerifiedObjects) -> io::Result<Vec<ApplicationOutcome>> {
        let state = self.backup.state.state();

        let mut later_backups = Vec::new();
        // A failed listing is ignored: a restore also does without later backups if its key may not list the bucket.
        if let Some(bucket) = state.buckets().current {
            let listed = self.store(bucket)?.unknown_objects(&state.cluster_id(), || known_objects(state)).await;
            later_backups.extend(listed.into_iter().flatten());
        }

        let mut outcomes = Vec::new();
        for application in state.applications().values().filter(|application| application.serves.is_none()) {
            let mut services = Vec::new();
            for service in &application.services {
                if [ATTACHED, PARAMETERS].contains(&service.plugin.as_str()) {
                    continue;
                }
                let mut outcome = self.outcome(application, &service.name, &later_backups, verified).await?;
                // A running cluster merges the files of an archive and deletes the parts, so a loss is checked twice.
                if !outcome.lost.is_empty() {
                    outcome = self.outcome(application, &service.name, &later_backups, verified).await?;
                }
                services.push(outcome);
            }

            let package = application.current_version().and_then(|version| version.package.as_ref());
            let mut archives = package.into_iter().flat_map(|package| state.archives_of(package));
            outcomes.push(ApplicationOutcome {
                name: state.application_argument(application.id),
                has_code: archives.all(|(digest, _)| !self.backup.missing.contains(digest)),
                notices: describe_ages(state, application, &services),
                services,
            });
        }

        Ok(outcomes)
    }

    /// The copies of a service, newest first.
    async fn sources(
        &self,
        application: &Application,
        service: &ServiceName,
        later_backups: &[UnknownBackup],
    ) -> io::Result<Vec<Source>> {
        let state = self.backup.state.state();
        let backups = application.backups.get(service);

        let numbers: Vec<u64> = copies_of(state, application, service)
            .iter()
            .filter(|copy| copy.is_proven != Some(false))
            .filter_map(|copy| copy.backup)
            .collect();
        let usable_backups =
            backups.iter().flat_map(|backups| &backups.kept).filter(|backup| numbers.contains(&backup.number));
        let mut sources = Vec::from_iter(usable_backups.map(|backup| Source {
            name: format!("backup {}", backup.number),
            at: backup.data_time(),
            data: SourceData::Backup(Box::new(backup.clone())),
        }));

        let mut chains = match index_object(state, &(application.id, service.clone())) {
            Some((bucket, object)) => read_chains(&self.store(bucket)?, &self.sealer(), &object).await?,
            None => Vec::new(),
        };
        if chains.is_empty() {
            chains.extend(backups.iter().flat_map(|backups| backups.archive.chains.clone()));
        }
        sources.extend(chains.into_iter().filter_map(|chain| {
            let at = chain.files.last()?.data_time();
            Some(Source { name: "the archive".to_owned(), at, data: SourceData::Archive(chain.files) })
        }));

        if let (Some(workspace), Some(name)) = scope_names(state, Scope::Application(application.id))
            && let Some(bucket) = state.buckets().current
        {
            let kind = service_kinds::kind_by_name(state, application, service);
            let newest_copy = sources.iter().map(|source| source.at).max();
            let objects = later_backups.iter().filter(|object| {
                object.belongs_to(workspace.as_str(), name.as_str(), service)
                    && object.is_adoptable(kind.as_ref())
                    && object.may_be_newest(self.backup.created_at(), newest_copy)
            });
            sources.extend(objects.map(|object| Source {
                name: "a later backup".to_owned(),
                at: object.at,
                data: SourceData::Later { bucket, object: object.object.clone() },
            }));
        }

        sources.sort_by_key(|source| Reverse(source.at));
        Ok(sources)
    }

    async fn outcome(
        &self,
        application: &Application,
        service: &ServiceName,
        later_backups: &[UnknownBackup],
        verified: &VerifiedObjects,
    ) -> io::Result<ServiceOutcome> {
        let mut outcome = ServiceOutcome {
            name: service.clone(),
            source: None,
            at: None,
            can_have_backups: backups::is_backed_up_with_cluster(self.backup.state.state(), application, service),
            lost: Vec::new(),
        };

        let mut sources = self.sources(application, service, later_backups).await?;
        sources.reverse();
        while let Some(source) = sources.pop() {
            match self.verify(&source.data, verified).await {
                Ok(()) => {
                    outcome.source = Some(source.name);
                    outcome.at = Some(source.at);
                    break;
                }
                Err(error) if is_lost(&error) => {
                    let intact = self.intact_part(&source, verified).await?;
                    outcome.lost.push(match &intact {
                        Some(intact) => format!("{} after {}", source.name, intact.at),
                        None => source.name,
                    });
                    sources.extend(intact);
                    sources.sort_by_key(|source| source.at);
                }
                Err(error) => return Err(error),
            }
        }

        Ok(outcome)
    }

    /// The part of an archive before the first file that its bucket has lost, as a restore would find it.
    async fn intact_part(&self, source: &Source, verified: &VerifiedObjects) -> io::Result<Option<Source>> {
        let SourceData::Archive(files) = &source.data else {
            return Ok(None);
        };

        let mut intact: Vec<Backup> = Vec::new();
        for file in files {
            match self.verify(&SourceData::Backup(Box::new(file.clone())), verified).await {
                Ok(()) => intact.push(file.clone()),
                Err(error) if !is_lost(&error) => return Err(error),
                Err(_) if file.place == BackupLocation::Pacemakers => return Ok(None),
                Err(_) => break,
            }
        }

        // The second reading may have succeeded, and the same source must not be tried for ever.
        let at = intact.last().map(Backup::data_time).filter(|_| intact.len() < files.len());
        Ok(at.map(|at| Source { name: source.name.clone(), at, data: SourceData::Archive(intact) }))
    }

    async fn verify(&self, data: &SourceData, verified: &VerifiedObjects) -> io::Result<()> {
        let earlier_packs;
        let objects: Vec<_> = match data {
            SourceData::Backup(backup) => backup.objects().collect(),
            SourceData::Archive(files) => files.iter().flat_map(Backup::objects).collect(),
            SourceData::Later { bucket, object } => {
                let read = async { self.store(*bucket)?.bytes(object).await?.try_for_each(async |_| Ok(())).await };
                verified.verify(*bucket, object, read).await?;
                if ObjectContent::of(object) != Some(ObjectContent::Pack) {
                    return Ok(());
                }

                (_, earlier_packs) = packs_in_bucket(self.store(*bucket)?, *bucket, object).await?;
                earlier_packs.iter().map(|pack| (&pack.content, &pack.place)).collect()
            }
        };

        let packages = self.backup.state.state().packages();
        for (content, place) in objects {
            if let BackupLocation::Bucket { number, key } = place {
                verified.verify(*number, key, self.store(*number)?.verify(key, content)).await?;
            } else if !packages.contains_key(&content.digest) || self.backup.missing.contains(&content.digest) {
                return Err(io::ErrorKind::NotFound.into());
            }
        }
        Ok(())
    }
}

/// The notices that a restore would print about the age of an application's data.
fn describe_ages(state: &State, application: &Application, services: &[ServiceOutcome]) -> Vec<String> {
    let ages: Vec<DataAge> = services
        .iter()
        .filter(|service| application.current_services().any(|used| used.name == service.name))
        .filter_map(|service| {
            let kind = service_kinds::kind_by_name(state, application, &service.name)?;
            Some(DataAge { service: service.name.clone(), role: DataRole::of(kind.as_str())?, at: service.at? })
        })
        .collect();

    let mut notices = data_ages::describe_differences(application.name.as_str(), &ages);
    if data_ages::has_older_queue(&ages) && application.stopped.is_none() && application.has_background_work() {
        notices.push(format!(
            "the workers and crons of `{}` would wait until you agree to the older queue, which --yes does",
            application.name
        ));
    }
    notices
}
