//! The group of pacemakers around `raft`: its members, their connections, and the state that they share.

pub(crate) mod clock;
pub(crate) mod founding;
pub(crate) mod identity;
pub(crate) mod membership;
pub(crate) mod peer;
pub(crate) mod peer_requests;
pub(crate) mod peer_server;
pub(crate) mod replica;
pub(crate) mod thread;
