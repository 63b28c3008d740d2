//! The Debian package that `scripts/package` builds works on a machine that has nothing else of ours.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use integration::{DevOptions, DevProcess, eventually, pm_program};
use testing::{need, require};

use crate::support::body;

/// The manual, as the package installs it.
const MANUAL: &str = "usr/share/doc/paasmaker";

/// Runs a command that must succeed, and returns its standard output.
fn output_of(command: &mut Command) -> Result<String> {
    let Output { status, stdout, stderr } = command.output().with_context(|| format!("running {command:?}"))?;
    let stdout = String::from_utf8_lossy(&stdout);
    let stderr = String::from_utf8_lossy(&stderr);
    ensure!(status.success(), "{command:?} ended with {status}\n{stdout}\n{stderr}");
    Ok(stdout.into_owned())
}

/// Packages the `pm` under test, without compression: compressing an unoptimized program takes a minute.
fn build_package(directory: &Path) -> Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/package");
    let path = output_of(
        Command::new(script).arg(directory).env("PM_PROGRAM", pm_program()?).env("DPKG_DEB_COMPRESSOR_TYPE", "none"),
    )?;
    Ok(path.trim_end().into())
}

/// Unpacks a package into a directory, as installing it does into `/`.
fn unpack(package: &Path, root: &Path) -> Result<()> {
    output_of(Command::new("dpkg-deb").arg("-x").args([package, root])).map(|_| ())
}

#[tokio::test]
async fn installed_package_serves_an_application() -> Result<()> {
    require(&[need::DPKG, need::MAN]);
    let directory = tempfile::tempdir()?;
    let root = directory.path().join("root");
    unpack(&build_package(directory.path())?, &root)?;

    let dev = DevProcess::start_with(DevOptions {
        program: Some(root.join("usr/bin/pm")),
        deploy: Some(root.join(MANUAL).join("manifests/hello")),
        ..DevOptions::default()
    })
    .await?;

    let page = eventually("the sample answers", || async { body(&dev, "hello").await.ok() }).await?;
    assert!(page.contains("<html"), "{page}");
    dev.pm(&["status", "hello"]).await?.success()?;
    dev.mark_passed();
    Ok(())
}

#[test]
fn package_installs_the_unit_file_config_docs_and_completions() -> Result<()> {
    require(&[need::DPKG, need::MAN]);
    let directory = tempfile::tempdir()?;
    let root = directory.path().join("root");
    unpack(&build_package(directory.path())?, &root)?;
    let text = |path: &str| fs::read_to_string(root.join(path)).with_context(|| path.to_owned());

    let unit = text("usr/lib/systemd/system/paasmaker.service")?;
    let value = |key: &str| unit.lines().find_map(|line| line.strip_prefix(key));
    let program = value("ExecStart=/").and_then(|line| line.split(' ').next());
    let manual = value("Documentation=file:/");
    for path in [program, manual] {
        let path = root.join(path.context("the unit names a file")?);
        assert!(path.is_file(), "{}", path.display());
    }

    let pages = root.join("usr/share/man/man1");
    let rendered = output_of(
        Command::new("man")
            .args(["--warnings", "--local-file"])
            .args(["pm.1.gz", "pm-deploy.1.gz", "pm-cluster-init.1.gz"])
            .current_dir(pages)
            .env("MANWIDTH", "120"),
    )?;
    for part in ["pm-rollback(1)", "--no-promote", "--watch-window"] {
        assert!(rendered.contains(part), "{part} is missing in {rendered}");
    }

    for (path, part) in [
        ("usr/share/bash-completion/completions/pm", "complete -F"),
        ("usr/share/zsh/vendor-completions/_pm", "#compdef pm"),
        ("usr/share/fish/vendor_completions.d/pm.fish", "complete -c pm"),
        ("etc/needrestart/conf.d/paasmaker.conf", "override_rc"),
        ("usr/share/doc/paasmaker/copyright", "Apache"),
        ("usr/share/doc/paasmaker/README.md", "# Paasmaker"),
        ("etc/paasmaker/paasmaker.yml", "data_dir: /var/lib/paasmaker"),
    ] {
        assert!(text(path)?.contains(part), "{path}");
    }
    Ok(())
}

#[test]
fn package_builds_are_reproducible() -> Result<()> {
    require(&[need::DPKG, need::MAN]);
    let directory = tempfile::tempdir()?;

    let packages = ["a", "b"].map(|name| build_package(&directory.path().join(name)));

    let [first, second] = packages;
    let first = fs::read(first?)?;
    let second = fs::read(second?)?;
    assert!(first == second, "the packages differ");
    Ok(())
}

