//! Applications from recipes whose version lets strangers in.

use crate::records::applications::Application;
use crate::state::State;

impl State {
    /// The hole in an application that runs, with the command that closes it.
    pub(crate) fn describe_hole(&self, application: &Application) -> Option<String> {
        let recipe = application.current_version()?.spec.recipe.as_ref()?;
        let (hole, typed) = (recipe.hole()?, self.typed(application.id));
        let text =
            format!("In `{}`, {hole}. Run `pm install {} --update --name {typed}`.", application.name, recipe.name);
        application.stopped.is_none().then_some(text)
    }

    /// One sentence for each application with a hole.
    pub fn problems_of_recipes(&self) -> Vec<String> {
        self.applications.values().filter_map(|application| self.describe_hole(application)).collect()
    }
}
