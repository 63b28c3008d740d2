//! Turns the form for a new application, or for new code, into commands of `pm`.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Path;
use axum::response::Response;
use common::api::applications::LIST;
use common::api::documents::{APPLY, ApplicationDocument, ApplyRequest, Document, EXPORT};
use common::api::stories::JobStory;
use common::api::{JobFilter, jobs};
use common::id::{ApplicationName, JobId};
use common::manifest::service::database;
use common::repository::FetchError;
use common::suggestions::VERSIONS;
use maud::{Html, ToHtml as _, html};

use super::submission::{Deployed, FormValues, Submission};
use super::{ANSWER_FIELD_PREFIX, Source, plan, repository};
use crate::api_calls::{PageResult, Visitor};
use crate::commands::{ByteStream, CommandFailure, CommandResult, Outcome, Step, bytes_of, read_upload, respond};
use crate::fields::{invalid, joined, optional, parse};
use crate::page::review::{confirm_button, effects};
use crate::page::{EMPTY, sentence};
use crate::start_command::{displayed_command, stored_command};

/// The type that corrections apply to.
const WEB_TYPE: &str = "web";

/// The fields that correct a plan.
const CORRECTION_FIELDS: [&str; 5] = ["versions", "command", "port", "database", "variables"];

pub(super) async fn deploy(mut visitor: Visitor, Path(source): Path<Source>, body: Body) -> PageResult<Response> {
    let (values, file): (FormValues, _) = read_upload(body).await?;
    let name = ApplicationName::parse(values.get("application"))
        .map_err(|error| invalid(format!("This is not a valid application name: {error}")))?;
    let mut form = Submission { source, name, workspace: parse(values.get("workspace"))?, values };
    form.values.get("confirms").clone_into(&mut visitor.consent.confirms);

    Ok(respond(&visitor.clone(), async move {
        form.add_earlier_corrections(&visitor).await?;
        match form.run(&visitor, file).await {
            Err(failure) => Ok(form.explain(&failure)),
            outcome => outcome,
        }
    }))
}

impl Submission {
    async fn run(&self, visitor: &Visitor, file: ByteStream) -> CommandResult<Outcome> {
        let existing = visitor.get(&LIST, (), &self.filter()).await?.pop();
        self.check(existing.as_ref().is_some_and(|view| view.current.is_some()))?;

        if self.values.has("plan") {
            let story = visitor.ask_pm::<Deployed>(self.command(visitor, file).await?).await?.story;
            let leftovers = if self.values.has("update") { EMPTY } else { leftovers(&self.definition(visitor).await?) };
            return Ok(Outcome::Show(self.show_plan(&story, &leftovers)));
        }
        if !self.values.has("update") {
            self.store_overrides(visitor).await?;
            self.store_needs(visitor).await?;
        }

        let previous_job = self.newest_deployment(visitor).await?;
        // `pm` continues after the job has begun: it visits the application, and keeps its first databases.
        let mut work = if self.source == Source::Repository {
            host::spawn(repository::deploy(
                visitor.clone(),
                repository::connection(self, visitor, existing.as_ref()).await?,
                existing.is_none(),
            ))
        } else {
            let runner = visitor.clone();
            let step = self.command(visitor, file).await?;
            host::spawn(async move { runner.ask_pm::<Deployed>(step).await })
        };

        let mut changes = visitor.console.changes.clone();
        loop {
            let ended = tokio::select! {
                ended = &mut work => Some(ended.map_err(invalid)?),
                Ok(()) = changes.changed() => None,
            };
            let new_job = self.newest_deployment(visitor).await?.filter(|job| Some(*job) > previous_job);
            let job = match ended {
                Some(Err(failure)) => Some(failure.job.ok_or(failure)?),
                Some(Ok(deployed)) if deployed.job.or(new_job).is_none() => {
                    return Ok(Outcome::Show(html! { p .note {
                        @if deployed.keeps_release {
                            "The connection is saved. A rollback or a manual deployment stays live until there is a \
                             new commit, or you choose “Deploy latest commit”."
                        } @else {
                            "Nothing has changed: this is deployed already."
                        }
                    } }));
                }
                Some(Ok(deployed)) => deployed.job.or(new_job),
                None => new_job,
            };
            if let Some(job) = job {
                return Ok(Outcome::Redirect(format!("/jobs/{job}")));
            }
        }
    }

