//! Applications from recipes whose version has a security hole that lets strangers in.

use pacemaker_core::State;
use pacemaker_core::records::applications::Application;

/// The security hole in an application that runs, with the command that closes it.
pub(crate) fn describe_vulnerability(state: &State, application: &Application) -> Option<String> {
    if application.stopped.is_some() {
        return None;
    }

    let recipe = application.current_version()?.spec.recipe.as_ref()?;
    let hole = recipe.security_warning()?;
    let argument = state.application_argument(application.id);
    Some(format!("In `{}`, {hole}. Run `pm install {} --update --name {argument}`.", application.name, recipe.name))
}

/// One sentence for each application with a hole.
pub fn problems_of_recipes(state: &State) -> Vec<String> {
    state.applications().values().filter_map(|application| describe_vulnerability(state, application)).collect()
}
