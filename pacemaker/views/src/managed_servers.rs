//! Views of managed servers: their settings, their sleep, servers in an image, and servers whose programs are missing.

pub mod images;
pub mod programs;
pub mod settings;
pub mod sleep;
