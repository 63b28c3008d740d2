//! Users and programs: who has access, what they may do, and who changed what.

pub(crate) mod accounts;
mod administrators;
mod changes;
mod holder;
mod rights;
mod scope;
pub(crate) mod second_factor;
pub(crate) mod sessions;
pub(crate) mod ssh_keys;
pub(crate) mod tokens;

pub use self::holder::Holder;
pub use self::rights::Rights;
pub use self::sessions::{Claims, Proof};
pub use self::tokens::{ADMINISTRATOR, TokenList};
pub use accounts::Grantee;
