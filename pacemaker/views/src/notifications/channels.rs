//! Shows channels and their problems, and decides when the heartbeat is due.

use common::api::notifications::ChannelView;
use common::id::ChannelId;
use common::node::Role;
use pacemaker_core::State;
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::records::notifications::Heartbeat;

/// The monitor to call now. A cluster without a router or a heart serves no visitor, so it stays silent.
pub fn due_heartbeat(state: &State) -> Option<&Heartbeat> {
    let is_running = |role| state.node_records().values().any(|node| node.is_reporting(role));
    let heartbeat = state.notifications().heartbeat.as_ref()?;
    (is_running(Role::Router) && is_running(Role::Heart)).then_some(heartbeat)
}

/// A channel as the API shows it.
pub fn channel_view(state: &State, id: ChannelId) -> Option<ChannelView> {
    let channel = state.channel(id)?;
    let (workspace, application) = scope_names(state, channel.subscription.scope);
    Some(ChannelView {
        id,
        kind: channel.subscription.kind,
        receiver: channel.subscription.receiver.clone(),
        user: channel.subscription.user.clone(),
        workspace,
        application,
        by: channel.added_by.clone(),
        waiting: u64::try_from(channel.outbox.len()).unwrap_or(u64::MAX),
        dropped: channel.dropped,
        failure: channel.failure.clone(),
    })
}

/// One sentence for each channel whose messages cannot be delivered.
pub fn problems_of_channels(state: &State) -> Vec<String> {
    state
        .channels()
        .filter(|(_, channel)| channel.subscription.user.is_none())
        .filter_map(|(id, channel)| {
            let receiver = &channel.subscription.receiver;
            let failure = channel.failure.as_ref()?;
            Some(format!("Notifications to {receiver} fail: {failure}. `pm notify test {id}` tries again."))
        })
        .collect()
}
