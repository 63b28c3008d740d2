//! Combines the rules of a manifest with the rules that commands have set.

use std::collections::BTreeMap;

use common::application::InstanceTypeSpec;
use common::rules::{ErrorPage, Guard, Maintenance, Restrictions, RouteRules};

use crate::limits::RESTORE_RETRY_AFTER;
use crate::lookups::losses;
use crate::records::applications::Application;
use crate::routes::hostnames::type_that_answers;
use crate::state::State;

/// The rules of every route to a type.
pub(super) fn route_rules(state: &State, application: &Application, instance_type: &InstanceTypeSpec) -> RouteRules {
    let mut restrictions = restrictions(state, application, instance_type);
    if application.has_installer() {
        restrictions.add(&login_only(state, application));
    }

    RouteRules {
        restrictions,
        pages: application
            .rules
            .error_pages
            .iter()
            .map(|(status, page)| ErrorPage { status: *status, page: page.clone() })
            .collect(),
        forwarding: instance_type.rules.forwarding.clone(),
        ..RouteRules::default()
    }
}

fn restrictions(state: &State, application: &Application, instance_type: &InstanceTypeSpec) -> Restrictions {
    // Other releases have the same data, so their hostnames must not be a way around the current manifest.
    let current_type = application.current_version().and_then(|version| {
        let renamed = || version.instance_type(type_that_answers(version, &instance_type.name)?);
        version.instance_type(&instance_type.name).or_else(renamed)
    });
    let manifest_rules = &instance_type.rules;
    let current_rules = &current_type.unwrap_or(instance_type).rules;
    let access = &application.rules.access;

    let mut networks = vec![access.networks.clone(), manifest_rules.networks.clone(), current_rules.networks.clone()];
    networks.retain(|list| !list.is_empty());
    networks.dedup();

    let has_login = access.login || manifest_rules.login || current_rules.login;
    let guard = (has_login || !access.passwords.is_empty()).then(|| Guard {
        application: application.id,
        passwords: access.passwords.clone(),
        login: has_login.then_some(state.people.revocations),
        revoked_users: if has_login { state.people.revoked_users.clone() } else { Vec::new() },
        open_paths: access.open_paths.clone(),
        preflights: access.preflights,
    });

    Restrictions {
        networks,
        blocked: access.blocked.clone(),
        guards: Vec::from_iter(guard),
        maintenance: application
            .rules
            .maintenance
            .iter()
            .cloned()
            .chain(restore_maintenance(state, application))
            .collect(),
    }
}

/// Admits only the cluster's users. The application's passwords and open paths are for visitors, so they do not count.
pub(super) fn login_only(state: &State, application: &Application) -> Restrictions {
    let guard = Guard {
        application: application.id,
        passwords: BTreeMap::new(),
        login: Some(state.people.revocations),
        revoked_users: state.people.revoked_users.clone(),
        open_paths: Vec::new(),
        preflights: false,
    };
    Restrictions { guards: vec![guard], ..Restrictions::default() }
}

/// The maintenance of an application that is being restored. If its data is lost and no restore has begun, routers
/// report the missing data instead.
fn restore_maintenance(state: &State, application: &Application) -> Option<Maintenance> {
    let hold = application.blocking_hold()?;
    let has_begun = hold.is_cluster_restore
        || application.orders().next().is_some()
        || !losses::is_missing_data(state, application);

    has_begun.then_some(Maintenance { allow: Vec::new(), hold: None, retry_after: RESTORE_RETRY_AFTER, page: None })
}

/// True if the backends of both routes expect their requests in the same form.
pub(super) fn same_forwarding(left: &RouteRules, right: &RouteRules) -> bool {
    left.forwarding.protocol == right.forwarding.protocol
        && (&left.strip, &left.link, left.tcp) == (&right.strip, &right.link, right.tcp)
}
