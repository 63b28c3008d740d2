//! Domains: hostnames that a command adds to the hostnames in an application's manifest.
//!
//! Domains belong to the application, not to a release, so a rollback keeps them.

use common::id::{ApplicationId, HostPattern, InstanceTypeName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::claims::{check_name, check_parents};
use crate::limits::HOSTNAMES_PER_VERSION_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Adds a domain to an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddDomain {
    /// The application.
    pub application: ApplicationId,
    /// The hostname or wildcard.
    pub name: HostPattern,
    /// The instance type that answers. By default, the only type that can answer, or `web`.
    pub instance_type: Option<InstanceTypeName>,
    /// The hostname to which routers redirect the domain's requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect_to: Option<HostPattern>,
}

/// Removes a domain from an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveDomain {
    /// The application.
    pub application: ApplicationId,
    /// The hostname or wildcard.
    pub name: HostPattern,
}

impl LogCommand for AddDomain {
    fn needs(&self) -> Option<Feature> {
        Some(if self.redirect_to.is_some() { Feature::Rules } else { Feature::Domains })
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("added the domain `{}`", self.name);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let name = &self.name;
        let application = find_application(change, id)?;
        check_domain(change.state, application, name, self.redirect_to.as_ref())?;
        let instance_type = serving_type(application, name, self.instance_type.as_ref())?;
        if application.domains.len() >= HOSTNAMES_PER_VERSION_MAX {
            let reason = format!("an application can have at most {HOSTNAMES_PER_VERSION_MAX} domains");
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        if let Some(application) = change.application(id) {
            application.domains.insert(name.clone(), instance_type);
            match &self.redirect_to {
                Some(target) => application.rules.redirects.insert(name.clone(), target.clone()),
                None => application.rules.redirects.remove(name),
            };
        }
        change.state.claims.insert(name.to_string(), id);

        // The obstacle to the domain's certificate may be gone.
        change.state.certificates.failures.remove(name.as_str());
        Ok(Outcome::Done)
    }
}

impl LogCommand for RemoveDomain {
    const NEEDS: Option<Feature> = Some(Feature::Domains);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("removed the domain `{}`", self.name);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let name = &self.name;
        let application = find_application(change, id)?;
        if !application.domains.contains_key(name) {
            let is_in_manifest = application.versions.values().any(|version| in_manifest(version, name));
            let owner = &application.name;
            let reason = if is_in_manifest {
                format!("`{name}` comes from the manifest of `{owner}`: remove it there, and deploy")
            } else {
                format!("`{owner}` has no domain `{name}`: `pm domain list {owner}` shows them")
            };
            return Err(RejectionCode::Invalid.with(reason));
        }

        if let Some(application) = change.application(id) {
            application.domains.remove(name);
            application.rules.redirects.remove(name);
        }
        change.release_claims(id);
        Ok(Outcome::Done)
    }
}

impl Application {
    /// The hostname to which a domain redirects.
    pub(crate) fn redirect_of(&self, domain: &str) -> Option<HostPattern> {
        self.rules.redirects.iter().find(|(name, _)| name.as_str() == domain).map(|(_, target)| target.clone())
    }

    /// The domains that no instance type of a version answers, and the type that was chosen for each.
    pub(crate) fn unserved_domains(
        &self,
        version: &Version,
    ) -> impl Iterator<Item = (&HostPattern, &InstanceTypeName)> {
        self.domains
            .iter()
            .filter(move |(name, wanted)| type_that_answers(version, wanted).is_none() && !in_manifest(version, name))
    }
}

fn find_application<'change>(
    change: &'change Transition<'_>,
    id: ApplicationId,
) -> Result<&'change Application, Rejection> {
    change.state.applications.get(&id).ok_or_else(|| {
        let reason = format!("there is no application {id}");
        RejectionCode::ApplicationNotFound.with(reason)
    })
}

