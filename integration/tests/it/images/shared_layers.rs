//! The releases of an image share the layers that did not change.

use std::fs;

use anyhow::{Result, ensure};

use super::buildkit;
use crate::parts::{LARGE_BYTES, inodes, stored_bytes, write_large_file};
use crate::support::{body, pm_line};

#[tokio::test]
async fn image_is_unpacked_once_for_all_releases_that_have_its_layer() -> Result<()> {
    const DOCKERFILE: &str = r#"FROM scratch
COPY busybox large /bin/
COPY index.html /srv/
EXPOSE 80
CMD ["/bin/busybox", "httpd", "-f", "-h", "/srv"]
"#;
    let dev = buildkit::cluster().await?;
    let source = tempfile::tempdir()?;
    fs::write(source.path().join("Dockerfile"), DOCKERFILE)?;
    fs::copy("/bin/busybox", source.path().join("busybox"))?;
    write_large_file(&source.path().join("large"))?;

    let mut sizes = Vec::new();
    for page in ["1", "2"] {
        fs::write(source.path().join("index.html"), page)?;
        dev.pm(&["deploy", "--name", "shop", &source.path().display().to_string()]).await?.success()?;
        assert_eq!(body(&dev, "shop").await?, page);
        sizes.push(stored_bytes(&dev)?);
    }

    ensure!(sizes[1] < sizes[0] + LARGE_BYTES / 4, "{sizes:?}");
    let inodes = inodes(&dev, "bin/large")?;
    ensure!(inodes.len() == 2 && inodes[0] == inodes[1], "{inodes:?}");
    pm_line(&dev, "rollback shop").await?.success()?;
    assert_eq!(body(&dev, "shop").await?, "1");
    dev.mark_passed();
    Ok(())
}
