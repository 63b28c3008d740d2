//! The limits and runtimes that a version must fit. The cluster enforces them, and `pm validate` reports them.

use std::collections::BTreeSet;

use crate::application::VersionSpec;
use crate::application::image::Capability;
use crate::id::InstanceTypeName;
use crate::manifest::{runtime, service};

/// Instance types of one version: far more than any real manifest has, and few enough for one plan.
pub const INSTANCE_TYPES_MAX: usize = 100;
/// Instances of one type, so that a typing error cannot fill a cluster.
pub const INSTANCES_PER_TYPE_MAX: u32 = 1_000;
/// Hostnames in one version's manifest.
pub const HOSTNAMES_PER_VERSION_MAX: usize = 200;
/// Web crons of one version, over all its instance types: ten times as many as any real version has.
pub const CRONS_PER_VERSION_MAX: usize = 1_000;

/// The reason why no cluster accepts a version.
#[derive(Debug, thiserror::Error)]
pub enum SpecError {
    /// The version has no instance type, or too many.
    #[error("a release has 1 to {INSTANCE_TYPES_MAX} instance types, not {0}")]
    InstanceTypes(usize),
    /// The version has too many hostnames.
    #[error("a release has at most {HOSTNAMES_PER_VERSION_MAX} hostnames, not {0}")]
    Hostnames(usize),
    /// The version has too many crons.
    #[error("a release has at most {CRONS_PER_VERSION_MAX} crons, not {0}")]
    Crons(usize),
    /// Two names differ at most in letter case.
    #[error("the release has two instance types named `{0}`")]
    DuplicateType(InstanceTypeName),
    /// A type has too many instances.
    #[error("`{0}` cannot have {1} instances: the limit for one type is {INSTANCES_PER_TYPE_MAX}")]
    Quantity(InstanceTypeName, u32),
}

/// Refuses a version that exceeds a limit of the state.
///
/// # Errors
/// Names the limit.
pub fn check_spec(spec: &VersionSpec) -> Result<(), SpecError> {
    let count = spec.instance_types.len();
    if count == 0 || count > INSTANCE_TYPES_MAX {
        return Err(SpecError::InstanceTypes(count));
    }

    let hostnames = spec
        .instance_types
        .iter()
        .map(|instance_type| instance_type.hostnames.len())
        .fold(0_usize, usize::saturating_add);
    if hostnames > HOSTNAMES_PER_VERSION_MAX {
        return Err(SpecError::Hostnames(hostnames));
    }

    let crons = crons_of(spec);
    if crons > CRONS_PER_VERSION_MAX {
        return Err(SpecError::Crons(crons));
    }

    let mut names = BTreeSet::new();
    for instance_type in &spec.instance_types {
        if !names.insert(instance_type.name.as_str().to_ascii_lowercase()) {
            return Err(SpecError::DuplicateType(instance_type.name.clone()));
        }
        check_quantity(&instance_type.name, instance_type.quantity)?;
    }

    Ok(())
}

/// Refuses too many instances of one type.
///
/// # Errors
/// Names the limit.
pub fn check_quantity(name: &InstanceTypeName, quantity: u32) -> Result<(), SpecError> {
    if quantity > INSTANCES_PER_TYPE_MAX {
        return Err(SpecError::Quantity(name.clone(), quantity));
    }
    Ok(())
}

/// The number of crons of all instance types.
pub fn crons_of(spec: &VersionSpec) -> usize {
    spec.instance_types.iter().map(|instance_type| instance_type.crons.len()).fold(0, usize::saturating_add)
}

/// All runtimes of this release, with their version unless it depends on the node.
pub fn built_in_runtimes() -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
    let servers = service::servers().map(|server| server.runtime);
    runtime::names().chain(servers).map(|name| match name {
        runtime::SHELL | runtime::STATIC => (name, Some("1")),
        runtime::IMAGE => (name, Some(Capability::Images.version())),
        _ => (name, None),
    })
}
