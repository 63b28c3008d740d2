//! A cache never changes the result: after each random change of a project, its running release has the same paths,
//! contents, modes and owners as that of a new application. `PM_TEST_SEED` chooses the changes.

mod shapes;

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use fastrand::Rng;
use integration::DevProcess;
use testing::rounds;

use crate::support::pm_line;

const MANIFEST: &str = r"
manifest: {format: 1}
application:
  name: shop
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - cached packages lock resolved -- bash install.sh
            - restore_cache .compiled; mkdir -p .compiled; date +%N >> .compiled/runs; save_cache .compiled
            - (cd packages; bash ../patch.sh 2> /dev/null || true)
            - find src -type f -size -2 -print0 | sort -z | xargs -0r cat > bundle
            - cached --observed -- sh -c 'mkdir new; cp -R src/a packages/first/lib new; mv new copied; true'
            - bash make.sh
            - bash patch-source.sh 2> /dev/null || true
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: .}}
";

/// Installs the packages that `lock` names, with their versions.
const INSTALL: &str = r#"while read -r name version; do
    mkdir -p "packages/$name/lib" "packages/$name/empty"
    echo "$version" | tee "packages/$name/lib/code" > "packages/$name/run"
    chmod +x "packages/$name/run"
    ln "packages/$name/run" "packages/$name/same"
    ln -s lib/code "packages/$name/main"
done < lock
sort lock > resolved
"#;

/// Like Make and Cargo, compiles a file only if it is newer than its result in the cache.
const MAKE: &str = r#"find src -type f | sort | while read -r file; do
    object=$XDG_CACHE_HOME/object-$(echo "$file" | sha256sum | cut -c -32)
    if [ "$file" -nt "$object" ]; then sha256sum "$file" > "$object"; fi
    cat "$object"
done > program
"#;

/// What the later commands of a build do to the installed package `$name`.
const PATCHES: [&str; 8] = [
    "time=$(stat -c %y $name/lib/code); echo X > $name/lib/code; touch -d \"$time\" $name/lib/code",
    "echo more >> $name/run",
    "echo generated > $name/lib/generated",
    "chmod 700 $name/lib $name/lib/code",
    "rm -r $name",
    "mv $name $name.moved",
    "rm -r $name/lib; ln -s empty $name/lib",
    "rm $name/main; mkdir $name/main; touch $name/main/index",
];
/// Commands that tamper with the source at the end of a build. The next build must not see their changes.
const SOURCE_PATCHES: [&str; 6] = [
    "for file in stable/*; do time=$(stat -c %y $file); printf X 1<> $file; touch -d \"$time\" $file; done",
    "chmod 700 stable stable/*",
    "mv stable/first swap; mv stable/second stable/first; mv swap stable/second",
    "rm -r stable; ln -s src stable",
    "mkdir stable/generated; touch stable/generated/file",
    "true",
];
const PACKAGES: [&str; 3] = ["first", "second", "third"];

/// Base images with the same paths, but other contents, owners and kinds of files.
const BASE_IMAGES: [&str; 2] = [
    "FROM library/busybox:1\nRUN mkdir -p /site/base/old && echo 1 > /site/base/file && touch /site/base/old/file\n",
    "FROM acme/base:0\nRUN rm -r /site/base/old && echo 2 > /site/base/old && chown 33:44 /site/base/file\n",
];

/// The size of the large files, which spread the project over several parts.
const LARGE_BYTES: usize = 2 << 20;

fn seed() -> Result<u64> {
    Ok(std::env::var("PM_TEST_SEED").map_or(Ok(1), |seed| seed.parse())?)
}

/// A project that changes at random.
struct Project {
    root: PathBuf,
    random: Rng,
    /// The files in `src`.
    files: Vec<PathBuf>,
    /// The seed and the changes so far, for the message of a failure.
    history: Vec<String>,
}

impl Project {
    fn new(root: PathBuf) -> Result<Self> {
        let seed = seed()?;
        let history = vec![format!("PM_TEST_SEED={seed}")];
        let mut project = Self { root, random: Rng::with_seed(seed), files: Vec::new(), history };

        for size in [LARGE_BYTES, LARGE_BYTES, LARGE_BYTES, 0, 10, 10, 10, 20, 20, 20] {
            project.add_file(size)?;
        }
        Ok(project)
    }

    fn write(&mut self, name: &str, text: &str) -> Result<()> {
        self.history.push(format!("{name}: {text:?}"));
        Ok(fs::write(self.root.join(name), text)?)
    }

    /// A path that is new, in a directory that may exist.
    fn new_path(&mut self) -> Result<PathBuf> {
        let directory = self.root.join("src").join(["", "a", "a/b", "a.b", "c d", "é"][self.random.usize(..6)]);
        fs::create_dir_all(&directory)?;
        Ok(directory.join(self.random.u32(..).to_string()))
    }

    fn fill(&mut self, path: &Path, size: usize) -> Result<()> {
        let mut content = vec![0; size];
        self.random.fill(&mut content);
        Ok(fs::write(path, content)?)
    }

    fn add_file(&mut self, size: usize) -> Result<()> {
        let path = self.new_path()?;
        self.fill(&path, size)?;
        self.files.push(path);
        Ok(())
    }

    fn change_sources(&mut self) -> Result<()> {
        for _ in 0..3 {
            let path = self.files.swap_remove(self.random.usize(..self.files.len()));
            let change = self.change_file(&path)?;
            self.history.push(format!("{change} {}", path.strip_prefix(&self.root)?.display()));
            if path.is_file() {
                self.files.push(path);
            }
        }
        Ok(())
    }

