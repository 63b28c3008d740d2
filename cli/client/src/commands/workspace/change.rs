//! `pm workspace set`: the tags, variables and policy of a workspace, and the presets of `--like`.

use clap::Args;
use common::api::workspaces::{CHANGE, WorkspaceChange};
use common::id::WorkspaceStub;
use common::manifest::quantity;
use common::settings::VariableName;
use common::time::Span;
use common::workspace::{Workspace, WorkspaceLimits, WorkspacePolicy};

use crate::commands::login::Secrets;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::value;

/// The preset of `--like` for trying things out.
const FREE_PRESET: &str = "free";

/// Arguments of `pm workspace set`.
#[derive(Debug, Args)]
pub(crate) struct SetArguments {
    /// The workspace's stub.
    pub(super) stub: WorkspaceStub,
    /// A variable for all its applications, or removes one without a value; may be repeated.
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = parse_variable)]
    variables: Vec<(VariableName, String)>,
    /// A secret for all its applications, from the terminal or standard input; `--env NAME=` removes it; may be
    /// repeated.
    #[arg(long = "secret", value_name = "NAME")]
    secrets: Vec<VariableName>,
    /// A tag that applications see in PM_METADATA, or removes one without a value; may be repeated.
    #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = value::pair)]
    tags: Vec<(String, String)>,
    /// A tag that the nodes of its applications must have, or removes one without a value; may be repeated.
    #[arg(long = "node-tag", value_name = "KEY=VALUE", value_parser = value::pair)]
    node_tags: Vec<(String, String)>,
    /// Whether its applications may have custom domains.
    #[arg(
        long,
        value_name = "yes|no",
        hide_possible_values = true,
        value_parser = clap::builder::BoolishValueParser::new()
    )]
    domains: Option<bool>,
    /// The time without requests after which instances sleep, such as 6h, or `never`.
    #[arg(long, value_name = "TIME", value_parser = parse_period)]
    sleep: Option<Period>,
    /// The time after its last release at which an application is deleted, such as 30d, or `never`.
    #[arg(long, value_name = "TIME", value_parser = parse_period)]
    expire: Option<Period>,
}

/// A length of time, or `never`.
#[derive(Clone, Copy, Debug)]
struct Period(Option<Span>);

fn parse_period(text: &str) -> Result<Period, String> {
    let text = text.trim().to_ascii_lowercase();
    if ["never", "none"].contains(&text.as_str()) {
        return Ok(Period(None));
    }
    let span = quantity::span(&text)
        .ok_or_else(|| format!("`{text}` is not a length of time such as 6h or 30d, or `never`"))?;
    Ok(Period(Some(span)))
}

fn parse_variable(text: &str) -> Result<(VariableName, String), String> {
    let (name, value) = value::pair(text)?;
    Ok((name.parse().map_err(|error| format!("`{name}` {error}"))?, value))
}

impl SetArguments {
    /// The change that the arguments ask for.
    pub(super) fn change(&self, before: &WorkspacePolicy) -> WorkspaceChange {
        let non_empty = |value: &String| Some(value.clone()).filter(|value| !value.is_empty());
        let mut policy = WorkspacePolicy {
            node_tags: before.node_tags.clone(),
            forbids_domains: self.domains.map_or(before.forbids_domains, |are_allowed| !are_allowed),
            sleep: self.sleep.map_or(before.sleep, |period| period.0),
            expiry: self.expire.map_or(before.expiry, |period| period.0),
        };
        policy.node_tags.extend(self.node_tags.iter().map(|(key, value)| (key.clone(), value.as_str().into())));
        policy.node_tags.retain(|_, value| value != "");

        WorkspaceChange {
            tags: self.tags.iter().map(|(key, value)| (key.clone(), non_empty(value).map(Into::into))).collect(),
            variables: self.variables.iter().map(|(name, value)| (name.clone(), non_empty(value))).collect(),
            policy: Some(policy).filter(|policy| policy != before),
            ..WorkspaceChange::default()
        }
    }

