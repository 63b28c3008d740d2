//! Sticky sessions: a cookie names the visitor's instance. It is signed, so that a client cannot pick one.

use common::id::InstanceId;
use common::routing_table::Route;
use common::time::Span;
use node::rule_key::SignedFor;

use super::visitor::Visitor;

/// Longer than the sessions that applications keep in memory.
const COOKIE_MAX_AGE: Span = Span::seconds(30 * 24 * 3600);

/// The cookie's name includes the type, because one hostname can be routed to several sticky types.
pub(super) fn cookie_name(route: &Route) -> String {
    format!("instance_{}_{}", route.application, route.instance_type)
}

/// The instance that the visitor has had so far.
pub(crate) fn instance(cookie: &str, visitor: &Visitor) -> Option<InstanceId> {
    visitor.arrival.key.as_ref()?.read(SignedFor::Instance, visitor.cookie(cookie)?)
}

/// Makes the visitor stay with the instance that has responded.
pub(crate) fn pin_to(served_by: InstanceId, cookie: &str, visitor: &mut Visitor) {
    if instance(cookie, visitor) != Some(served_by)
        && let Some(key) = &visitor.arrival.key
    {
        let signed = key.sign(SignedFor::Instance, &served_by);
        visitor.set_cookie(cookie, &signed, COOKIE_MAX_AGE);
    }
}
