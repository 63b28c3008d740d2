//! Says which domain is an application's URL, and offers the release that begins to use it.

use common::api::ApplicationView;
use common::api::applications::{REBUILD, RESTART, RebuildRequest};
use common::api::domains::{DomainChecked, DomainSource, DomainView, LIST, UrlUpdate};
use common::id::{ApplicationName, HostPattern};

use crate::commands::job::finish;
use crate::connection::Connection;
use crate::connection::queue::when_idle;
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;
use crate::terminal::suggestion::application_argument;

/// Prints the result of a domain's check with the advice about the URL. Once the domain works, a user at a terminal is
/// offered the release.
pub(super) async fn print_and_offer(
    connection: &Connection,
    name: &ApplicationName,
    checked: &DomainChecked,
    text: String,
) -> CommandResult {
    let view = connection.application(name).await?;
    let domains = connection.get(&LIST, view.id, &format!("list the domains of `{name}`")).await?;
    let lines: Vec<String> = [text].into_iter().chain(advice(&view, &domains)).collect();
    connection.print(checked, |_| lines.join("\n"))?;

    let Some(update) = domains.iter().find_map(|domain| domain.needs) else {
        return Ok(());
    };
    if checked.missing.is_some() || !connection.can_offer() {
        return Ok(());
    }

    let action = format!("give `{name}` its new URL");
    if !confirm::offer("Do that now?").map_err(|error| CommandError::file(&action, &error))? {
        return Ok(());
    }
    let rebuild = |confirms| RebuildRequest { confirms, ..RebuildRequest::PLAIN };
    let send = async || match update {
        UrlUpdate::Restart => connection.change(&RESTART, view.id, &(), &action).await,
        UrlUpdate::Rebuild => connection.redeploy(&REBUILD, view.id, &rebuild, &action).await,
    };
    finish(connection, &when_idle(connection, name, send).await?, &action, false).await
}

/// The step that is left until the application's links lead to one of its domains.
pub(crate) fn advice(view: &ApplicationView, domains: &[DomainView]) -> Option<String> {
    let argument = application_argument(view);
    if let Some((domain, update)) = domains.iter().find_map(|domain| Some((domain, domain.needs?))) {
        let command = update.command(&argument);
        return Some(format!("`{}` becomes its URL with the next release, which `{command}` makes.", domain.name));
    }

    let candidate = domains.iter().find(|domain| is_candidate(domain) && !has_url(domains, domain))?;
    Some(format!(
        "Its URL is still the generated hostname. To change that, run `pm domain add {argument} {} --primary`.",
        candidate.name
    ))
}

/// The advice after a domain was removed, with a leading space. `domains` is the list from before that.
pub(super) fn after_removal(view: &ApplicationView, domains: &[DomainView], removed: &HostPattern) -> String {
    if !domains.iter().any(|domain| domain.name == removed.as_str() && domain.is_primary && domain.needs.is_none()) {
        return String::new();
    }
    let argument = application_argument(view);
    format!(
        " That was its URL, so its links are broken until the next release. Choose another with \
         `pm domain add {argument} DOMAIN --primary`, or run `pm restart {argument}`."
    )
}

fn can_be_url(domain: &DomainView) -> bool {
    domain.redirect_to.is_none() && !domain.name.starts_with('*') && !domain.is_unanswered
}

fn is_candidate(domain: &DomainView) -> bool {
    domain.source == DomainSource::Added && can_be_url(domain)
}

/// True if the type of this domain has a primary domain, or a hostname in its manifest.
fn has_url(domains: &[DomainView], domain: &DomainView) -> bool {
    domains
        .iter()
        .filter(|other| other.instance_type == domain.instance_type)
        .any(|other| other.is_primary || (other.source == DomainSource::Manifest && can_be_url(other)))
}
