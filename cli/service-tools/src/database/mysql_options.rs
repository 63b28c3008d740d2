//! The private file of options from which MySQL's programs read their password.
//!
//! The programs of MariaDB 11.4 and later verify the server's certificate if they are given a password. That refuses
//! every server without TLS, and the certificate that MySQL generates. With the password in `MYSQL_PWD`, they verify
//! only if the node's settings ask for it, but otherwise warn of a passwordless login. This file has the same effect
//! without the warning.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use rustix::fs::{MemfdFlags, memfd_create};

/// The programs that read the file. Each also has its own group in the node's settings.
const PROGRAMS: [&str; 2] = ["mysql", "mysqldump"];
/// Parts of the options that decide about verification: the switch, an authority, and a fingerprint.
const VERIFICATION_OPTIONS: [&str; 3] = ["ssl-v", "ssl-ca", "ssl-fp"];
/// MySQL's programs do not know this option, and skip its group.
const WITHOUT_VERIFICATION: &str = "[client-mariadb]\nssl-verify-server-cert=0\n";

/// The use of TLS that a URL asks for, as in MySQL's option `--ssl-mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TlsMode {
    Disabled,
    Preferred,
    Required,
    VerifyAuthority,
    VerifyIdentity,
}

impl TlsMode {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let modes = [Self::Disabled, Self::Preferred, Self::Required, Self::VerifyAuthority, Self::VerifyIdentity];
        modes.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(text))
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Disabled => "DISABLED",
            Self::Preferred => "PREFERRED",
            Self::Required => "REQUIRED",
            Self::VerifyAuthority => "VERIFY_CA",
            Self::VerifyIdentity => "VERIFY_IDENTITY",
        }
    }
}

/// A file in memory, which the programs inherit. It has no name, so nothing is left if the process is killed.
pub(super) struct OptionsFile(File);

impl OptionsFile {
    /// The file overrides the node's options, so it mentions certificates only if those options are known not to.
    pub(super) fn new(password: &str, node_options: Option<&str>) -> io::Result<Self> {
        let mut file = File::from(memfd_create("options", MemfdFlags::empty())?);
        // The programs ignore a file that everyone may write.
        file.set_permissions(Permissions::from_mode(0o600))?;

        writeln!(file, "[client]\npassword={}", quoted(password))?;
        if node_options.is_some_and(|options| !mentions_verification(options)) {
            file.write_all(WITHOUT_VERIFICATION.as_bytes())?;
        }
        Ok(Self(file))
    }

    /// Turns on TLS, which the programs of MariaDB before 10.10 use only on request. Those of MySQL always try it.
    pub(super) fn with_tls(mut self) -> io::Result<Self> {
        self.0.write_all(b"[client-mariadb]\nssl=1\n")?;
        Ok(self)
    }

    /// Sets the use of TLS, whatever the node's options say. MariaDB's programs have no modes, and always verify the
    /// server's name together with its authority.
    pub(super) fn with_mode(mut self, mode: TlsMode, authority: Option<&str>, search_path: &str) -> io::Result<Self> {
        let version = Command::new(PROGRAMS[0]).arg("--version").env("PATH", search_path).output()?.stdout;
        let verifies = matches!(mode, TlsMode::VerifyAuthority | TlsMode::VerifyIdentity);

        writeln!(self.0, "[client]")?;
        if verifies && let Some(authority) = authority {
            writeln!(self.0, "ssl-ca={}", quoted(authority))?;
        }
        if String::from_utf8_lossy(&version).contains("MariaDB") {
            let encrypts = u8::from(mode != TlsMode::Disabled);
            writeln!(self.0, "ssl-verify-server-cert={}\nssl={encrypts}", u8::from(verifies))?;
        } else {
            writeln!(self.0, "ssl-mode={}", mode.name())?;
        }
        Ok(self)
    }

    /// The argument that names the file. It must be a program's first argument.
    pub(super) fn argument(&self) -> String {
        format!("--defaults-extra-file=/proc/self/fd/{}", self.0.as_raw_fd())
    }
}

fn quoted(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"))
}

/// The options that the programs take from the node's settings; none if an installed program does not list them.
pub(super) fn node_options(search_path: &str) -> Option<String> {
    let mut options = String::new();
    for program in PROGRAMS {
        match Command::new(program).arg("--print-defaults").env("PATH", search_path).output() {
            Ok(output) if output.status.success() => options.push_str(&String::from_utf8_lossy(&output.stdout)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Ok(_) | Err(_) => return None,
        }
    }
    Some(options)
}

/// The programs accept underscores, any case, prefixes such as `loose-`, and shortened names.
fn mentions_verification(options: &str) -> bool {
    let options = options.to_ascii_lowercase().replace('_', "-");
    VERIFICATION_OPTIONS.iter().any(|name| options.contains(name))
}

#[cfg(test)]
mod tests {
    use testing::{need, require};

    use super::*;

    fn arguments_of(program: &str, options: &OptionsFile) -> String {
        let output = Command::new(program).arg(options.argument()).arg("--print-defaults").output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    /// Y12
    #[test]
    fn programs_read_any_password_from_the_file() {
        require(&[need::MARIADB]);
        let password = " a\\b\"c#d'e\nf ";
        let options = OptionsFile::new(password, Some("--socket=/run/mysqld/mysqld.sock")).unwrap();

        for program in PROGRAMS {
            let arguments = arguments_of(program, &options);

            assert!(arguments.contains(&format!("--password={password} --ssl-verify-server-cert=0")), "{arguments}");
        }
    }

    /// Y12
    #[test]
    fn file_does_not_weaken_a_verification_that_the_node_asks_for() {
        require(&[need::MARIADB]);
        let settings = [
            Some("--ssl-verify-server-cert"),
            Some("--loose_ssl_verify_server_cert=ON"),
            Some("--ssl-ca=/etc/mysql/authority.pem"),
            Some("--ssl-capath=/etc/ssl/certs"),
            Some("--ssl-fplist=/etc/mysql/fingerprints"),
            None,
        ];

        for setting in settings {
            let arguments = arguments_of("mysql", &OptionsFile::new("secret", setting).unwrap());

            assert!(arguments.contains("--password=secret"), "{arguments}");
            assert!(!arguments.contains("--ssl-verify-server-cert=0"), "{setting:?}: {arguments}");
        }
    }
}
