//! Views and checks of releases: their source (`deploy`), their settings (`overrides`, `required`, `reveal`), and their
//! share of the visitors (`weights`).

pub mod overrides;
pub mod required;
pub mod reveal;
pub mod source;
pub mod weights;
