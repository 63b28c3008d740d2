//! A new application: from the catalog, an image, a compose file, an archive or a template. `connect` has repositories.
//!
//! Each form runs `pm`, which recognizes the project: first as a dry run for the plan, and then with the corrections.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::response::Response;
use axum::routing::post;
use common::api::applications::LIST;
use common::api::documents::{APPLY, ApplicationDocument, ApplyRequest, Document};
use common::api::{ApplicationFilter, NoQuery, workspaces};
use common::id::{ApplicationName, WorkspaceStub};
use common::manifest::service::KINDS;
use common::rights::UserRole;
use maud::{Markup, html};
use serde::Deserialize;

use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::commands::{ByteStream, Step, bytes_of, collect, command_form, read_upload, respond};
use crate::fields::{field, invalid, optional, parse};
use crate::labels::non_empty;
use crate::page::{Page, Section, page, tabs};

/// The pages for each source, with their labels.
const SOURCES: [(&str, &str); 6] = [
    ("/new/catalog", "Catalog"),
    ("/new", "Repository"),
    ("/new/image", "Image"),
    ("/new/compose", "Compose file"),
    ("/new/archive", "Archive"),
    ("/new/template", "Template"),
];
/// The beginning of the fields that answer a recipe's questions.
const ANSWER: &str = "answer.";

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/new/{source}", page(show).merge(post(deploy)))
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Source {
    Catalog,
    Image,
    Compose,
    Archive,
    Template,
}

#[derive(Clone, Deserialize)]
struct RecipeQuery {
    recipe: Option<String>,
}

/// A recipe, as `pm install` lists it.
#[derive(Deserialize)]
struct Recipe {
    name: String,
    version: String,
    description: String,
    questions: Vec<Question>,
}

#[derive(Deserialize)]
struct Question {
    name: String,
    prompt: String,
    default: Option<String>,
    is_password: bool,
}

/// The page of a source, with the heading and the tabs.
pub(super) fn frame(path: &str) -> Page {
    let all = SOURCES.map(|(path, label)| (path.to_owned(), label));
    Page::new(Section::Applications, "New application")
        .with_manual("start/console.md#a-new-application")
        .fixed(html! { div .head { h1 { "New application" } } (tabs("Source", all, path)) })
}

async fn show(visitor: Visitor, source: Source, query: RecipeQuery) -> PageResult<Page> {
    let (workspaces, rights) = tokio::join!(
        visitor.get(&workspaces::LIST, (), &NoQuery {}),
        visitor.rights()
    );
    let workspaces = workspaces?;
    let workspaces = rights?.workspaces_with(UserRole::Developer, &workspaces);
    let (path, mut own) = source_fields(source);
    let (page, mut name) = (frame(path), String::new());
    if workspaces.is_empty() {
        return Ok(page.fixed(
            html! { p .empty { "Only the developers of a workspace can add an application." } },
        ));
    }
    if source == Source::Catalog {
        let listed = collect(
            visitor
                .run_pm(Step::new(&["install", "--format=json"]))
                .await?,
        )
        .await?;
        let recipes: Vec<Recipe> = serde_json::from_slice(&listed)
            .map_err(|error| Refusal::command_failed(&error.into()))?;
        let Some(recipe) = recipes
            .iter()
            .find(|one| Some(&one.name) == query.recipe.as_ref())
        else {
            return Ok(page.fixed(catalog(&recipes)));
        };
        (own, name) = (questions(recipe), recipe.name.clone());
    }
    Ok(page.fixed(command_form(path, &html! {
        (own)
        (field("Application name", "name").value(&name).placeholder("shop").required())
        (field("Workspace", "workspace").choice(workspaces.iter().map(|one| (&one.stub, &one.name))))
        @if source != Source::Catalog { (corrections()) }
        div .actions {
            button name="plan" value="yes" { "Show the plan" }
            button .main { @if source == Source::Catalog { "Install" } @else { "Deploy" } }
        }
    })))
}

fn source_fields(source: Source) -> (&'static str, Markup) {
    match source {
        Source::Catalog => ("/new/catalog", html! {}),
        Source::Image => (
            "/new/image",
            html! {
                (field("Image", "image").placeholder("nginx:1.27").required().hint("With its tag."))
                (field("Volume", "volume").placeholder("/data").hint("A directory whose files persist, besides those that the image names."))
            },
        ),
        Source::Compose => (
            "/new/compose",
            html! {
                div .whole { (field("Compose file", "text").lines(14).required()) }
                (field("Public service", "public").placeholder("web:8080").hint("Only needed if the file leaves it unclear."))
            },
        ),
        Source::Archive => (
            "/new/archive",
            html! {
                div .whole { (field("Archive", "file").input("file").required().hint("The project as a zip or tar file.")) }
            },
        ),
        Source::Template => (
            "/new/template",
            html! {
                (field("Template", "template").value("django").required().hint("django, express, static, or the https:// address of a repository."))
            },
        ),
    }
}

fn catalog(recipes: &[Recipe]) -> Markup {
    html! {
        div .tiles { @for recipe in recipes {
            a .card href={ "?recipe=" (recipe.name) } {
                b { (recipe.name) } " " span .hint { (recipe.version) } small { (recipe.description) }
            }
        } }
    }
}

fn questions(recipe: &Recipe) -> Markup {
    html! {
        p .whole { b { (recipe.name) " " (recipe.version) } ": " (recipe.description) ". Passwords are generated, and shown once at the end." }
        input type="hidden" name="recipe" value=(recipe.name);
        @for question in recipe.questions.iter().filter(|one| !one.is_password) {
            (field(&question.prompt, &format!("{ANSWER}{}", question.name)).value(question.default.as_deref().unwrap_or_default()).required())
        }
    }
}