    /// Removes the secrets that `--env NAME=` names, and reads the new secrets, which replace variables of the same
    /// name.
    pub(super) fn add_secrets(&self, before: &Workspace, change: &mut WorkspaceChange) -> CommandResult {
        let action = format!("change workspace `{}`", self.stub);
        for name in before.secrets.iter().chain(&self.secrets) {
            let has_new_value = change.variables.get(name).is_some_and(Option::is_some);
            if has_new_value && !self.secrets.contains(name) {
                // The cluster seals the new value of a secret.
                continue;
            }

            let Some(value) = change.variables.remove(name) else {
                continue;
            };
            if value.is_some() {
                let error = CommandError::usage(action, format!("`{name}` is a secret"));
                return Err(error.next(format!("set it with `--secret {name}`, or remove it with `--env {name}=`")));
            }
            change.secrets.insert(name.clone(), None);
        }

        let mut input = Secrets::new(&action);
        for name in &self.secrets {
            let value = if self.secrets.len() == 1 {
                input.read_multiline(name.as_str())?
            } else {
                input.ask(name.as_str())?
            };
            change.secrets.insert(name.clone(), Some(value));
            if before.variables.contains_key(name) {
                change.variables.insert(name.clone(), None);
            }
        }
        Ok(())
    }
}

pub(super) async fn send(connection: &Connection, stub: &WorkspaceStub, change: &WorkspaceChange) -> CommandResult {
    let action = format!("change workspace `{stub}`");
    connection.change(&CHANGE, stub.clone(), change, &action).await
}

pub(super) async fn find(connection: &Connection, stub: &WorkspaceStub) -> CommandResult<Workspace> {
    let action = format!("find workspace `{stub}`");
    let workspaces = connection.workspaces(&action).await?;
    let missing = || CommandError::failed(&action, "there is no such workspace").next("`pm workspace list` lists them");
    workspaces.into_iter().find(|workspace| workspace.stub == *stub).ok_or_else(missing)
}

/// The limits, variables and policy of the preset, or of another workspace.
pub(super) async fn load_template(
    connection: &Connection,
    template: &WorkspaceStub,
) -> CommandResult<(WorkspaceLimits, WorkspaceChange)> {
    if template.as_str() == FREE_PRESET {
        let policy = WorkspacePolicy {
            forbids_domains: true,
            sleep: Some(Span::seconds(6 * 3600)),
            expiry: Some(Span::seconds(30 * 24 * 3600)),
            ..WorkspacePolicy::default()
        };
        let limits = WorkspaceLimits { instances: Some(3), ..WorkspaceLimits::default() };
        return Ok((limits, WorkspaceChange { policy: Some(policy), ..WorkspaceChange::default() }));
    }

    let Workspace { limits, variables, policy, .. } = find(connection, template).await?;
    let variables = variables.into_iter().map(|(name, value)| (name, Some(value))).collect();
    Ok((limits, WorkspaceChange { variables, policy: Some(policy), ..WorkspaceChange::default() }))
}

/// The variables and the policy of a workspace, one line each.
pub(super) fn describe(Workspace { tags, variables, secrets, policy, .. }: &Workspace) -> String {
    let pairs = |tags: &std::collections::BTreeMap<String, serde_json::Value>| {
        tags.iter()
            .map(|(key, value)| format!("{key}={}", value.as_str().map_or_else(|| value.to_string(), str::to_owned)))
            .collect::<Vec<_>>()
            .join(" ")
    };
    let variables: Vec<String> = variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let secrets: Vec<&str> = secrets.iter().map(VariableName::as_str).collect();
    let after = |span: Span| {
        if span < Span::seconds(60) { format!("after {span}") } else { format!("after {}", span.rounded()) }
    };

    let lines = [
        ("variables", variables.join(" ")),
        ("secrets", secrets.join(" ")),
        ("tags", pairs(tags)),
        ("node tags", pairs(&policy.node_tags)),
        ("domains", if policy.forbids_domains { "not allowed" } else { "allowed" }.to_owned()),
        ("sleep", policy.sleep.map_or_else(|| "never".to_owned(), after)),
        ("expiry", policy.expiry.map_or_else(|| "never".to_owned(), after)),
    ];
    lines
        .map(|(label, text)| {
            format!("{label:<10} {}\n", if text.is_empty() { "-".into() } else { host::printable(&text) })
        })
        .concat()
}