/// Refuses a redirect that browsers could not follow to its end.
pub(crate) fn check_redirect(
    application: &Application,
    name: &HostPattern,
    target: &HostPattern,
) -> Result<(), Rejection> {
    let mut chain = std::iter::successors(Some(target), |hostname| application.rules.redirects.get(*hostname));
    let reason = if target.as_str().starts_with('*') {
        format!("`{target}` is a wildcard: redirect to a single hostname")
    } else if chain.any(|hostname| hostname == name) {
        format!("a redirect to `{target}` would lead back to `{name}`")
    } else {
        return Ok(());
    };
    Err(RejectionCode::Invalid.with(reason))
}

/// Refuses names that the cluster generates for the application itself.
fn check_chosen(state: &State, application: &Application, name: &HostPattern) -> Result<(), Rejection> {
    let is_generated = application.versions.values().any(|version| {
        version.types().any(|spec| {
            state
                .type_hostnames(application, &spec.name)
                .chain(state.version_hostname(application, version, spec))
                .any(|generated| generated == name.as_str())
        })
    });
    if is_generated {
        let reason = format!("the cluster already routes `{name}` to `{}`", application.name);
        return Err(RejectionCode::Invalid.with(reason));
    }
    Ok(())
}

/// Returns the instance type of a version that answers at a domain: the chosen type, if it exists.
pub(super) fn type_that_answers<'version>(
    version: &'version Version,
    wanted: &InstanceTypeName,
) -> Option<&'version InstanceTypeName> {
    let routed = public_type_names(version);
    routed.iter().find(|name| **name == wanted).copied().or_else(|| default_type(&routed))
}

fn public_type_names(version: &Version) -> Vec<&InstanceTypeName> {
    version.types().filter(|instance_type| instance_type.is_public()).map(|instance_type| &instance_type.name).collect()
}

/// The default instance type for a domain: the only type that can answer, or `web`.
fn default_type<'version>(routed: &[&'version InstanceTypeName]) -> Option<&'version InstanceTypeName> {
    match routed {
        [only] => Some(only),
        _ => routed.iter().find(|name| name.as_str() == "web").copied(),
    }
}

/// True if the version's manifest names this hostname.
pub(super) fn in_manifest(version: &Version, name: &HostPattern) -> bool {
    version.types().any(|instance_type| instance_type.hostnames.contains(name))
}

/// Returns the instance type that will answer. If the manifest has the name, the manifest's type wins.
fn serving_type(
    application: &Application,
    name: &HostPattern,
    wanted: Option<&InstanceTypeName>,
) -> Result<InstanceTypeName, Rejection> {
    let version = application.current_or_newest();
    let routed = version.map(public_type_names).unwrap_or_default();
    let declared =
        version.and_then(|version| version.types().find(|spec| spec.hostnames.contains(name))).map(|spec| &spec.name);
    if let (Some(wanted), Some(declared)) = (wanted, declared)
        && wanted != declared
    {
        let reason = format!(
            "the manifest of `{}` routes `{name}` to `{declared}`: change it there, and deploy",
            application.name
        );
        return Err(RejectionCode::Invalid.with(reason));
    }

    let chosen = match wanted.or(declared) {
        Some(wanted) => routed.iter().find(|name| **name == wanted).copied(),
        None => default_type(&routed),
    };
    chosen.cloned().ok_or_else(|| {
        let names: Vec<&str> = routed.iter().map(|name| name.as_str()).collect();
        let reason = if names.is_empty() {
            format!("no instance type of `{}` takes requests", application.name)
        } else {
            format!("choose the instance type that answers: `{}` has {}", application.name, names.join(", "))
        };
        RejectionCode::InstanceTypeNotFound.with(reason)
    })
}

/// Refuses a domain that an application may not add.
pub(crate) fn check_domain(
    state: &State,
    application: &Application,
    name: &HostPattern,
    redirect_to: Option<&HostPattern>,
) -> Result<(), Rejection> {
    state.check_domains_allowed(application)?;
    check_name(state, application, name)?;
    check_chosen(state, application, name)?;
    check_parents(state, application, name)?;
    if let Some(target) = redirect_to {
        check_redirect(application, name, target)?;
    }
    Ok(())
}
