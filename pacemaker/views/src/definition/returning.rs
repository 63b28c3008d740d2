//! The effects of returning to a point that no definition shows, and the warning about a lost channel.

use common::api::comparison::Risk;
use pacemaker_core::State;
use pacemaker_core::command::ReturnToPoint;
use pacemaker_core::definition::compare::Effect;
use pacemaker_core::definition::returning::definition_at;
use pacemaker_core::lookups::definitions::variables_of;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::workspaces::policy;

use crate::definition::is_secret;
use crate::definition::risks::revived_secret;

/// Completes `wanted` with the state that a return ends in, and describes the other effects of the return.
pub(super) fn return_effects(
    state: &State,
    application: &Application,
    command: ReturnToPoint,
    running: &Definition,
    wanted: &mut Definition,
) -> Vec<Effect> {
    let Some(point) = application.point(command.point) else {
        return Vec::new();
    };

    let recorded = application.definition_of_point(point);
    wanted.stopped =
        if recorded.is_some() { definition_at(state, application, point).stopped } else { running.stopped };

    let mut effects = Vec::new();
    let mut note = |text: String| effects.push(Effect::note(text, None));
    if !command.keeps_data {
        point.describe_rewind().into_iter().for_each(&mut note);
    }
    if !point.has_definition && point.release.is_some_and(|number| !application.versions.contains_key(&number)) {
        note("the release of this point is no longer kept, so the current one stays".to_owned());
    }
    let recorded_domains = recorded.iter().flat_map(|recorded| recorded.domains.keys());
    for name in recorded_domains.filter(|name| !wanted.domains.contains_key(*name)) {
        note(format!("the domain `{name}` does not come back, because another application has it"));
    }
    if wanted.repository.is_some() && wanted.repository != running.repository {
        note("the repository's webhook does not come back: run `pm repository connect` again".to_owned());
    }
    if let Some(code) = &wanted.code {
        let present_secrets = policy::secrets_from_workspace(state, application, &code.spec);
        for (name, _) in
            code.workspace_secrets.iter().filter(|(name, value)| present_secrets.get(*name) != Some(*value))
        {
            note(format!("the workspace's secret `{name}` has its earlier value only until the next release"));
        }
    }

    effects.extend(revived_secrets(application, wanted));
    effects
}

/// The warnings about secrets that get an earlier value again.
fn revived_secrets(application: &Application, wanted: &Definition) -> Vec<Effect> {
    let current = application.current_version().map(|version| variables_of(&version.settings));
    let revived = wanted.variables.iter().filter(|(key, value)| {
        is_secret(key, value) && current.as_ref().is_some_and(|current| current.get(*key) != Some(*value))
    });
    let mut effects = Vec::from_iter(revived.map(|(key, _)| revived_secret(key, "")));

    let current_secrets = application.current_version().map(|version| &version.workspace_secrets);
    let workspace_secrets = wanted.code.iter().flat_map(|code| &code.workspace_secrets);
    let revived = workspace_secrets.filter(|(name, value)| {
        current_secrets.is_some_and(|current_secrets| current_secrets.get(*name) != Some(*value))
    });
    effects.extend(revived.map(|(name, _)| revived_secret(name.as_str(), "")));
    effects
}

/// The warning if a protected application loses a channel, on which its approvals are announced.
pub(super) fn silenced_channels(running: &Definition, wanted: &Definition) -> Vec<Effect> {
    let removed = running.channels.iter().filter(|channel| !wanted.channels.contains(channel));
    let texts = removed.map(|channel| format!("approvals are no longer announced to {}", channel.receiver));
    texts.map(|text| Effect::note(text, Some(Risk::OpensAccess))).collect()
}
