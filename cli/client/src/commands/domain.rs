//! `pm domain`: the hostnames of an application.

pub(super) mod url;

use clap::Subcommand;
use common::api::domains::{ADD, AddDomain, CHECK, DomainChecked, DomainSource, DomainView, LIST, REMOVE};
use common::id::{ApplicationName, HostPattern, InstanceTypeName};

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::{in_future, table};
use crate::terminal::suggestion::application_argument;
use crate::terminal::value;

#[derive(Debug, Subcommand)]
pub(crate) enum DomainVerb {
    /// List an application's domains, with their certificates.
    List {
        /// The application.
        application: ApplicationName,
    },
    /// Add a domain to an application, besides those of its manifest.
    ///
    /// Point its DNS at a router. On a cluster from `pm up`, it then gets a certificate for https automatically.
    /// The first domain is the primary domain: it becomes the application's URL in `${{app.url}}` and other variables.
    Add {
        /// The application.
        application: ApplicationName,
        /// The hostname, or a wildcard such as '*.example.com'.
        #[arg(value_parser = new_domain)]
        domain: HostPattern,
        /// The instance type that answers [default: the only one that can, or web].
        #[arg(long = "type", value_name = "TYPE")]
        instance_type: Option<InstanceTypeName>,
        /// Redirect its requests to the same path at this hostname.
        #[arg(long, value_name = "HOSTNAME", value_parser = redirect_target)]
        redirect_to: Option<HostPattern>,
        /// Make it the primary domain, also if it was added before.
        #[arg(long, conflicts_with_all = ["redirect_to", "no_primary"])]
        primary: bool,
        /// Do not make it the primary domain, or stop using it as that.
        #[arg(long)]
        no_primary: bool,
    },
    /// Check whether a hostname leads to the cluster's routers, and what is missing.
    Check {
        /// The application.
        application: ApplicationName,
        /// The hostname.
        #[arg(value_parser = value::hostname)]
        domain: HostPattern,
    },
    /// Remove a domain from an application.
    Remove {
        /// The application.
        application: ApplicationName,
        /// The hostname.
        #[arg(value_parser = value::hostname)]
        domain: HostPattern,
    },
}

fn new_domain(text: &str) -> Result<HostPattern, String> {
    let hostname = value::hostname(text)?;
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    if rest.trim().trim_end_matches('/').contains('/') {
        return Err(format!(
            "a domain has no path: write `{hostname}`, or use `routes` in the manifest to serve a path"
        ));
    }
    Ok(hostname)
}

fn redirect_target(text: &str) -> Result<HostPattern, String> {
    let hostname = value::hostname(text)?;
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    if rest.trim().trim_end_matches('/').contains(['/', ':', '?', '#']) {
        return Err(format!(
            "this redirect changes only the hostname: write `{hostname}`, or use `redirects` in the manifest"
        ));
    }
    Ok(hostname)
}

pub(crate) async fn run(connection: &Connection, verb: &DomainVerb) -> CommandResult {
    match verb {
        DomainVerb::List { application } => list(connection, application).await,
        DomainVerb::Add { application, domain, instance_type, redirect_to, primary, no_primary } => {
            let primary = (*primary || *no_primary).then_some(*primary);
            let request = AddDomain { instance_type: instance_type.clone(), redirect_to: redirect_to.clone(), primary };
            add(connection, application, domain, request).await
        }
        DomainVerb::Check { application, domain } => {
            let checked = check(connection, application, domain).await?;
            url::print_and_offer(connection, application, &checked, describe_check(domain, &checked)).await
        }
        DomainVerb::Remove { application, domain } => {
            let view = connection.application(application).await?;
            let target = (view.id, domain.clone());
            let action = format!("remove `{domain}`");
            let listed = connection.get(&LIST, view.id, &action).await?;
            connection.change(&REMOVE, target, &(), &action).await?;
            let advice = url::after_removal(&view, &listed, domain);
            connection.print(&serde_json::json!({}), |_| format!("Removed `{domain}` from `{application}`.{advice}"))
        }
    }
}

async fn list(connection: &Connection, application: &ApplicationName) -> CommandResult {
    let view = connection.application(application).await?;
    let action = format!("list the domains of `{application}`");
    let domains = connection.get(&LIST, view.id, &action).await?;
    connection.print(&domains, |domains| {
        let table = describe(domains);
        match url::advice(&view, domains) {
            Some(advice) => format!("{}\n{advice}", table.trim_end()),
            None => table,
        }
    })
}

async fn add(
    connection: &Connection,
    application: &ApplicationName,
    domain: &HostPattern,
    request: AddDomain,
) -> CommandResult {
    let view = connection.application(application).await?;
    let target = (view.id, domain.clone());
    connection.change(&ADD, target, &request, &format!("add `{domain}`")).await?;

    if let Some(target) = &request.redirect_to
        && let Ok(domains) = connection.get(&LIST, view.id, "list the domains").await
        && domains.iter().all(|listed| listed.name != target.as_str())
    {
        connection.inform(&format!(
            "warning: `{target}` is not a domain of `{application}`; \
             unless it is served elsewhere, visitors get an error until you run `pm domain add {} {target}`",
            application_argument(&view)
        ));
    }

    // The domain stays added wherever it leads now, so a check that fails is not an error.
    let checked = check(connection, application, domain).await.unwrap_or_else(|_| DomainChecked {
        routers: Vec::new(),
        addresses: Vec::new(),
        missing: Some(format!(
            "a successful check; repeat it with `pm domain check {} {domain}`",
            application_argument(&view)
        )),
    });
    let text = format!("`{domain}` belongs to `{application}`. {}", describe_check(domain, &checked));
    url::print_and_offer(connection, application, &checked, text).await
}

async fn check(
    connection: &Connection,
    application: &ApplicationName,
    domain: &HostPattern,
) -> CommandResult<DomainChecked> {
    let view = connection.application(application).await?;
    let target = (view.id, domain.clone());
    connection.client.change(&CHECK, target, &(), None).await.map_err(connection.failed(format!("check `{domain}`")))
}

fn describe_check(domain: &HostPattern, checked: &DomainChecked) -> String {
    match &checked.missing {
        Some(missing) => format!("Still missing: {missing}."),
        None => format!("It leads to a router: http://{domain} answers."),
    }
}

fn describe(domains: &[DomainView]) -> String {
    let rows = domains.iter().map(|domain| {
        let source = match domain.source {
            DomainSource::Cluster => "the cluster",
            DomainSource::Manifest => "its manifest",
            DomainSource::Added if domain.is_primary => "`pm domain add`, primary",
            DomainSource::Added => "`pm domain add`",
        };
        let certificate = match (domain.certified_until, &domain.failure) {
            (Some(until), None) => in_future(until),
            (Some(until), Some(reason)) => format!("{}; no newer one: {reason}", in_future(until)),
            (None, Some(reason)) => format!("none: {reason}"),
            (None, None) => "none".to_owned(),
        };
        vec![
            domain.name.clone(),
            domain
                .redirect_to
                .as_ref()
                .map_or_else(|| domain.instance_type.to_string(), |target| format!("redirect to {target}")),
            source.to_owned(),
            certificate,
        ]
    });
    table(&["DOMAIN", "TYPE", "FROM", "CERTIFICATE"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_target_with_a_path_or_port_is_refused() {
        for text in ["https://a.test/shop", "a.test:8080", "a.test?b"] {
            assert!(redirect_target(text).unwrap_err().contains("write `a.test`"));
        }
        assert_eq!(redirect_target("https://a.test/").unwrap().as_str(), "a.test");
    }
}
