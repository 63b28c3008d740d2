//! Reading what users type, and printing results and progress.

pub(crate) mod background;
pub mod browser;
pub mod confirm;
pub(crate) mod data;
pub mod output;
pub mod progress;
pub(crate) mod session;
pub mod suggestion;
pub(crate) mod text_file;
pub mod value;
