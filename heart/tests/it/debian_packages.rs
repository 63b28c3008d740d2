//! Toolchains use only packages that Debian has signed. The cases are in `debian_packages.py`.

use std::path::Path;
use std::process::Command;

use testing::{need, require};

fn assert_cases_pass(class: &str) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/debian_packages.py");

    let output = Command::new("python3").arg(script).arg(class).output().unwrap();

    let report = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{report}");
}

#[test]
fn node_with_gpgv_accepts_only_signed_packages() {
    require(&[need::GPG, need::DPKG, need::GPGV]);
    assert_cases_pass("Gpgv");
}

#[test]
fn node_with_sqv_accepts_only_signed_packages() {
    require(&[need::GPG, need::DPKG, need::SQV]);
    assert_cases_pass("Sqv");
}

#[test]
fn node_with_apt_accepts_only_signed_packages() {
    require(&[need::GPG, need::DPKG, need::APT]);
    assert_cases_pass("Apt");
}
