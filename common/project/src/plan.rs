//! The plan for a project: its draft, and the rules that apply to it.

pub(crate) mod draft;
pub(crate) mod rules;
