//! A real registry on the loopback interface, and images that `buildah` builds from BusyBox.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Result, ensure};
use integration::eventually;
use tempfile::TempDir;
use testing::{need, require};
use tokio::process::{Child, Command};

/// The user `ci` with the password `open-sesame`, hashed with bcrypt.
const USERS: &str = "ci:$2y$04$6iNfWWU.RGhSW3am4SGWEuwqUnWXSW4BoySbJ1idtt94K1DtP4LJS\n";

/// The image `busybox:1`, which has a user `www`.
const BASE: &str = r#"FROM scratch
COPY busybox /bin/busybox
RUN ["/bin/busybox", "--install", "/bin"]
RUN mkdir -p /etc /tmp && chmod 1777 /tmp && echo root:x:0:0::/root:/bin/sh > /etc/passwd && echo www:x:999:999::/srv:/bin/sh >> /etc/passwd
"#;

/// A registry, until it is dropped.
pub(crate) struct Registry {
    pub(crate) host: String,
    directory: TempDir,
    _server: Child,
}

impl Registry {
    /// Starts a private registry that has `busybox:1`.
    pub(crate) async fn start() -> Result<Self> {
        require(&[need::ROOT, need::REGISTRY, need::BUILDAH, need::BUSYBOX, need::NFTABLES]);
        let directory = tempfile::tempdir()?;
        let root = directory.path();
        fs::write(root.join("users"), USERS)?;
        fs::create_dir(root.join("context"))?;
        fs::copy("/bin/busybox", root.join("context/busybox"))?;

        let settings = "storage: {filesystem: {rootdirectory: blobs}}\nauth: {htpasswd: {realm: test, path: users}}";
        let registry = Self::spawn(directory, settings).await?;
        registry.push("library/busybox:1", BASE).await?;
        Ok(registry)
    }

    /// Starts a public registry with the images in an existing storage.
    pub(crate) async fn serve(storage: &Path) -> Result<Self> {
        require(&[need::REGISTRY]);
        let storage = storage.display();
        let settings = format!("storage: {{filesystem: {{rootdirectory: '{storage}'}}}}");
        Self::spawn(tempfile::tempdir()?, &settings).await
    }

    async fn spawn(directory: TempDir, settings: &str) -> Result<Self> {
        let root = directory.path();
        let host = testing::reserved_address().to_string();
        let settings = format!("version: 0.1\nhttp: {{addr: '{host}'}}\n{settings}\n");
        fs::write(root.join("registry.yml"), settings)?;

        let server = Command::new("docker-registry")
            .args(["serve", "registry.yml"])
            .current_dir(root)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        eventually("the registry listens", || async { tokio::net::TcpStream::connect(&host).await.ok() }).await?;
        Ok(Self { host, directory, _server: server })
    }

    /// Builds an image and pushes it. `FROM library/busybox:1` names the base.
    pub(crate) async fn push(&self, name: &str, dockerfile: &str) -> Result<()> {
        let root = self.directory.path();
        fs::write(root.join("context/Dockerfile"), dockerfile)?;

        let target = format!("docker://{}/{name}", self.host);
        let build = ["build", "--layers", "--isolation=chroot", "--format=docker", "--tag", name, "context"];
        let push = ["push", "--tls-verify=false", "--creds=ci:open-sesame", name, &target];
        for words in [&build[..], &push] {
            let output = Command::new("buildah")
                .arg("--root")
                .arg(root.join("storage"))
                .arg("--runroot")
                .arg(root.join("run"))
                .arg("--storage-driver=vfs")
                .args(words)
                .current_dir(root)
                .output()
                .await?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(())
    }
}