    /// The newest job that has brought new code from the same origin as this form. Other jobs are not the form's own.
    async fn newest_deployment(&self, visitor: &Visitor) -> PageResult<Option<JobId>> {
        let views = visitor.get(&LIST, (), &self.filter()).await?;
        let rights = visitor.rights().await?;
        let Some(view) = views.first() else { return Ok(None) };
        let Some(release) = view.versions.first() else { return Ok(None) };

        let is_own = self.source == Source::Repository || release.by.as_deref() == Some(rights.name());
        if !is_own || release.repeats.is_some() {
            return Ok(None);
        }

        let filter = JobFilter { application: Some(view.id), rehearsals: Some(true), ..JobFilter::default() };
        let jobs = visitor.get(&jobs::LIST, (), &filter).await?;
        let job = jobs.iter().find(|job| job.version == release.id && job.created == release.created);
        Ok(job.map(|job| job.id))
    }

    /// The application's definition; an empty definition if the application does not exist.
    async fn definition(&self, visitor: &Visitor) -> PageResult<ApplicationDocument> {
        if visitor.get(&LIST, (), &self.filter()).await?.is_empty() {
            return Ok(ApplicationDocument::default());
        }
        let document = visitor.get(&EXPORT, (), &self.filter()).await?;
        Ok(document.applications.into_values().next().unwrap_or_default())
    }

    /// Copies the corrections of an earlier attempt into the fields that the form does not have yet.
    async fn add_earlier_corrections(&mut self, visitor: &Visitor) -> PageResult<()> {
        // A running application's name is refused, and its overrides must not stay in the form.
        let views = visitor.get(&LIST, (), &self.filter()).await?;
        if self.is_correctable() && views.iter().all(|view| view.current.is_none()) {
            let overrides = self.definition(visitor).await?.set.remove(&parse(WEB_TYPE)?).unwrap_or_default();
            for (key, value) in overrides.into_iter().filter(|(key, _)| CORRECTION_FIELDS.contains(&key.as_str())) {
                self.values.0.entry(key).or_insert_with(|| displayed_command(&value));
            }
        }
        Ok(())
    }

    /// The warnings to confirm, or a failure with the fields that may correct it.
    fn explain(&self, failure: &CommandFailure) -> Outcome {
        let story = JobStory { comparison: failure.comparison.clone(), ..JobStory::default() };
        if !story.comparison.is_empty() {
            let notice = html! { p { "Nothing is deployed until you confirm this." } };
            return Outcome::Show(self.show_plan(&story, &notice));
        }
        if self.is_correctable() && !failure.code.is_empty() && failure.code != FetchError::ACCESS_REFUSED {
            return Outcome::Show(self.show_plan(&story, &failure.to_html()));
        }

        // Corrections that were typed stay in the form, as hidden fields.
        Outcome::Show(html! {
            (failure)
            @for name in CORRECTION_FIELDS.into_iter().filter(|name| self.values.has(name)) {
                input type="hidden" name=(name) value=(self.values.get(name));
            }
        })
    }

    /// True for a new application from a source that has a plan.
    fn is_correctable(&self) -> bool {
        !self.values.has("update") && self.source != Source::Catalog
    }

    fn is_installation(&self) -> bool {
        !self.values.has("update") && self.source == Source::Catalog
    }

    /// True for new code of a running application that `pm deploy --rehearse` accepts.
    fn can_rehearse(&self) -> bool {
        self.values.has("update") && matches!(self.source, Source::Archive | Source::Compose)
    }

    fn show_plan(&self, story: &JobStory, notice: &Html) -> Html {
        html! {
            (notice)
            section .card {
                h2 { "Plan" }
                (plan::rows(&story.plan, self.is_correctable().then_some(self)))
                (effects(&story.comparison))
                div .actions {
                    (confirm_button(&story.comparison, if self.is_installation() { "Install" } else { "Deploy" }))
                    @if self.can_rehearse() { button name="rehearse" value="yes" { "Rehearse on a copy" } }
                    button name="plan" value="yes" { "Update the plan" }
                }
            }
        }
    }

