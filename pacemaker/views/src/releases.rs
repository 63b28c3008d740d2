//! Views and checks of releases: their source and plan (`source`, `plan`), their settings (`imports`, `overrides`,
//! `required`), and their share of the visitors (`weights`).

pub mod imports;
pub mod overrides;
pub mod plan;
pub mod required;
pub mod source;
pub mod weights;
