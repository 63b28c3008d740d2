//! Showing the value of one variable to a user, which the audit log records.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::ServiceCredentials;
use common::id::{ApplicationId, InstanceTypeName};
use common::protocol::Feature;
use common::settings::VariableName;
use serde::{Deserialize, Serialize};

use super::apply_settings;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Records that a user is about to be shown a variable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevealVariable {
    /// The application.
    pub application: ApplicationId,
    /// The variable.
    pub name: VariableName,
}

impl LogCommand for RevealVariable {
    const NEEDS: Option<Feature> = Some(Feature::RevealedVariables);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("read the value of `{}`", self.name);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?.check_not_managed()?;
        Ok(Outcome::Done)
    }
}

/// Variables whose secrets have not been opened yet.
#[derive(Debug, Default)]
pub struct SealedVariables {
    /// The type that has them; none for the whole application.
    pub instance_type: Option<InstanceTypeName>,
    /// The values by name.
    pub env: BTreeMap<String, String>,
    /// The names of the sealed values.
    pub secrets: BTreeSet<String>,
    /// The credentials that values may refer to.
    pub services: ServiceCredentials,
}

impl Application {
    /// The set of variables that contains `name`. If a type is given, only its variables are searched. Otherwise the
    /// application's variables come first, and then those of each type.
    pub fn variables_with(
        &self,
        name: &VariableName,
        instance_type: Option<&InstanceTypeName>,
    ) -> Option<SealedVariables> {
        let version = self.current_or_newest();
        let types = version.iter().flat_map(|version| version.quantities.keys());
        let mut owners: Vec<_> = types.chain(self.settings().types.keys()).map(Some).collect();
        owners.insert(0, None);
        owners.retain(|owner| instance_type.is_none() || *owner == instance_type);

        owners
            .into_iter()
            .map(|owner| self.sealed_variables(owner))
            .find(|variables| variables.env.contains_key(name.as_str()))
    }

    fn sealed_variables(&self, instance_type: Option<&InstanceTypeName>) -> SealedVariables {
        let mut variables = SealedVariables { instance_type: instance_type.cloned(), ..SealedVariables::default() };
        let Some(version) = self.current_or_newest() else {
            variables.secrets = apply_settings(&mut variables.env, self.settings(), instance_type);
            return variables;
        };

        if let Some(spec) = instance_type.and_then(|name| version.instance_type(name)) {
            variables.env.clone_from(&spec.env);
        }
        variables.secrets = version.add_variables(&mut variables.env, instance_type);
        variables.services = version.service_credentials();
        variables
    }
}
