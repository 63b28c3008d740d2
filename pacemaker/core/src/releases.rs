//! Releases: a version with the settings that it runs with.
//!
//! Each release is a separate [`Version`](crate::records::applications::Version) that repeats the deployed version, so
//! it is started, checked, routed, kept warm and rolled back like any other version.

pub(crate) mod change;
mod overrides;
mod required;
pub(crate) mod reveal;
mod settings;
mod untouched;

pub use self::change::SettingChanges;
pub use self::reveal::SealedVariables;
pub(crate) use self::settings::apply_settings;