    /// Returns the kind of the change.
    fn change_file(&mut self, path: &Path) -> Result<&'static str> {
        let metadata = path.metadata()?;
        match self.random.u8(..6) {
            0 => {
                self.fill(path, usize::try_from(metadata.len())?)?;
                File::open(path)?.set_modified(metadata.modified()?)?;
                Ok("edit, with the same size and time,")
            }
            1 => {
                let size = self.random.usize(..100);
                self.fill(path, size)?;
                Ok("edit")
            }
            2 => {
                fs::remove_file(path)?;
                self.add_file(10)?;
                Ok("add a file, and delete")
            }
            3 => {
                let target = self.new_path()?;
                fs::rename(path, &target)?;
                self.files.push(target);
                Ok("rename")
            }
            4 => {
                fs::remove_file(path)?;
                fs::create_dir(path)?;
                self.fill(&path.join("index"), 10)?;
                self.files.push(path.join("index"));
                Ok("make a directory of")
            }
            _ => {
                fs::set_permissions(path, Permissions::from_mode(metadata.permissions().mode() ^ 0o111))?;
                Ok("change the mode of")
            }
        }
    }

    /// There are only four lock files, so that earlier ones return.
    fn change_lock_file(&mut self) -> Result<()> {
        let lock = format!("first 1\nsecond {}\n{}", self.random.u8(..2), ["", "third 1\n"][self.random.usize(..2)]);
        self.write("lock", &lock)
    }

    fn change_patches(&mut self) -> Result<()> {
        let patches = PACKAGES.map(|name| format!("name={name}; {}\n", PATCHES[self.random.usize(..PATCHES.len())]));
        self.write("patch.sh", &patches.concat())?;

        let source_patch = SOURCE_PATCHES[self.random.usize(..SOURCE_PATCHES.len())];
        self.write("patch-source.sh", source_patch)
    }

    async fn deploy(&self, dev: &DevProcess, name: &str) -> Result<()> {
        dev.pm(&["deploy", &self.root.to_string_lossy(), "--as", name]).await?.success()?;
        Ok(())
    }

    /// Deploys the project as `shop` and as a new application, and returns the listing that both must have.
    async fn deploy_and_compare(&self, dev: &DevProcess, step: usize, listing: &str) -> Result<String> {
        let fresh = format!("fresh-{step}");
        self.deploy(dev, "shop").await?;
        self.deploy(dev, &fresh).await?;

        let expected = run_in_release(dev, &fresh, listing).await?;
        assert!(expected.contains("src/"), "{expected}");
        assert_eq!(run_in_release(dev, "shop", listing).await?, expected, "after {:#?}", self.history);
        pm_line(dev, &format!("delete {fresh} --yes")).await?;
        Ok(expected)
    }
}

/// A script that describes the files of a directory. `owner` is a format of `stat`. The manifest has the application's
/// name, so it differs.
fn listing(directory: &str, owner: &str) -> String {
    format!(
        "cd {directory} && find . ! -name manifest.yml -exec stat -c '%N %F %a {owner}' {{}} + | sort && \
         find . -type f ! -name manifest.yml -exec sha256sum {{}} + | sort"
    )
}

async fn run_in_release(dev: &DevProcess, application: &str, script: &str) -> Result<String> {
    let id = dev.instances(application).await?.first().context("it has an instance")?.id.to_string();
    Ok(dev.pm(&["exec", &id, "--", "sh", "-c", script]).await?.success()?.stdout)
}

#[tokio::test]
async fn cache_never_changes_an_image() -> Result<()> {
    let (dev, registry) = crate::images::cluster().await?;
    for (tag, dockerfile) in BASE_IMAGES.iter().enumerate() {
        registry.push(&format!("acme/base:{tag}"), dockerfile).await?;
    }
    let mut project = Project::new(dev.directory().join("project"))?;
    let listing = listing("/site", "%u:%g");

    for step in 0..rounds(3, 3, 30) {
        // Every other step keeps the base image.
        let base = step / 2 % BASE_IMAGES.len();
        let owner = project.random.u8(..2);
        let dockerfile = format!(
            "FROM acme/base:{base}\nCOPY --chown={owner}:0 src /site/src\nEXPOSE 80\nCMD exec httpd -f -p 80 -h /site\n"
        );
        project.write("Dockerfile", &dockerfile)?;
        project.change_sources()?;

        project.deploy_and_compare(&dev, step, &listing).await?;
    }
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn cache_never_changes_the_result_or_an_earlier_release() -> Result<()> {
        let dev = DevProcess::start().await?;
        let mut project = Project::new(dev.directory().join("project"))?;
        fs::write(project.root.join("manifest.yml"), MANIFEST)?;
        fs::write(project.root.join("install.sh"), INSTALL)?;
        fs::write(project.root.join("make.sh"), MAKE)?;
        fs::create_dir(project.root.join("stable"))?;
        for name in ["stable/first", "stable/second"] {
            project.fill(&project.root.join(name), LARGE_BYTES)?;
        }
        project.write("src/main", "correct")?;
        let listing = listing(".", "%U:%G");

        let mut last = String::new();
        for step in 0..rounds(5, 12, 200) {
            if step % 3 == 0 {
                project.change_lock_file()?;
            }
            project.change_patches()?;
            project.change_sources()?;

            last = project.deploy_and_compare(&dev, step, &listing).await?;
        }

        project.write("src/main", "mistake")?;
        project.deploy(&dev, "shop").await?;
        pm_line(&dev, "rollback shop").await?;
        assert_eq!(run_in_release(&dev, "shop", &listing).await?, last);

        // The cache still has the result of the mistake, so the reverted file must be newer than that result.
        pm_line(&dev, "restart shop").await?;
        project.write("src/main", "correct")?;
        project.deploy(&dev, "shop").await?;
        assert_eq!(run_in_release(&dev, "shop", &listing).await?, last);
        dev.mark_passed();
        Ok(())
    }
}
