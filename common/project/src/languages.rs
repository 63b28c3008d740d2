//! The languages, with their versions, builds and servers.

pub(crate) mod build_caches;
pub(crate) mod deno;
pub(crate) mod dotnet;
pub(crate) mod elixir;
pub(crate) mod go;
pub(crate) mod java;
pub(crate) mod members;
pub(crate) mod node;
pub(crate) mod php;
pub(crate) mod python;
pub(crate) mod ruby;
pub(crate) mod rust;
pub(crate) mod static_site;
pub(crate) mod version;
