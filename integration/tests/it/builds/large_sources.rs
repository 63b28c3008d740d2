//! A source of several parts is neither packed nor copied again as a whole.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use integration::DevProcess;

use crate::support::body;

/// The page has the edited line, and then the identity of the build's copy of an unchanged file.
const MANIFEST: &str = r"
manifest: {format: 1}
application:
  name: shop
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - (cat line; stat -c '%i %z' library) > index.html
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: .}}
";

/// Enough for a part of its own.
const LIBRARY_BYTES: usize = 2 << 20;

fn write_project(directory: &Path, library_byte: u8) -> Result<()> {
    fs::write(directory.join("manifest.yml"), MANIFEST)?;
    Ok(fs::write(directory.join("library"), vec![library_byte; LIBRARY_BYTES])?)
}

/// Deploys with a new line, and returns the identity of the library in the build.
async fn deploy(dev: &DevProcess, directory: &Path, line: &str, flags: &[&str]) -> Result<String> {
    fs::write(directory.join("line"), line)?;
    dev.pm(&[&["deploy", &*directory.to_string_lossy()], flags].concat()).await?.success()?;

    let page = body(dev, "shop").await?;
    Ok(page.strip_prefix(line).with_context(|| format!("the page has no `{line}`: {page}"))?.to_owned())
}

fn part_record(dev: &DevProcess) -> Result<PathBuf> {
    let records = dev.config_home().with_file_name("user-cache/paasmaker/parts");
    Ok(fs::read_dir(records)?.next().context("the client has recorded its parts")??.path())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn unchanged_file_is_copied_again_only_for_a_clean_build() -> Result<()> {
        let dev = DevProcess::start().await?;
        let source = tempfile::tempdir()?;
        write_project(source.path(), 1)?;

        let first = deploy(&dev, source.path(), "first", &[]).await?;
        let second = deploy(&dev, source.path(), "second", &[]).await?;
        let clean = deploy(&dev, source.path(), "clean", &["--clean"]).await?;

        assert_eq!(second, first);
        assert_ne!(clean, first);
        dev.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn remembered_part_that_the_cluster_lacks_is_packed_after_all() -> Result<()> {
        let (dev, other) = tokio::try_join!(DevProcess::start(), DevProcess::start())?;
        let source = tempfile::tempdir()?;
        write_project(source.path(), 1)?;
        deploy(&dev, source.path(), "first", &[]).await?;
        write_project(source.path(), 2)?;
        deploy(&other, source.path(), "elsewhere", &[]).await?;

        fs::copy(part_record(&other)?, part_record(&dev)?)?;
        deploy(&dev, source.path(), "second", &[]).await?;

        let id = dev.instances("shop").await?.first().context("it has an instance")?.id.to_string();
        let start = dev.pm(&["exec", &id, "--", "head", "-c", "1", "library"]).await?.success()?.stdout;
        assert_eq!(start, "\u{2}");
        dev.mark_passed();
        other.mark_passed();
        Ok(())
    }
}