    /// The command that deploys, or shows the plan.
    async fn command(&self, visitor: &Visitor, file: ByteStream) -> CommandResult<Step> {
        let values = &self.values;
        let name = self.name.as_str();
        let mode = if values.has("plan") { "--dry-run" } else { "--yes" };
        // Only files can have a manifest with another name.
        let deploy_files = |files| {
            let rehearsal = values.has("rehearse").then_some("--rehearse");
            self.step(&Vec::from_iter(["deploy", mode].into_iter().chain(rehearsal)))
                .option("as", name)
                .option("public", values.get("public"))
                .option("assume-command", &stored_command(values.get("command")))
                .operands(&[name])
                .with_input(files)
        };

        Ok(match self.source {
            Source::Repository => repository::plan(self),
            Source::Catalog => {
                let mut step = self.step(&["install", mode]).option("name", name);
                if values.has("update") {
                    step.arguments.push("--update".to_owned());
                }
                let answers = values
                    .0
                    .iter()
                    .filter_map(|(key, answer)| Some(format!("{}={answer}", key.strip_prefix(ANSWER_FIELD_PREFIX)?)));
                answers.fold(step, |step, answer| step.option("set", &answer)).operands(&[values.get("recipe")])
            }
            Source::Image => self
                .step(&["deploy", mode])
                .option("name", name)
                .option("port", values.get("port"))
                .option("volume", values.get("volume"))
                .operands(&[values.get("image")]),
            Source::Compose => deploy_files(compose_project(values.get("text"))?),
            Source::Archive => deploy_files(file),
            Source::Template => {
                let create = self.step(&["app", "new"]).option("from", values.get("template")).operands(&[name]);
                deploy_files(bytes_of(visitor.read_from_pm(create).await?))
            }
        })
    }

    /// Refuses a form that would replace a running application by accident, or that `pm` would misread.
    fn check(&self, is_running: bool) -> PageResult<()> {
        if is_running && !self.values.has("update") {
            Err(invalid("This workspace already has an application with this name. Change it on its own pages."))
        } else if self.source == Source::Image && !self.values.get("image").contains(':') {
            Err(invalid("Add the tag of the image, as in `nginx:1.27`."))
        } else {
            Ok(())
        }
    }

    /// Makes the overrides of `web` what the form says, even if that undoes the overrides of an earlier attempt.
    async fn store_overrides(&self, visitor: &Visitor) -> PageResult<()> {
        let before = self.definition(visitor).await?;
        let mut wanted = before.clone();

        let overrides = wanted.set.entry(parse(WEB_TYPE)?).or_default();
        // An image gets its port with the deployment.
        for key in ["command", "port"].into_iter().filter(|key| (*key, self.source) != ("port", Source::Image)) {
            overrides.remove(key);
            overrides.extend(optional(self.values.get(key)).map(|value| (key.to_owned(), stored_command(&value))));
        }

        wanted.set.retain(|_, values| !values.is_empty());
        if wanted == before {
            return Ok(());
        }

        let request = ApplyRequest {
            workspace: self.workspace.clone(),
            document: Document { applications: BTreeMap::from([(self.name.clone(), wanted)]) },
            prune: true,
        };
        visitor.change(&APPLY, (), &request).await?;
        Ok(())
    }

    /// Stores the variables, the database and the versions for the first deployment.
    async fn store_needs(&self, visitor: &Visitor) -> CommandResult<()> {
        let values = &self.values;
        let name = self.name.as_str();

        let variables = optional(values.get("variables")).map(|lines| {
            // The form replaces the values of an earlier attempt. If the lines cannot be parsed, `pm` reports why.
            let names = node::dotenv::parse(&lines).map(|file| file.variables.into_keys().collect::<Vec<_>>());
            self.step(&["env", "import"])
                .option("replace", &joined(&names.unwrap_or_default(), ","))
                .operands(&[name, "-"])
                .with_input(bytes_of(lines))
        });
        let service = optional(values.get("database"))
            .map(|plugin| self.step(&["service", "create"]).option("plugin", &plugin).operands(&[name, "db"]));
        let versions = optional(values.get("versions"))
            .map(|versions| self.step(&["env", "set"]).operands(&[name, &format!("{VERSIONS}={versions}")]));

        for step in [variables, service, versions].into_iter().flatten() {
            visitor.ask_pm::<serde_json::Value>(step).await?;
        }
        Ok(())
    }
}

/// Names what an earlier attempt has stored, because the deployment uses that too.
fn leftovers(definition: &ApplicationDocument) -> Html {
    let services = definition.services.iter().map(|(name, service)| {
        let kind = database(service.plugin.as_str()).map_or("service", |database| database.title);
        format!("the {kind} `{name}`")
    });
    let variables = definition.variables.keys().chain(&definition.secrets).map(|name| format!("the variable `{name}`"));

    let all: Vec<String> = services.chain(variables).collect();
    html! { @if !all.is_empty() {
        p .note { (sentence(&format!("from an earlier attempt, the application already has {}", all.join(", ")))) }
    } }
}

/// An archive with nothing but this compose file.
fn compose_project(text: &str) -> PageResult<ByteStream> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(text.len() as u64);
    header.set_mode(0o644);

    archive.append_data(&mut header, "compose.yml", text.as_bytes()).map_err(invalid)?;
    archive.into_inner().map(bytes_of).map_err(invalid)
}
