//! Turns the form for a new application, or for new code, into commands of `pm`.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Path;
use axum::response::Response;
use common::api::applications::LIST;
use common::api::documents::{APPLY, ApplyRequest, Document, EXPORT};
use common::api::{ApplicationFilter, ApplicationView};
use common::id::{ApplicationName, WorkspaceStub};
use serde::Deserialize;

use super::{ANSWER, Source, repository};
use crate::api_calls::{PageResult, Visitor};
use crate::commands::{ByteStream, Step, Transcript, bytes_of, collect, read_upload, respond};
use crate::fields::{invalid, optional, parse};

/// The type that corrections apply to.
const WEB: &str = "web";

/// The fields of a form by name.
#[derive(Clone, Default, Deserialize)]
#[serde(transparent)]
pub(super) struct FormValues(BTreeMap<String, String>);

impl FormValues {
    /// The trimmed value of a field; empty if it is missing.
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", |value| value.trim())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }
}

/// A form that was sent.
pub(super) struct Submission {
    source: Source,
    pub(super) workspace: WorkspaceStub,
    pub(super) name: ApplicationName,
    pub(super) values: FormValues,
}

pub(super) async fn deploy(
    visitor: Visitor,
    Path(source): Path<Source>,
    body: Body,
) -> PageResult<Response> {
    let (values, file): (FormValues, _) = read_upload(body).await?;
    let name = ApplicationName::parse(values.get("application"));
    let form = Submission {
        source,
        name: name
            .map_err(|error| invalid(format!("This is not a valid application name: {error}")))?,
        workspace: parse(values.get("workspace"))?,
        values,
    };
    let (finder, filter) = (visitor.clone(), form.filter());
    let link = async move {
        let view = finder.get(&LIST, (), &filter).await.ok()?.pop()?;
        Some((format!("/apps/{}", view.id), "Open the application"))
    };
    Ok(respond(visitor, |output| form.run(output, file), link))
}

impl Submission {
    pub(super) fn filter(&self) -> ApplicationFilter {
        ApplicationFilter {
            workspace: Some(self.workspace.clone()),
            name: Some(self.name.to_string()),
        }
    }

    /// A command in the form's workspace.
    pub(super) fn step(&self, words: &[&str]) -> Step {
        Step::new(words).option("workspace", self.workspace.as_str())
    }

    async fn run(self, output: Transcript, file: ByteStream) -> PageResult<()> {
        let existing = output.visitor.get(&LIST, (), &self.filter()).await?.pop();
        self.check(existing.as_ref().is_some_and(|one| one.current.is_some()))?;
        if self.values.has("plan") || self.values.has("update") {
            return self.deploy(&output, file, existing).await;
        }
        self.store_overrides(&output.visitor, existing.is_some())
            .await?;
        self.store_needs(&output).await?;
        let deployed = self.deploy(&output, file, existing).await;
        self.check_type(&output).await.and(deployed)
    }

    async fn deploy(
        &self,
        output: &Transcript,
        file: ByteStream,
        existing: Option<ApplicationView>,
    ) -> PageResult<()> {
        let (visitor, values, name) = (&output.visitor, &self.values, self.name.as_str());
        let mode = if values.has("plan") {
            "--dry-run"
        } else {
            "--yes"
        };
        // Only files can have a manifest with another name.
        let deploy_files = |files| {
            let step = self.step(&["deploy", mode]).option("as", name);
            step.option("public", values.get("public"))
                .option("assume-command", values.get("command"))
                .operands(&[name])
                .reading(files)
        };
        let step = match self.source {
            Source::Repository if values.has("plan") => repository::plan(self),
            Source::Repository => return repository::deploy(self, output, existing).await,
            Source::Catalog => {
                let mut step = self.step(&["install", mode]).option("name", name);
                step.arguments
                    .extend(values.has("update").then(|| "--update".to_owned()));
                let answers = values.0.iter().filter_map(|(key, answer)| {
                    Some(format!("{}={answer}", key.strip_prefix(ANSWER)?))
                });
                answers
                    .fold(step, |step, answer| step.option("set", &answer))
                    .operands(&[values.get("recipe")])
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
                let create = self
                    .step(&["app", "new"])
                    .option("from", values.get("template"));
                let created = visitor.run_pm(create.operands(&[name])).await?;
                deploy_files(bytes_of(collect(created).await?))
            }
        };
        output.run(vec![step]).await
    }

    /// Refuses a form that would replace a running application by accident, or that `pm` would misread.
    fn check(&self, is_running: bool) -> PageResult<()> {
        if is_running && !self.values.has("update") {
            Err(invalid(
                "This workspace already has an application with this name. Change it on its own pages.",
            ))
        } else if self.source == Source::Image && !self.values.get("image").contains(':') {
            Err(invalid("Add the tag of the image, as in `nginx:1.27`."))
        } else {
            Ok(())
        }
    }

    /// Makes the overrides of `web` what the form says, also where that takes back those of an earlier attempt.
    async fn store_overrides(&self, visitor: &Visitor, exists: bool) -> PageResult<()> {
        let mut document = Document::default();
        if exists {
            document = visitor.get(&EXPORT, (), &self.filter()).await?;
        }
        let before = document
            .applications
            .into_values()
            .next()
            .unwrap_or_default();
        let mut wanted = before.clone();
        let overrides = wanted.set.entry(parse(WEB)?).or_default();
        // An image gets its port with the deployment.
        for key in ["command", "port"]
            .into_iter()
            .filter(|key| (*key, self.source) != ("port", Source::Image))
        {
            overrides.remove(key);
            overrides.extend(optional(self.values.get(key)).map(|value| (key.to_owned(), value)));
        }
        wanted.set.retain(|_, values| !values.is_empty());
        if wanted == before {
            return Ok(());
        }
        let request = ApplyRequest {
            workspace: self.workspace.clone(),
            document: Document {
                applications: BTreeMap::from([(self.name.clone(), wanted)]),
            },
            prune: true,
        };
        visitor.change(&APPLY, (), &request).await.map(drop)
    }

    /// Says so if the deployed project has no type for the command and the port.
    async fn check_type(&self, output: &Transcript) -> PageResult<()> {
        let view = output.visitor.get(&LIST, (), &self.filter()).await?.pop();
        let newest = view.and_then(|view| view.versions.into_iter().next());
        let lacks_web = newest.is_some_and(|version| {
            version
                .instance_types
                .iter()
                .all(|one| one.name.as_str() != WEB)
        });
        if lacks_web && (self.values.has("command") || self.values.has("port")) {
            output.print("warning: there is no type `web`, so the start command and the port were not used: set them on the Configuration tab").await;
        }
        Ok(())
    }

    /// Stores the variables and the database for the first deployment.
    async fn store_needs(&self, output: &Transcript) -> PageResult<()> {
        let (values, name) = (&self.values, self.name.as_str());
        let variables = optional(values.get("variables")).map(|lines| {
            let import = self.step(&["env", "import"]);
            import.operands(&[name, "-"]).reading(bytes_of(lines))
        });
        let database = optional(values.get("database")).map(|plugin| {
            let create = self.step(&["service", "create"]);
            create.option("plugin", &plugin).operands(&[name, "db"])
        });
        output
            .run(variables.into_iter().chain(database).collect())
            .await
    }
}

/// An archive with nothing but this compose file.
fn compose_project(text: &str) -> PageResult<ByteStream> {
    let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_size(text.len() as u64);
    header.set_mode(0o644);
    archive
        .append_data(&mut header, "compose.yml", text.as_bytes())
        .map_err(invalid)?;
    archive.into_inner().map(bytes_of).map_err(invalid)
}
