//! The parts of rehearsals that have rules of their own. `api::rehearsals` has the requests and the other results.

pub(crate) mod login;
pub(crate) mod migration;
