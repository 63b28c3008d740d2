//! The build arguments of a service in a whole compose application.

use common::manifest::variable_name;
use serde_json::{Map, Value};

use super::scope::ENV_FILE;
use super::service::Service;
use super::translation::Translation;
use crate::draft::Draft;
use crate::source::DetectionError;

impl Translation<'_> {
    /// The arguments for the manifest. As in Docker, `NAME` stands for `NAME=${NAME}`, unless that variable is unset.
    pub(super) fn build_arguments(
        &self,
        service: &Service,
        draft: &mut Draft,
    ) -> Result<Map<String, Value>, DetectionError> {
        let mut arguments = Map::new();
        for (name, template) in service.pairs(&["build", "args"]) {
            if variable_name(&name).is_err() {
                continue;
            }

            let cause = format!("{}: the build argument {name}", service.cause);
            let template = match template {
                Some(template) => template,
                None if self.passes_on(&name, &cause, draft) => format!("${{{name}}}"),
                None => continue,
            };
            arguments.insert(name, self.literal(&template, &cause)?.into());
        }
        Ok(arguments)
    }

    /// True if an argument without a value gets the value of its variable. Warns if a value in `.env` is left out.
    ///
    /// Another value, as for `UID`, could lock a running application out of its volumes. So only the first
    /// deployment begins to pass a value on. It stores the value as a plain setting, by which later deployments
    /// recognize the argument.
    fn passes_on(&self, name: &str, cause: &str, draft: &mut Draft) -> bool {
        if self.scope.is_hidden(name) {
            draft.warn(format!(
                "{cause} is left out, because the image would record the secret: run `pm env set APP {name}`, \
                 and read it with `RUN --mount=type=secret,id={name}`"
            ));
            return false;
        }

        let existing = self.source.existing;
        if let Some(setting) = existing.variables.get(name) {
            // A secret setting appears empty. The build says that it withholds it.
            return !setting.is_empty() && self.scope.value(name).is_some();
        }
        if !self.scope.local.contains_key(name) {
            return false;
        }

        let is_offline = !self.source.compose.follows_settings;
        let is_new = existing.types.is_empty() && (is_offline || self.follows_settings());
        if !is_new {
            draft.warn(format!("{cause} does not get its value from {ENV_FILE}: write `{name}=${{{name}}}`"));
        }
        is_new
    }
}
