//! Turns what a caller has sent into the request that `pacemaker_views` takes: checks sizes, reads the manifest, seals
//! the settings, and chooses the random values.

use std::collections::BTreeMap;

use common::api::DeployRequest;
use common::api::applications::{Observation, SuggestedService};
use common::api::settings::SettingChange;
use common::credentials::references::is_secret_variable;
use common::digest::Digest;
use common::id::WorkspaceStub;
use common::manifest::extensions::EXTENSIONS;
use common::manifest::{CheckedManifest, MANIFEST_MAX_BYTES};
use common::plan::PlanItem;
use common::secret::{MASK, texts_to_mask};
use common::settings::SETTINGS_MAX;
use common::suggestions::{SERVICE_VARIABLES_MAX_BYTES, SERVICES_MAX};
use http::StatusCode;
use pacemaker_views::deployment::settings::NewSetting;
use pacemaker_views::deployment::{CodeSource, DeploymentOptions, DeploymentRequest};
use pacemaker_views::releases::source::DeployedSource;
use serde::Serialize;

use super::cron_key;
use crate::http::Api;
use crate::http::error::{ApiResult, Failure};
use crate::http::values::{invalid, rehearsal_order, seal};

/// The most items of a plan that are read: many times what the story of a job can hold.
const PLAN_ITEMS_MAX: usize = 1000;
/// The largest total size of a project's guessed paths. A real project has only a few short paths.
const GUESSED_PATHS_MAX_BYTES: usize = 16 * 1024;

/// A deployment as any of the three endpoints receives it.
pub(super) struct Submission {
    /// The digest by which a repeated request is recognized: see [`id_of`].
    pub(super) id: Digest,
    pub(super) workspace: WorkspaceStub,
    pub(super) content: DeployedSource,
    pub(super) options: DeploymentOptions,
    /// The caller's plan, which goes into the story of the job.
    pub(super) plan: Vec<PlanItem>,
    /// The ID of the comparison that the caller has confirmed.
    pub(super) confirms: Option<Digest>,
}

/// The digest by which a repeated request is recognized.
pub(super) fn id_of(request: &impl Serialize) -> ApiResult<Digest> {
    let bytes = serde_json::to_vec(request).map_err(|error| Failure::internal("reading a request", &error))?;
    Ok(Digest::of(&bytes))
}

impl Submission {
    pub(super) fn of_upload(api: &Api, mut body: DeployRequest) -> ApiResult<Self> {
        check_services(&body.suggested_services)?;

        // The ID is stored, so it covers the settings only in sealed form: no secret may be guessed from it.
        let project = std::mem::take(&mut body.project);
        check_observation(project.observation.as_ref())?;
        let settings = seal_settings(api, &project.settings)?;
        let imports = seal_settings(api, &project.imports)?;
        let rehearsal = body.rehearsal.take().map(|options| rehearsal_order(api, options)).transpose()?;
        let sealed_values: Vec<_> = settings.iter().chain(&imports).map(|setting| &setting.sealed).collect();

        Ok(Self {
            id: match &rehearsal {
                Some(order) => id_of(&(&body, sealed_values, order))?,
                None => id_of(&(&body, sealed_values))?,
            },
            workspace: body.workspace,
            content: DeployedSource {
                manifest: body.manifest,
                source: body.source,
                package: None,
                revision: body.revision,
                origin: body.origin,
                suggested_keep: body.suggested_keep,
                has_fetched_languages: false,
                tools: Vec::new(),
                pinned: Vec::new(),
            },
            options: DeploymentOptions {
                update_tools: None,
                source: if body.unless_unchanged { CodeSource::ChangedUpload } else { CodeSource::Upload },
                promote: body.promote,
                clean: body.clean,
                backup: body.backup,
                rehearsal,
                suggested_services: body.suggested_services,
                settings,
                imports,
                seeds: project.seeds,
                uploads: project.uploads,
                observation: project.observation,
            },
            plan: mask_secrets(project.plan, project.settings.iter().chain(&project.imports)),
            confirms: body.confirms,
        })
    }

