//! The parsers of files that several subjects read.

pub(crate) mod dockerfile;
pub(crate) mod document;
pub(crate) mod ini;
pub(crate) mod toml;
