//! `pm app export` and `pm app apply`: definitions as YAML.

use std::path::PathBuf;

use clap::{Args, ValueHint};
use common::api::applications::ApplicationFilter;
use common::api::documents::{APPLY, ApplyRequest, Document, EXPORT};
use common::id::ApplicationName;

use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::{text_file, value};

/// Arguments of `pm app export`.
#[derive(Debug, Args)]
pub(crate) struct ExportArguments {
    /// The application [default: all of the workspace].
    application: Option<ApplicationName>,
}

/// Arguments of `pm app apply`.
#[derive(Debug, Args)]
pub(crate) struct ApplyArguments {
    /// A file from `pm app export`, or `-` for standard input.
    #[arg(value_parser = value::path(), value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// Remove the settings and rules that a definition does not mention. Applications and data are never deleted.
    #[arg(long)]
    prune: bool,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

/// The definition of an application, or of all applications in the workspace.
pub(super) async fn fetch(connection: &Connection, name: Option<&ApplicationName>) -> CommandResult<Document> {
    if connection.application_id(name).await?.is_none() {
        connection.check_workspace().await?;
    }
    let filter =
        ApplicationFilter { workspace: Some(connection.workspace.clone()), name: name.map(ToString::to_string) };
    connection.client.get(&EXPORT, (), &filter).await.map_err(connection.failed(EXPORT.action))
}

pub(crate) async fn export(connection: &Connection, arguments: &ExportArguments) -> CommandResult {
    let document = fetch(connection, arguments.application.as_ref()).await?;
    let text =
        serde_saphyr::to_string(&document).map_err(|error| CommandError::failed(EXPORT.action, error.to_string()))?;
    connection.print(&document, |_| text)
}

pub(crate) async fn apply(connection: &Connection, arguments: &ApplyArguments) -> CommandResult {
    let action = format!("apply {}", arguments.file.display());
    let text = text_file::read_page(&arguments.file)?;
    let document = common::manifest::read_document(&text)
        .map_err(|faults| CommandError::faults(code::FILE, &action, &arguments.file, &text, faults))?;

    let request = ApplyRequest { workspace: connection.workspace.clone(), document, prune: arguments.prune };
    let defined = connection.change(&APPLY, (), &request, &action).await?;
    if !arguments.detach {
        for started in &defined.jobs {
            follow(connection, started.job, &action).await?;
        }
    }

    connection.print(&defined, |defined| {
        if arguments.detach && !defined.jobs.is_empty() {
            "Applied; `pm job list` shows the new releases.".to_owned()
        } else {
            "The applications match the file.".to_owned()
        }
    })
}

#[cfg(test)]
mod tests {
    use common::api::documents::Document;
    use common::manifest::read_document;

    #[test]
    fn mistakes_in_a_definition_are_named_with_their_place_in_plain_words() {
        for (line, path, message) in [
            ("variables: {TITLE: }", "variables.TITLE", "expected a text; write \"\" for an empty one"),
            ("quantities: {web: two}", "quantities.web", "expected a whole number"),
            ("keep: uploads", "keep", "expected a list"),
            ("domains: {a.test: {}}", "domains[`a.test`]", "`type` is missing"),
            ("varaibles: {}", "varaibles", "`varaibles` is not known here; did you mean `variables`?"),
        ] {
            let text = format!("applications:\n  shop:\n    {line}\n");

            let fault = read_document::<Document>(&text).unwrap_err().remove(0);

            let path = format!("applications.shop.{path}");
            assert_eq!((fault.line, fault.path, fault.message), (3, path, message.to_owned()));
        }
    }

    #[test]
    fn export_is_read_back_and_numbers_are_accepted_as_texts() {
        let text = "applications: {shop: {variables: {N: 007, YES: yes, LINES: \"a\\n b\\n\"}, login: yes, \
            error_pages: {503: '<p>'}, stopped: all, crons: [{name: a, runspec: '@daily', uri: /}]}}";

        let document: Document = read_document(text).unwrap();

        let shop = document.applications.values().next().unwrap();
        assert_eq!([&shop.variables["N"], &shop.variables["YES"]], ["007", "yes"]);
        let exported = serde_saphyr::to_string(&document).unwrap();
        assert_eq!(read_document(&exported), Ok(document));
    }
}
