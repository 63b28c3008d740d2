//! The files that a project has for other platforms.

pub(crate) mod app_json;
pub(crate) mod aptfile;
pub(crate) mod crontab;
pub(crate) mod declarations;
mod described_crons;
pub(crate) mod dotcloud;
pub(crate) mod procfile;
mod reader;
pub(crate) mod supervisord;
pub(crate) mod thirty_loops;
pub(crate) mod vercel;
