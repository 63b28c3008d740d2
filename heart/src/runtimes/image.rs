//! `paasmaker.runtime.image`: a container image.

use std::path::Path;

use common::application::image::Capability;
use common::instance::Failure;
use common::manifest::runtime;

use super::{Runtime, Start, Versions};

/// Leaves the program to `crate::packages::image`, which knows the image's configuration.
#[derive(Debug)]
pub(super) struct Image;

impl Runtime for Image {
    fn name(&self) -> &'static str {
        runtime::IMAGE
    }

    fn versions(&self) -> Versions {
        Versions::BuiltIn(Capability::Images.version())
    }

    fn arguments(&self, _: &Start<'_>, _: Option<&Path>) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }
}
