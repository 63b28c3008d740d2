//! Domains: hostnames that a command adds to the hostnames in an application's manifest.
//!
//! Domains belong to the application, not to a release, so a rollback keeps them. A type's primary domain is its URL in
//! variables. Each version records the primary domains when it starts, so that all of its instances agree.

use common::id::{ApplicationId, HostPattern, InstanceTypeName};
use common::protocol::Feature;
use common::version_checks::HOSTNAMES_PER_VERSION_MAX;
use serde::{Deserialize, Serialize};

use crate::limits::DOMAINS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::routes::claims::{check_name, check_parents, release_claims};
use crate::routes::hostnames::{default_type, in_manifest, public_type_names, type_hostnames, version_hostname};
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::policy;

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
    /// Whether it is the primary domain of its type. By default, that does not change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_primary: Option<bool>,
}

/// Removes a domain from an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveDomain {
    /// The application.
    pub application: ApplicationId,
    /// The hostname or wildcard.
    pub name: HostPattern,
}

impl AddDomain {
    /// The type that will answer.
    ///
    /// # Errors
    /// If the application has no such type, or several that could answer.
    pub fn serving_type(&self, application: &Application) -> Result<InstanceTypeName, Rejection> {
        // Choosing the primary domain must not move it to another type.
        let present = if self.is_primary.is_some() { application.domains.get(&self.name) } else { None };
        serving_type(application, &self.name, self.instance_type.as_ref().or(present))
    }

    fn update_primary(&self, application: &mut Application, previous_type: Option<&InstanceTypeName>) {
        let was_primary = application.rules.primary_domains.remove(&self.name);
        let has_same_type = previous_type == application.domains.get(&self.name);

        match &self.redirect_to {
            // An application whose URL redirects may send its visitors in a circle.
            Some(target) if was_primary => {
                let is_served = !application.rules.redirects.contains_key(target);
                if is_served && application.domains.get(target) == previous_type {
                    make_primary(application, target);
                }
            }
            None if self.is_primary.unwrap_or(was_primary && has_same_type) => make_primary(application, &self.name),
            Some(_) | None => {}
        }
    }
}

impl LogCommand for AddDomain {
    fn needs(&self) -> Option<Feature> {
        self.is_primary.map(|_| Feature::PrimaryDomains)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let kind = if self.is_primary == Some(true) { "primary domain" } else { "domain" };
        let text = format!("added the {kind} `{}`", self.name);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let name = &self.name;
        let application = find_application(change, id)?;
        check_domain(change.state, application, name, self.redirect_to.as_ref())?;
        if self.is_primary == Some(true) {
            check_primary(name, self.redirect_to.as_ref())?;
        }
        let instance_type = self.serving_type(application)?;
        let only_chooses = self.is_primary.is_some() && application.domains.contains_key(name);
        let limit = domains_max(change.state);
        if application.domains.len() >= limit && !only_chooses {
            let reason = format!("an application can have at most {limit} domains");
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        if let Some(application) = change.application(id) {
            let previous_type = application.domains.insert(name.clone(), instance_type);
            match &self.redirect_to {
                Some(target) => application.rules.redirects.insert(name.clone(), target.clone()),
                None => application.rules.redirects.remove(name),
            };
            self.update_primary(application, previous_type.as_ref());
        }
        change.state.claims.insert(name.to_string(), id);

        // The obstacle to the domain's certificate may be gone.
        change.state.certificates.failures.remove(name.as_str());
        Ok(Outcome::Done)
    }
}

impl LogCommand for RemoveDomain {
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
            application.rules.primary_domains.remove(name);
        }
        release_claims(change, id);
        Ok(Outcome::Done)
    }
}

/// The number of domains that an application can have.
pub(crate) fn domains_max(state: &State) -> usize {
    if state.supports(Feature::ManyDomains) { DOMAINS_MAX } else { HOSTNAMES_PER_VERSION_MAX }
}

/// Makes a domain of the application the primary domain of its type, instead of another.
pub(crate) fn make_primary(application: &mut Application, name: &HostPattern) {
    let domains = &application.domains;
    application.rules.primary_domains.retain(|other| domains.get(other) != domains.get(name));
    application.rules.primary_domains.insert(name.clone());
}

/// Refuses a primary domain that cannot be a URL.
pub(crate) fn check_primary(name: &HostPattern, redirect_to: Option<&HostPattern>) -> Result<(), Rejection> {
    let reason = match redirect_to {
        Some(target) => format!("`{name}` redirects, so it cannot be the primary domain: choose `{target}`"),
        None if name.is_wildcard() => format!("`{name}` is a wildcard, so it cannot be the primary domain"),
        None => return Ok(()),
    };
    Err(RejectionCode::Invalid.with(reason))
}

/// The hostname to which a domain redirects.
pub fn redirect_of(application: &Application, domain: &str) -> Option<HostPattern> {
    application.rules.redirects.get(domain).cloned()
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
            type_hostnames(state, application, &spec.name)
                .chain(version_hostname(state, application, version, spec))
                .any(|generated| generated == name.as_str())
        })
    });
    if is_generated {
        let reason = format!("the cluster already routes `{name}` to `{}`", application.name);
        return Err(RejectionCode::Invalid.with(reason));
    }
    Ok(())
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
pub fn check_domain(
    state: &State,
    application: &Application,
    name: &HostPattern,
    redirect_to: Option<&HostPattern>,
) -> Result<(), Rejection> {
    policy::check_domains_allowed(state, application)?;
    check_name(state, application, name)?;
    check_chosen(state, application, name)?;
    check_parents(state, application, name)?;
    if let Some(target) = redirect_to {
        check_redirect(application, name, target)?;
    }
    Ok(())
}
