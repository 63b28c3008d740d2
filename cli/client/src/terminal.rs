//! Reading what users type, and printing results and progress.

pub(crate) mod browser;
pub(crate) mod confirm;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod session;
pub(crate) mod suggestion;
pub(crate) mod text_file;
pub(crate) mod value;