/// The fields for what the plan lacks, or has wrong.
fn corrections() -> Markup {
    html! {
        (field("Start command", "command").placeholder("As in the plan").hint("Of the type web. %(port)d is its port."))
        (field("Port", "port").placeholder("As in the plan"))
        (needs_fields())
    }
}

/// The fields for a database and variables.
pub(super) fn needs_fields() -> Markup {
    let databases = KINDS
        .iter()
        .filter_map(|kind| Some((kind.plugin, kind.database.as_ref()?.title)));
    html! {
        (field("Database", "database").choice([("", "What the project needs")].into_iter().chain(databases)))
        (field("Variables", "variables").lines(2).placeholder("NAME=value").hint("One per line. They are stored as secrets."))
    }
}

async fn deploy(visitor: Visitor, Path(source): Path<Source>, body: Body) -> PageResult<Response> {
    let (fields, file): (BTreeMap<String, String>, _) = read_upload(body).await?;
    let value = |name: &str| fields.get(name).map_or("", |value| value.trim());
    let (name, workspace): (ApplicationName, WorkspaceStub) =
        (parse(value("name"))?, parse(value("workspace"))?);
    let is_plan = !value("plan").is_empty();
    let filter = ApplicationFilter {
        workspace: Some(workspace.clone()),
        name: Some(name.to_string()),
    };
    prepare(&visitor, &filter, source, &fields).await?;
    let step = |words: &[&str]| Step::new(words).option("workspace", workspace.as_str());
    let last = |verb| {
        // Only files can have a manifest with another name.
        let naming = if matches!(source, Source::Catalog | Source::Image) {
            "name"
        } else {
            "as"
        };
        step(&[verb, if is_plan { "--dry-run" } else { "--yes" }]).option(naming, name.as_str())
    };
    let of_files = |step: Step, files: ByteStream| step.operands(&[name.as_str()]).reading(files);
    let mut steps = needs_steps(&workspace, &name, value("variables"), value("database"));
    steps.retain(|_| !is_plan);
    steps.push(match source {
        Source::Catalog => {
            let answers = fields.iter().filter_map(|(key, answer)| {
                Some(format!("{}={answer}", key.strip_prefix(ANSWER)?))
            });
            answers
                .fold(last("install"), |step, answer| step.option("set", &answer))
                .operands(&[value("recipe")])
        }
        Source::Image => last("deploy")
            .option("port", value("port"))
            .option("volume", value("volume"))
            .operands(&[value("image")]),
        Source::Compose => of_files(
            last("deploy").option("public", value("public")),
            compose_project(value("text"))?,
        ),
        Source::Archive => of_files(last("deploy"), file),
        Source::Template => {
            let create = step(&["app", "new"])
                .option("from", value("template"))
                .operands(&[name.as_str()]);
            of_files(
                last("deploy"),
                bytes_of(collect(visitor.run_pm(create).await?).await?),
            )
        }
    });
    let finder = visitor.clone();
    Ok(respond(visitor, steps, async move {
        let view = finder.get(&LIST, (), &filter).await.ok()?.pop()?;
        Some((format!("/apps/{}", view.id), "Open the application"))
    }))
}

/// The commands that store the values of [`needs_fields`].
pub(super) fn needs_steps(
    workspace: &WorkspaceStub,
    name: &ApplicationName,
    variables: &str,
    plugin: &str,
) -> Vec<Step> {
    let step = |words: &[&str]| Step::new(words).option("workspace", workspace.as_str());
    let variables = optional(variables).map(|lines| {
        step(&["env", "import"])
            .operands(&[name.as_str(), "-"])
            .reading(bytes_of(lines))
    });
    let database = non_empty(plugin).map(|plugin| {
        step(&["service", "create"])
            .option("plugin", plugin)
            .operands(&[name.as_str(), "db"])
    });
    variables.into_iter().chain(database).collect()
}

/// Refuses a form that would replace an application, and stores its command and port. `pm set` cannot do that before
/// the first deployment.
async fn prepare(
    visitor: &Visitor,
    filter: &ApplicationFilter,
    source: Source,
    fields: &BTreeMap<String, String>,
) -> PageResult<()> {
    let value = |name: &str| fields.get(name).map_or("", |value| value.trim());
    let existing = visitor.get(&LIST, (), filter).await?;
    if existing.iter().any(|one| one.current.is_some()) {
        return Err(invalid(
            "This workspace already has an application with this name.",
        ));
    } else if source == Source::Image && !value("image").contains(':') {
        return Err(invalid("Add the tag of the image, as in `nginx:1.27`."));
    }
    let keys = ["command", "port"]
        .into_iter()
        .filter(|key| (*key, source) != ("port", Source::Image));
    let values: BTreeMap<_, _> = keys
        .filter_map(|key| Some((key.to_owned(), optional(value(key))?)))
        .collect();
    if values.is_empty() || !value("plan").is_empty() {
        return Ok(());
    }
    let document = ApplicationDocument {
        set: BTreeMap::from([(parse("web")?, values)]),
        ..ApplicationDocument::default()
    };
    let request = ApplyRequest {
        workspace: parse(value("workspace"))?,
        document: Document {
            applications: BTreeMap::from([(parse(value("name"))?, document)]),
        },
        prune: false,
    };
    visitor.change(&APPLY, (), &request).await.map(drop)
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
