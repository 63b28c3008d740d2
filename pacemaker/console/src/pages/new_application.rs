//! A new application, or new code for one: from the catalog, a repository, an image, a compose file, an archive or a
//! template.
//!
//! This file has the forms. Each runs `pm`, which recognizes the project: first as a dry run for the plan, and then
//! with the corrections. `deploy` has the commands, `plan` draws the plan, and `repository` has what is special about
//! repositories.

mod deploy;
pub(super) mod plan;
pub(super) mod repository;
mod submission;

use std::sync::Arc;

use axum::Router;
use axum::routing::post;
use common::api::{ApplicationView, InstanceTypeView, NoQuery, VersionView, workspaces};
use common::rights::UserRole;
use maud::{Html, html};
use serde::Deserialize;

use self::deploy::deploy;
use self::submission::FormValues;
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::commands::{Step, collect, command_form};
use crate::fields::field;
use crate::icons::icon;
use crate::labels::capitalized;
use crate::page::{Page, Section, page, tabs};

/// The pages for each source, with their labels.
const SOURCES: [(&str, &str); 6] = [
    ("/new/catalog", "Catalog"),
    ("/new/repository", "Repository"),
    ("/new/image", "Image"),
    ("/new/compose", "Compose file"),
    ("/new/archive", "Archive"),
    ("/new/template", "Template"),
];
/// The heading of the usual form for an existing application.
const NEW_CODE: &str = "New code";
/// The beginning of the fields that answer a recipe's questions.
const ANSWER_FIELD_PREFIX: &str = "answer.";

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/new", page(|visitor, (), query| show(visitor, Source::Repository, query)))
        .route("/new/{source}", page(show).merge(post(deploy)))
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Source {
    Catalog,
    Repository,
    Image,
    Compose,
    Archive,
    Template,
}

/// A recipe, as `pm install` lists it.
#[derive(Deserialize)]
struct Recipe {
    name: String,
    #[serde(default)]
    title: String,
    version: String,
    description: String,
    questions: Vec<Question>,
    #[serde(default)]
    warnings: Vec<String>,
}

#[derive(Deserialize)]
struct Question {
    name: String,
    prompt: String,
    default: Option<String>,
    is_password: bool,
}

/// Shows the form of a source. The query can fill in the fields that are not secret.
async fn show(visitor: Visitor, source: Source, query: FormValues) -> PageResult<Page> {
    let (workspaces, rights) = tokio::join!(visitor.get(&workspaces::LIST, (), &NoQuery {}), visitor.rights());
    let workspaces = workspaces?;
    let workspaces = rights?.workspaces_with(UserRole::Developer, &workspaces);

    let (path, mut fields) = source_fields(source, &query);
    let links = SOURCES.map(|(path, label)| (path.to_owned(), label));
    let head = html! {
        @if query.has("update") {
            div .head { h1 { "Change the source of " (query.get("application")) } }
        } @else {
            div .head { h1 { "New application" } }
            (tabs("Source", links, path))
        }
    };
    let page = Page::new(Section::Applications, "New application")
        .with_manual("start/console.md#a-new-application")
        .part(head);
    if workspaces.is_empty() {
        return Ok(page.part(html! { p .empty { "Only the developers of a workspace can add an application." } }));
    }

    let mut name = query.get("application");
    if source == Source::Catalog {
        let output = visitor.run_pm(Step::new(&["install", "--format=json"])).await?;
        let recipes: Vec<Recipe> =
            serde_json::from_slice(&collect(output).await?).map_err(|error| Refusal::command_failed(&error.into()))?;
        name = query.get("recipe");
        let Some(recipe) = recipes.iter().find(|recipe| recipe.name == name) else {
            return Ok(page.part(catalog(&recipes)));
        };
        fields = questions(recipe);
    }

    let workspace_choices = workspaces.iter().map(|workspace| (&workspace.stub, &workspace.name));
    let content = html! {
        (fields)
        @if query.has("update") {
            (target(name, query.get("workspace"), true))
        } @else {
            (field("Application name", "application").value(name).placeholder("shop").required())
            (field("Workspace", "workspace").value(query.get("workspace")).choice(workspace_choices))
        }
        @if source == Source::Repository { (repository::rare_fields(&query)) }
        div .actions {
            @if source == Source::Catalog {
                button .main { "Install" }
                button name="plan" value="yes" { "Show the plan" }
            } @else if query.has("update") {
                // No plan is offered, because the user would have to type in the stored credentials for it.
                button .main { "Deploy" }
            } @else {
                button .main name="plan" value="yes" { "Show the plan" }
            }
        }
    };

    Ok(page.part(command_form(path, &content)))
}

