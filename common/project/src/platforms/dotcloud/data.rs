//! dotCloud's databases, with the variables that it set for them.

use common::manifest::service::{MONGODB, MYSQL, POSTGRES, REDIS};

use super::service::Service;
use crate::draft::Draft;
use crate::draft::database::Database;

/// Adds a database, or names the variables for one that the cluster cannot run.
pub(super) fn add(service: &Service, kind: &str, draft: &mut Draft) {
    let Service { name, reason, .. } = service;
    let variable = format!("DOTCLOUD_{}_{kind}", name.to_ascii_uppercase());
    let plugin = match kind {
        "SQL" => POSTGRES,
        "MYSQL" => MYSQL,
        "REDIS" => REDIS,
        "MONGODB" => MONGODB,
        "SMTP" => {
            return draft.warn(format!("{reason}: `{name}` sent mail: let the application use your own mail server"));
        }
        _ => {
            return draft.warn(format!(
                "{reason}: `{name}` was a service of dotCloud: set the address of yours with \
                 `pm env set APP {variable}_URL`, and {variable}_HOST, _PORT, _LOGIN and _PASSWORD if the \
                 application reads those"
            ));
        }
    };

    let mut database = Database::new(name, plugin, reason);
    database.set_parts(&format!("{variable}_"), &["LOGIN", "PASSWORD"]);
    database.set(&format!("{variable}_URL"), "{protocol}://{username}:{password}@{hostname}:{port}");
    if plugin != REDIS && plugin != MONGODB {
        database.set(&format!("{variable}_DATABASE"), "{database}");
        draft.warn(format!(
            "{reason}: the application cannot create databases in `{name}`: \
             let it use the one that {variable}_DATABASE names"
        ));
    }
    draft.databases.push(database);
}