#[test]
fn backtrace_of_a_stripped_program_has_names_next_to_its_own_symbols_only() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = |name: &str| directory.path().join(name);
    let release = |function: &str| {
        fs::write(path("main.rs"), format!("fn {function}() {{ panic!() }} fn main() {{ {function}() }}"))?;
        output_of(Command::new("rustc").arg("-Cstrip=debuginfo").arg(path("main.rs")).arg("-o").arg(path("built")))?;
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/split-symbols");
        output_of(Command::new(script).args([path("built"), path("pm-linux-any")]))
    };
    let backtrace = |program: &str| -> Result<String> {
        Ok(String::from_utf8(Command::new(path(program)).env("RUST_BACKTRACE", "1").output()?.stderr)?)
    };

    release("first_function")?;
    fs::rename(path("pm-linux-any"), path("pm"))?;
    let with_symbols = backtrace("pm")?;
    release("second_function")?;
    let with_other_symbols = backtrace("pm")?;

    assert!(with_symbols.contains("main::first_function"), "{with_symbols}");
    assert!(!with_other_symbols.contains("_function"), "{with_other_symbols}");
    assert!(with_other_symbols.contains("main.rs:1"), "{with_other_symbols}");
    Ok(())
}

#[test]
fn the_installer_replaces_pm_only_with_a_program_that_has_the_right_checksum() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let downloads = directory.path().join("downloads");
    let bin = directory.path().join("my bin");
    let program = downloads.join(format!("pm-linux-{}", std::env::consts::ARCH));
    fs::create_dir(&downloads)?;
    fs::copy(pm_program()?, &program)?;
    fs::write(downloads.join("pm-linux-other"), "for another architecture")?;
    let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/release");
    output_of(Command::new(release).arg("--index").arg(&downloads))?;
    let mut install = Command::new(downloads.join("install.sh"));
    install.env("PM_INSTALL_DIR", &bin);

    let installed = output_of(&mut install)?;
    fs::write(&program, "#!/bin/sh\necho pm 9\n")?;
    let refused = output_of(&mut install).err().context("it is refused")?;

    let version = output_of(Command::new(bin.join("pm")).arg("--version"))?;
    assert!(installed.contains(version.trim_end()), "{installed}");
    assert!(refused.to_string().contains("wrong checksum"), "{refused}");
    assert!(bin.join("pm-downloads/pm-linux-other").is_file());
    assert_eq!(fs::read_dir(&bin)?.count(), 2);
    Ok(())
}

#[test]
fn the_installer_installs_nothing_if_it_gets_an_argument() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let downloads = directory.path();
    let program = downloads.join(format!("pm-linux-{}", std::env::consts::ARCH));
    fs::write(program, "#!/bin/sh\necho pm\n")?;
    let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/release");
    output_of(Command::new(release).arg("--index").arg(downloads))?;
    let bin = downloads.join("bin");
    let install = |argument: &str| {
        output_of(Command::new(downloads.join("install.sh")).arg(argument).env("PM_INSTALL_DIR", &bin))
    };

    let help = install("--help")?;
    let refused = install("--prefix=/opt").err().context("it is refused")?;

    assert!(help.contains("PM_INSTALL_DIR"), "{help}");
    assert!(refused.to_string().contains("takes no arguments"), "{refused}");
    assert!(!bin.exists());
    Ok(())
}

#[test]
fn the_installer_takes_the_client_on_a_mac() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let downloads = directory.path();
    for name in ["pm-linux-aarch64", "pm-macos-arm64"] {
        fs::write(downloads.join(name), format!("#!/bin/sh\necho {name}\n"))?;
    }
    let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/release");
    output_of(Command::new(release).arg("--index").arg(downloads))?;
    let as_on_a_mac = r#"uname() { if [ "$1" = -s ]; then echo Darwin; else echo arm64; fi; }; . "$0""#;

    let installed = output_of(
        Command::new("sh")
            .args(["-c", as_on_a_mac])
            .arg(downloads.join("install.sh"))
            .env("PM_INSTALL_DIR", downloads.join("bin")),
    )?;

    assert!(installed.contains("Installed pm-macos-arm64"), "{installed}");
    Ok(())
}

/// Y1
#[test]
fn release_for_servers_is_built_and_installed_with_the_tools_of_a_mac() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let manifest_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let script = manifest_dir.join("tests/it/packaging/mac.sh");

    output_of(Command::new("bash").arg(script).arg(manifest_dir.join("..")).current_dir(directory.path()))?;

    assert!(directory.path().join("my bin/pm-downloads/pm-linux-aarch64").is_file());
    Ok(())
}