/// The path of a source, and the fields that only it has.
fn source_fields(source: Source, query: &FormValues) -> (&'static str, Html) {
    match source {
        Source::Catalog => ("/new/catalog", html! {}),
        Source::Repository => (
            "/new/repository",
            html! {
                (field("Repository URL", "url")
                    .value(query.get("url"))
                    .placeholder("https://github.com/you/shop.git")
                    .required())
                (field("Branch", "branch").value(query.get("branch")).placeholder("The main branch"))
            },
        ),
        Source::Image => (
            "/new/image",
            html! {
                (field("Image", "image").placeholder("nginx:1.27").required().hint("With its tag."))
                (field("Volume", "volume")
                    .placeholder("/data")
                    .hint("A directory whose files persist, besides those that the image names."))
            },
        ),
        Source::Compose => (
            "/new/compose",
            html! {
                div .whole { (field("Compose file", "text").lines(14).required()) }
                (field("Public service", "public")
                    .placeholder("web:8080")
                    .hint("Only needed if the file leaves it unclear."))
            },
        ),
        Source::Archive => (
            "/new/archive",
            html! {
                div .whole {
                    (field("Archive", "file").input("file").required().hint("The project as a zip or tar file."))
                }
            },
        ),
        Source::Template => (
            "/new/template",
            html! {
                (field("Template", "template")
                    .value("django")
                    .required()
                    .hint("django, express, static, or the https:// address of a repository."))
            },
        ),
    }
}

fn catalog(recipes: &[Recipe]) -> Html {
    html! {
        div .tiles { @for recipe in recipes {
            a .card href={ "?recipe=" (recipe.name) } {
                span .symbol { (icon(&recipe.name)) }
                div {
                    b { (recipe.title) } " " span .hint { (recipe.version) }
                    small { (recipe.description) }
                    // The recipe's own page has the reasons.
                    @for warning in recipe.warnings.iter().filter_map(|warning| warning.split(": ").next()) {
                        small .odd { (capitalized(warning)) "." }
                    }
                }
            }
        } }
    }
}

fn questions(recipe: &Recipe) -> Html {
    html! {
        div .head .whole {
            span .symbol { (icon(&recipe.name)) }
            div {
                h2 { (recipe.title) " " span .hint { (recipe.version) } }
                div .hint { (recipe.description) ". Its password is generated." }
            }
        }
        @for warning in &recipe.warnings { p .whole .note { (capitalized(warning)) "." } }
        input type="hidden" name="recipe" value=(recipe.name);
        @for question in recipe.questions.iter().filter(|question| !question.is_password) {
            (field(&question.prompt, &format!("{ANSWER_FIELD_PREFIX}{}", question.name))
                .value(question.default.as_deref().unwrap_or_default())
                .required())
        }
    }
}

/// The form that deploys new code to an application, from the same kind of source as its current release.
pub(super) fn update_form(view: &ApplicationView, release: Option<&VersionView>) -> Html {
    let types = release.map_or(&[][..], |release| &release.instance_types);
    let recipe = release.and_then(|release| release.recipe.as_ref());
    let is_pulled = |spec: &InstanceTypeView| spec.image.as_ref().is_some_and(|image| image.contains("sha256:"));
    let source = match recipe {
        Some(_) => Source::Catalog,
        None if types.is_empty() || !types.iter().all(is_pulled) => Source::Archive,
        None if types.iter().any(|spec| spec.interpolates) => Source::Compose,
        None => Source::Image,
    };

    let form = |source, title: &str| {
        let (path, fields) = source_fields(source, &FormValues::default());
        let content = html! {
            (target(&view.name, view.workspace.as_str(), view.current.is_some()))
            @if let Some(recipe) = recipe {
                input type="hidden" name="recipe" value=(recipe.name);
                p .whole .hint {
                    "This is " (recipe.name) " " (recipe.version)
                    ". If the catalog has a newer version, the cluster backs up the data and installs it."
                }
            }
            (fields)
            div .actions { button .main[title == NEW_CODE] name="plan" value="yes" { "Show the plan" } }
        };
        html! { section .card { h2 { (title) } (command_form(path, &content)) } }
    };

    html! {
        (form(source, NEW_CODE))
        // For these sources, the manifest or compose file may have come with other files.
        @if matches!(source, Source::Image | Source::Compose) { (form(Source::Archive, "The whole project")) }
    }
}

/// The fields that name the existing application that a form changes.
fn target(name: &str, workspace: &str, has_run: bool) -> Html {
    let fields = [("update", if has_run { "yes" } else { "" }), ("application", name), ("workspace", workspace)];
    html! {
        @for (field, value) in fields {
            input type="hidden" name=(field) value=(value);
        }
    }
}
