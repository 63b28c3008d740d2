//! Lets the loops of a forwarder rest while nothing happens.
//!
//! A server has hundreds of forwarders. Each looks at its files and ports after a connection, and when the heart
//! nudges it: after a change of these files, of the firewall or of a managed server, and after the program has run.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

/// The longest delay between two rounds. It limits how late a loop notices changes that neither a connection nor the
/// heart announces, such as a new address of an offered server.
const IDLE_DELAY_MAX: Duration = Duration::from_secs(30);

/// The signal that something may have changed.
#[derive(Clone, Debug)]
pub(super) struct Activity {
    signal: watch::Sender<()>,
    /// False if the heart cannot nudge this forwarder, so that its loops never rest.
    may_rest: bool,
}

/// The pace of one loop.
#[derive(Debug)]
pub(super) struct Pace {
    signal: watch::Receiver<()>,
    may_rest: bool,
    last_round: Instant,
}

impl Activity {
    pub(super) fn new(may_rest: bool) -> Self {
        Self { signal: watch::Sender::new(()), may_rest }
    }

    /// Asks each loop for another round.
    pub(super) fn note(&self) {
        self.signal.send_replace(());
    }

    /// The pace of a loop whose first round begins now.
    pub(super) fn pace(&self) -> Pace {
        Pace { signal: self.signal.subscribe(), may_rest: self.may_rest, last_round: Instant::now() }
    }
}

impl Pace {
    /// Asks for another round, because this round has left something undone.
    pub(super) fn repeat(&mut self) {
        self.signal.mark_changed();
    }

    /// Waits for the next round, which is at least `delay` after the last.
    pub(super) async fn wait(&mut self, delay: Duration) {
        if self.may_rest {
            // All loops of a forwarder wake up together, with or without a signal.
            drop(timeout_at(host::next_aligned_tick(IDLE_DELAY_MAX), self.signal.changed()).await);
        }
        if self.last_round.elapsed() < delay {
            sleep_until(self.last_round + delay).await;
        }
        self.last_round = Instant::now();
    }
}
