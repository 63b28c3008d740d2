//! Crons that users add by command. They belong to the application, so deployments and rollbacks keep them.

use common::application::{CronKey, CronSpec, InstanceTypeSpec};
use common::id::{ApplicationId, InstanceTypeName};
use serde::{Deserialize, Serialize};

use crate::crons::specs::cron_spec;
use crate::crons::versions;
use crate::limits::ADDED_CRONS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::releases;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Adds a cron to an application, in addition to the crons of its manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddCron {
    /// The application.
    pub application: ApplicationId,
    /// The instance type. None for `web`, or else the first type that can run the cron.
    pub instance_type: Option<InstanceTypeName>,
    /// The cron, which the proposer has checked.
    pub spec: Box<CronSpec>,
}

impl LogCommand for AddCron {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let spec = &self.spec;
        // Leave out the query, because it may contain a key.
        let path = spec.uri.split('?').next();
        let action = spec.command.as_deref().or(path).unwrap_or_default();
        let text = format!("added the cron `{}`, which runs `{action}`", spec.name);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        application.check_not_managed()?;
        let version = require_current_version(application)?;

        let key = CronKey { instance_type: self.choose_type(version)?, name: self.spec.name.clone() };
        if cron_spec(application, version, &key).is_some() {
            let reason = format!("the cron `{key}` already exists: choose another name");
            return Err(RejectionCode::Invalid.with(reason));
        }
        if application.added_crons.len() >= ADDED_CRONS_MAX {
            return Err(RejectionCode::LimitExceeded
                .with(format!("at most {ADDED_CRONS_MAX} crons can be added: move some to the manifest")));
        }
        let count = application.crons.len().saturating_add(1);
        releases::check_crons(change.state, Some(application), count)?;

        if let Some(application) = change.application(self.application) {
            let spec = (*self.spec).clone();
            application.added_crons.insert(key.clone(), spec);
        }
        redefine_cron(change, self.application, &key);
        if let Some(record) = change.cron(self.application, &key) {
            record.suspended = false;
        }

        Ok(Outcome::Done)
    }
}

impl AddCron {
    fn choose_type(&self, version: &Version) -> Result<InstanceTypeName, Rejection> {
        let can_run = |spec: &&InstanceTypeSpec| self.spec.command.is_some() || !spec.standalone;
        let names: Vec<&InstanceTypeName> = version.types().filter(can_run).map(|spec| &spec.name).collect();

        let by_name = |wanted: &str| names.iter().find(|name| name.as_str() == wanted);
        let chosen = match &self.instance_type {
            Some(wanted) => by_name(wanted.as_str()),
            None => by_name("web").or_else(|| names.first()),
        };
        if let Some(name) = chosen {
            return Ok((*name).clone());
        }

        let reason = if names.is_empty() {
            "no instance type receives requests: use a command".to_owned()
        } else {
            let names: Vec<&str> = names.iter().map(|name| name.as_str()).collect();
            let names = names.join("`, `");
            format!("only these instance types can run the cron: `{names}`")
        };
        Err(RejectionCode::InstanceTypeNotFound.with(reason))
    }
}

/// Removes a cron that was added. A run that is in progress may finish.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveCron {
    /// The application.
    pub application: ApplicationId,
    /// `TYPE/NAME`, or the name alone if only one added cron has that name.
    pub cron: String,
}

impl LogCommand for RemoveCron {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("removed the cron `{}`", self.cron);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        let key = self.find(application)?;
        require_current_version(application)?;

        if let Some(application) = change.application(self.application) {
            application.added_crons.remove(&key);
        }
        versions::retire_cron(change, self.application, &key, "the cron was removed");
        redefine_cron(change, self.application, &key);
        Ok(Outcome::Done)
    }
}

impl RemoveCron {
    fn find(&self, application: &Application) -> Result<CronKey, Rejection> {
        let added = &application.added_crons;
        if let Ok(key) = self.cron.parse::<CronKey>()
            && added.contains_key(&key)
        {
            return Ok(key);
        }

        let mut matching = added.keys().filter(|key| key.name.as_str() == self.cron);
        match (matching.next(), matching.next()) {
            (Some(key), None) => Ok(key.clone()),
            (Some(first), Some(second)) => Err(RejectionCode::Invalid
                .with(format!("several instance types have this cron: use `{first}` or `{second}`"))),
            (None, _) => Err(RejectionCode::CronNotFound.with(format!(
                "no cron `{}` was added to `{}`. To remove a cron of the manifest, delete it there and deploy",
                self.cron, application.name
            ))),
        }
    }
}

fn require_current_version(application: &Application) -> Result<&Version, Rejection> {
    application.current_version().ok_or_else(|| {
        let name = &application.name;
        let reason = format!("`{name}` has no current release: deploy or promote one first");
        RejectionCode::VersionState.with(reason)
    })
}

/// Starts a cron afresh after its definition has changed, because an earlier cron may have left a record.
pub(crate) fn redefine_cron(change: &mut Transition<'_>, id: ApplicationId, key: &CronKey) {
    let now = change.now();
    versions::adopt_crons(change, id);
    if let Some(record) = change.cron(id, key) {
        record.failures = 0;
        record.begin(now);
    }
}
