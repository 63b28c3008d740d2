//! Applications from recipes whose version has a security hole that lets strangers in.

use crate::records::applications::Application;
use crate::state::State;

impl State {
    /// The security hole in an application that runs, with the command that closes it.
    pub(crate) fn describe_vulnerability(&self, application: &Application) -> Option<String> {
        if application.stopped.is_some() {
            return None;
        }

        let recipe = application.current_version()?.spec.recipe.as_ref()?;
        let hole = recipe.security_warning()?;
        let argument = self.application_argument(application.id);
        Some(format!("In `{}`, {hole}. Run `pm install {} --update --name {argument}`.", application.name, recipe.name))
    }

    /// One sentence for each application with a hole.
    pub fn problems_of_recipes(&self) -> Vec<String> {
        self.applications.values().filter_map(|application| self.describe_vulnerability(application)).collect()
    }
}
