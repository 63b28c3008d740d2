//! The rules of applications, one per file. They decide without IO; `http::proxy::admission` calls them in order.

pub(crate) mod access;
pub(crate) mod caching;
pub(crate) mod compression;
pub(crate) mod limits;
pub(crate) mod login;
pub(crate) mod maintenance;
pub(crate) mod password;
pub(crate) mod paths;
pub(crate) mod rate;
pub(crate) mod redirects;
pub(crate) mod sticky;
pub(crate) mod visitor;
pub(crate) mod weights;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use common::digest::Digest;
use common::id::{ApplicationId, InstanceTypeName};
use common::routing_table::{Route, RoutingTable};
use common::rules::redirect::Redirect;
use common::rules::{RequestLimits, RouteRules};

use self::limits::Limiter;

/// The rules of one route, ready to be applied.
#[derive(Debug)]
pub(crate) struct CompiledRules {
    pub(crate) spec: RouteRules,
    pub(crate) redirects: Vec<Redirect>,
    pub(crate) limiter: Arc<Limiter>,
    /// The name of the cookie with a visitor's instance, if the type is sticky.
    pub(crate) sticky_cookie: Option<String>,
    /// The custom pages of the whole table.
    pub(crate) pages: Arc<BTreeMap<Digest, Bytes>>,
}

/// Identifies a limiter: the routes of an instance type share it for as long as their limits stay the same.
#[derive(Debug, PartialEq, Eq, Hash)]
struct LimiterKey {
    application: ApplicationId,
    instance_type: InstanceTypeName,
    limits: RequestLimits,
}

/// Compiles rules, and keeps their counters from one table to the next.
#[derive(Debug, Default)]
pub(crate) struct RuleCompiler {
    limiters: HashMap<LimiterKey, Weak<Limiter>>,
    pages: Arc<BTreeMap<Digest, Bytes>>,
}

impl RuleCompiler {
    /// Prepares for the routes of a new table.
    pub(crate) fn begin(&mut self, table: &RoutingTable) {
        self.limiters.retain(|_, limiter| limiter.strong_count() > 0);
        self.pages = Arc::new(table.pages.clone().into_iter().map(|(digest, page)| (digest, page.into())).collect());
    }

    pub(crate) fn compile(&mut self, route: &Route) -> Arc<CompiledRules> {
        let forwarding = &route.rules.forwarding;
        let key = LimiterKey {
            application: route.application,
            instance_type: route.instance_type.clone(),
            limits: forwarding.limits,
        };
        let entry = self.limiters.entry(key).or_default();
        let limiter = entry.upgrade().unwrap_or_else(|| Arc::new(Limiter::new(forwarding.limits)));
        *entry = Arc::downgrade(&limiter);

        // The pacemaker has refused invalid lines.
        let redirects = route.rules.redirects.iter().filter_map(|line| Redirect::parse(line).ok()?);
        Arc::new(CompiledRules {
            spec: (*route.rules).clone(),
            redirects: redirects.collect(),
            limiter,
            sticky_cookie: forwarding.sticky.then(|| sticky::cookie_name(route)),
            pages: Arc::clone(&self.pages),
        })
    }
}
