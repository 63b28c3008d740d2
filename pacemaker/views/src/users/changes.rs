//! Reads the audit log: the last changes that users and programs have requested.

use std::collections::BTreeMap;

use common::api::changes::{ChangeFilter, ChangeView};
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::records::users::{Change, Scope};

/// The words of a search that count. Each is looked for in every entry.
const WORDS_MAX: usize = 10;

/// The role that is required to see the change.
fn role_to_see(change: &Change) -> UserRole {
    if change.is_private { UserRole::Admin } else { UserRole::Viewer }
}

/// Changes for which `is_visible` returns true, newest first.
pub fn changes(
    state: &State,
    filter: &ChangeFilter,
    limit: usize,
    is_visible: impl Fn(&State, UserRole, Scope) -> bool,
) -> Vec<ChangeView> {
    let search = filter.search.as_deref().unwrap_or_default().replace('`', "").to_lowercase();
    let words: Vec<&str> = search.split_whitespace().take(WORDS_MAX).collect();

    // The role for a deleted application is found by searching the audit log.
    let mut known_roles = BTreeMap::new();
    let mut has_role =
        |role, scope| *known_roles.entry((role, scope)).or_insert_with(|| is_visible(state, role, scope));

    let newest_first = state.audit_log().iter().rev();
    newest_first
        .take_while(|change| filter.after.is_none_or(|after| change.index > after))
        .filter(|change| is_selected(change, filter))
        .filter_map(|change| {
            if !has_role(role_to_see(change), change.place) {
                return None;
            }
            // Arguments can contain data, which viewers may not read.
            let text = match &change.command_line {
                Some(line) if has_role(UserRole::Developer, change.place) => format!("ran `{line}`"),
                Some(_) | None => change.text.clone(),
            };
            Some(view(change, text))
        })
        .filter(|view| has_words(view, &words))
        .take(limit)
        .collect()
}

fn is_selected(change: &Change, filter: &ChangeFilter) -> bool {
    filter.before.is_none_or(|before| change.index < before)
        && filter.application.is_none_or(|id| change.place == Scope::Application(id))
        && filter.job.is_none_or(|id| change.jobs.iter().any(|job| job.id == id))
        && (filter.accesses != Some(false) || !change.is_access)
}

fn has_words(view: &ChangeView, words: &[&str]) -> bool {
    if words.is_empty() {
        return true;
    }

    let result = view.job.map(|job| job.result.to_string()).unwrap_or_default();
    let text = format!("{} {result} {} {}", view.text, view.by, view.scope().unwrap_or_default()).to_lowercase();
    words.iter().all(|word| text.contains(word))
}

fn view(change: &Change, text: String) -> ChangeView {
    ChangeView {
        id: change.index,
        at: change.at,
        by: change.author.name.clone(),
        address: change.author.address,
        workspace: change.workspace.clone(),
        application: change.application.clone(),
        text,
        job: change.jobs.iter().copied().min_by_key(|job| job.result),
    }
}
