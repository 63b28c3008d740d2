//! The group of pacemakers around [`pacemaker_raft`]: founding it, deciding on its members, and answering them.

pub(crate) mod founding;
pub(crate) mod membership;
pub(crate) mod peer_requests;
pub(crate) mod peer_server;
