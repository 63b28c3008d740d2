//! Releases of a Django shop are rehearsed on copies of its data, and its recovery is proven.
//!
//! `shop/` is the application, and each folder in `releases/` has the files that one release changes. `project` puts
//! them together, and `production` deploys the shop with its data.

mod evidence;
mod kills;
mod production;
pub(crate) mod project;
mod proofs;
mod verdicts;