    /// Reads the manifest, and generates the secrets that it declares and the key for crons.
    pub(super) async fn complete(self, api: &Api) -> ApiResult<DeploymentRequest> {
        let checked = read_manifest(&self.content.manifest).await?;

        let mut secrets = BTreeMap::new();
        for (name, format) in &checked.secrets {
            let value = format.generate(host::random_below).ok_or_else(|| {
                let reason = std::io::Error::other("could not generate random bytes");
                Failure::internal("generating a secret", &reason)
            })?;
            let sealed = api.context.sealer.seal(name, &value);
            if let Ok(name) = name.parse() {
                secrets.insert(name, sealed);
            }
        }

        Ok(DeploymentRequest {
            id: self.id,
            workspace: self.workspace,
            content: self.content,
            checked,
            options: self.options,
            secrets,
            cron_key: cron_key()?,
        })
    }
}

async fn read_manifest(text: &str) -> ApiResult<CheckedManifest> {
    if text.len() > MANIFEST_MAX_BYTES {
        return Err(Failure::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "manifest_too_large",
            "The manifest is too large.",
            format!("The manifest is too large: at most {MANIFEST_MAX_BYTES} bytes are allowed."),
        ));
    }

    let text = text.to_owned();
    // A hostile manifest can take long to refuse, and must not delay other requests.
    pacemaker_raft::thread::spawn_blocking(move || common::manifest::parse(&text))
        .await
        .map_err(|error| Failure::internal("reading the manifest", &error))?
        .map_err(Failure::manifest)
}

fn check_observation(observation: Option<&Observation>) -> ApiResult<()> {
    let Some(observation) = observation else { return Ok(()) };

    let bytes: usize = observation.guessed_paths.iter().map(String::len).sum();
    if bytes > GUESSED_PATHS_MAX_BYTES {
        let reason = format!("The guessed paths may have at most {GUESSED_PATHS_MAX_BYTES} bytes.");
        return Err(Failure::bad_request("limit_exceeded", reason));
    }
    Ok(())
}

fn check_services(suggested: &[SuggestedService]) -> ApiResult<()> {
    let bytes: usize = suggested
        .iter()
        .flat_map(|service| &service.env)
        .map(|(name, template)| name.as_str().len() + template.len())
        .sum();
    if suggested.len() > SERVICES_MAX || bytes > SERVICE_VARIABLES_MAX_BYTES {
        let reason = format!(
            "At most {SERVICES_MAX} services can be suggested, with {SERVICE_VARIABLES_MAX_BYTES} bytes of variables."
        );
        return Err(Failure::bad_request("limit_exceeded", reason));
    }

    let is_allowed = |names: &[String]| {
        names.len() <= EXTENSIONS.len() && names.iter().all(|name| EXTENSIONS.contains(&name.as_str()))
    };
    if !suggested.iter().all(|service| is_allowed(&service.extensions)) {
        let reason = format!("A service can only have these extensions: {}.", EXTENSIONS.join(", "));
        return Err(Failure::bad_request("service_invalid", reason));
    }
    Ok(())
}

fn seal_settings(api: &Api, changes: &[SettingChange]) -> ApiResult<Vec<NewSetting>> {
    if changes.len() > SETTINGS_MAX {
        let reason = format!("An application can have at most {SETTINGS_MAX} settings.");
        return Err(Failure::bad_request("limit_exceeded", reason));
    }

    changes.iter().map(|change| seal_setting(api, change)).collect()
}

fn seal_setting(api: &Api, change: &SettingChange) -> ApiResult<NewSetting> {
    let Some(value) = &change.value else {
        return Err(invalid(format!("A deployment cannot unset `{}`.", change.name)));
    };

    Ok(NewSetting {
        instance_type: change.instance_type.clone(),
        name: change.name.clone(),
        sealed: seal(api, &change.name, value)?,
        plain: (!change.is_secret).then(|| value.reveal().to_owned()),
    })
}

/// Masks the values of secret settings in the plan, because a command in the project's files may contain them too.
fn mask_secrets<'a>(mut plan: Vec<PlanItem>, settings: impl Iterator<Item = &'a SettingChange>) -> Vec<PlanItem> {
    plan.truncate(PLAN_ITEMS_MAX);

    let secrets = settings
        .filter_map(|setting| {
            let name = setting.name.as_str();
            let value = setting.value.as_ref()?.reveal();
            (setting.is_secret || is_secret_variable(name, value)).then(|| texts_to_mask(name, value))
        })
        .flatten()
        .take(SETTINGS_MAX);
    for secret in secrets {
        for item in plan.iter_mut().filter(|item| item.text.contains(&secret)) {
            item.text = item.text.replace(&secret, MASK);
        }
    }

    plan
}
