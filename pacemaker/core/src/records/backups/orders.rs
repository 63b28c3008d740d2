//! Orders: the one pending action on the data of a service.

use common::api::backups::{BackupReason, BackupSet};
use common::api::services::OrderView;
use common::id::ServiceName;
use serde::{Deserialize, Serialize};

use crate::records::backups::{Backup, UnknownObject};
use crate::records::services::Move;

/// A pending action on the data of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredOrder", into = "StoredOrder")]
pub struct BackupOrder {
    /// The number of the order for this service.
    pub order: u64,
    /// The action.
    pub kind: OrderKind,
    /// The user or token that requested it.
    pub requested_by: Option<String>,
    /// The set that it makes or restores.
    pub set: Option<BackupSet>,
    /// The stage of a restore or a move; none while it copies.
    pub stage: Option<OrderStage>,
    /// The stage of a restore that exchanges the files of a managed PostgreSQL.
    pub exchange: Option<ExchangeStage>,
}

/// The actions of orders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OrderKind {
    /// Make a backup. With a reason, it is only kept for a week.
    BackUp(Option<BackupReason>),
    /// Turn an object in a bucket into a backup.
    Adopt(UnknownObject),
    /// Replace the live data.
    Restore {
        /// The new data.
        source: Backup,
        /// The managed server's own order that sets its files aside, because it does not work.
        server_order: Option<u64>,
    },
    /// Restore a backup next to the live data.
    Copy {
        /// The backup.
        source: Backup,
        /// The name of the copy.
        name: ServiceName,
    },
    /// Move an import into the live data. The import was loaded next to the live data under this number.
    Import(u64),
    /// Move all files of the application to another node.
    Move {
        /// The nodes, and the progress.
        moves: Move,
        /// The files, if programs of protocol version 3 have packed them.
        packed: Option<Backup>,
    },
}

/// The stages of a restore or a move after the bulk of its data was copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderStage {
    /// The order waits for the rest of its set.
    Loaded,
    /// The new data is being put in place while the application runs.
    Switching,
    /// The new data is being put in place while the application is stopped.
    Holding,
}

/// The stages of an exchange of a server's files, which is a part of the switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExchangeStage {
    /// The standby is dropped, and stops.
    Unpaired,
    /// In addition, requests and new connections wait.
    Holding,
}

impl BackupOrder {
    /// An order that has no number yet.
    pub const fn new(kind: OrderKind) -> Self {
        Self { order: 0, kind, requested_by: None, set: None, stage: None, exchange: None }
    }

    /// An order for an ordinary backup, with this number.
    pub fn backup(order: u64) -> Self {
        Self { order, ..Self::new(OrderKind::BackUp(None)) }
    }

    /// An order that replaces the live data.
    pub const fn restore(source: Backup) -> Self {
        Self::new(OrderKind::Restore { source, server_order: None })
    }

    /// The stored data that it reads.
    pub const fn source(&self) -> Option<&Backup> {
        match &self.kind {
            OrderKind::Restore { source, .. } | OrderKind::Copy { source, .. } => Some(source),
            OrderKind::Move { packed, .. } => packed.as_ref(),
            OrderKind::BackUp(_) | OrderKind::Adopt(_) | OrderKind::Import(_) => None,
        }
    }

    /// The move, if the order is a move.
    pub const fn moves(&self) -> Option<Move> {
        if let OrderKind::Move { moves, .. } = self.kind {
            return Some(moves);
        }
        None
    }

    /// The number of the import, if the order is an import.
    pub const fn import(&self) -> Option<u64> {
        if let OrderKind::Import(number) = self.kind {
            return Some(number);
        }
        None
    }

    /// The managed server's own order that sets its files aside for this restore.
    pub const fn server_order(&self) -> Option<u64> {
        if let OrderKind::Restore { server_order, .. } = self.kind {
            return server_order;
        }
        None
    }

    /// True if it loads a backup, for the live data or for a copy.
    pub const fn loads_backup(&self) -> bool {
        matches!(self.kind, OrderKind::Restore { .. } | OrderKind::Copy { .. })
    }

    /// True if it replaces live data.
    pub const fn replaces_data(&self) -> bool {
        matches!(self.kind, OrderKind::Restore { .. } | OrderKind::Import(_))
    }

    /// True for the last backup of a service that is being deleted.
    pub const fn is_final_backup(&self) -> bool {
        matches!(self.kind, OrderKind::BackUp(Some(BackupReason::Deletion)))
    }

    /// True once the live data may be changing.
    pub fn is_switching(&self) -> bool {
        self.stage.is_some_and(|stage| stage != OrderStage::Loaded)
    }

