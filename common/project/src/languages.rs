//! The languages, with their versions, packages, frameworks and workspaces.

pub(crate) mod build_caches;
pub(crate) mod deno;
pub(crate) mod dependencies;
pub(crate) mod dotnet;
pub(crate) mod elixir;
pub(crate) mod frameworks;
pub(crate) mod go;
pub(crate) mod java;
pub(crate) mod members;
pub(crate) mod node;
pub(crate) mod php;
pub(crate) mod python;
pub(crate) mod ruby;
pub(crate) mod rust;
pub(crate) mod static_site;
pub(crate) mod uv_workspace;
pub(crate) mod version;
pub(crate) mod workspace;