    /// The number under which restored files wait for the switch. The order's own number is for the replaced files.
    pub const fn loaded_number(&self) -> u64 {
        self.order | 1 << 52
    }

    /// True for a backup that no user has requested.
    pub fn is_scheduled_backup(&self) -> bool {
        *self == Self::backup(self.order)
    }

    /// The action, as the API shows it. Older clients know no other values.
    pub const fn task(&self) -> OrderView {
        match self.kind {
            OrderKind::BackUp(_) | OrderKind::Adopt(_) => OrderView::BackUp,
            OrderKind::Restore { .. } | OrderKind::Copy { .. } | OrderKind::Import(_) => OrderView::Restore,
            OrderKind::Move { .. } => OrderView::Move,
        }
    }

    pub(crate) const fn describe(&self) -> &'static str {
        match self.kind {
            OrderKind::BackUp(_) | OrderKind::Adopt(_) => "a backup is being made",
            OrderKind::Restore { .. } | OrderKind::Copy { .. } => "a backup is being restored",
            OrderKind::Import(_) => "an import is being moved into place",
            OrderKind::Move { .. } => "its files are being moved",
        }
    }
}

/// An order in the form that all versions of the program store.
#[serde_with::skip_serializing_none]
#[derive(Default, Serialize, Deserialize)]
struct StoredOrder {
    order: u64,
    restore: Option<Backup>,
    import: Option<u64>,
    moves: Option<Move>,
    adopts: Option<UnknownObject>,
    occasion: Option<BackupReason>,
    copy: Option<ServiceName>,
    by: Option<String>,
    set: Option<BackupSet>,
    stage: Option<OrderStage>,
    exchange: Option<ExchangeStage>,
    server_order: Option<u64>,
}

impl From<StoredOrder> for BackupOrder {
    fn from(stored: StoredOrder) -> Self {
        let kind = match (stored.moves, stored.restore, stored.copy) {
            (Some(moves), packed, _) => OrderKind::Move { moves, packed },
            (None, Some(source), Some(name)) => OrderKind::Copy { source, name },
            (None, Some(source), None) => OrderKind::Restore { source, server_order: stored.server_order },
            (None, None, _) => match (stored.import, stored.adopts) {
                (Some(number), _) => OrderKind::Import(number),
                (None, Some(object)) => OrderKind::Adopt(object),
                (None, None) => OrderKind::BackUp(stored.occasion),
            },
        };

        Self {
            order: stored.order,
            kind,
            requested_by: stored.by,
            set: stored.set,
            stage: stored.stage,
            exchange: stored.exchange,
        }
    }
}

impl From<BackupOrder> for StoredOrder {
    fn from(order: BackupOrder) -> Self {
        let mut stored = Self {
            order: order.order,
            by: order.requested_by,
            set: order.set,
            stage: order.stage,
            exchange: order.exchange,
            ..Self::default()
        };

        match order.kind {
            OrderKind::BackUp(occasion) => stored.occasion = occasion,
            OrderKind::Adopt(object) => stored.adopts = Some(object),
            OrderKind::Restore { source, server_order } => {
                stored.restore = Some(source);
                stored.server_order = server_order;
            }
            OrderKind::Copy { source, name } => {
                stored.restore = Some(source);
                stored.copy = Some(name);
            }
            OrderKind::Import(number) => stored.import = Some(number),
            OrderKind::Move { moves, packed } => {
                stored.moves = Some(moves);
                stored.restore = packed;
            }
        }

        stored
    }
}

#[cfg(test)]
mod tests {
    use common::assignment::PackageReference;
    use common::time::Timestamp;
    use serde_json::{Value, json};

    use super::*;
    use crate::records::backups::BackupLocation;

    #[test]
    fn every_kind_keeps_its_released_form() {
        let backup = Backup::new(Timestamp(1), PackageReference::empty(), BackupLocation::Pacemakers);
        let stored: [Value; 7] = [
            json!({"order": 1}),
            json!({"order": 1, "occasion": BackupReason::Deletion, "by": "laura"}),
            json!({"order": 1, "adopts": {"place": "Pacemakers", "at": 1}}),
            json!({"order": 1, "restore": backup, "stage": "Holding", "server_order": 2}),
            json!({"order": 1, "restore": backup, "copy": "check"}),
            json!({"order": 1, "import": 2}),
            json!({"order": 1, "restore": backup, "moves": {"from": 1, "to": 2}}),
        ];

        for value in stored {
            let order: BackupOrder = serde_json::from_value(value.clone()).unwrap();

            assert_eq!(json!(order), value);
        }
    }
}
