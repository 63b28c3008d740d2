//! The `sendmail` of applications, which PHP's `mail()` runs too. It hands a message to the server in `SMTP_URL`.
//!
//! There is no queue, so the application learns of each failure. The last failure also leaves an empty file in the
//! temporary directory, which the heart reports.

mod message;

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use common::assignment::{MailFailure, SMTP_VARIABLE};
use common::launch::quoted;
use common::manifest::runtime::PHP;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncTransport as _, Tokio1Executor};
use node::mail::{self, MailLogin};
use percent_encoding::percent_decode_str;
use reqwest::Url;

use self::message::{Mail, Options};
use crate::machine::directories::WorkDirectory;
use crate::process::kind::AssignedProcess;
use crate::runtimes::write_command;
use crate::sandbox::{COMMANDS, PM};

/// The largest message. Few servers accept half of that.
const MESSAGE_MAX_BYTES: u64 = 64 << 20;
/// The time for the whole delivery. A visitor may be waiting for the page that sends it.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long a failure is reported, unless a later message is sent.
const REPORTED_FOR: Duration = Duration::from_hours(24);

/// The file that stands for each kind of failure.
const MARKERS: [(MailFailure, &str); 2] =
    [(MailFailure::NoServer, ".paasmaker-no-mail-server"), (MailFailure::NotAccepted, ".paasmaker-mail-failed")];

/// The body of `pm sendmail [-t] [-f SENDER] [RECIPIENT…]`, which reads a message from standard input.
pub fn main() -> ExitCode {
    let outcome = match std::env::var(SMTP_VARIABLE) {
        Ok(url) if !url.trim().is_empty() => send(url.trim()).map_err(|reason| (MailFailure::NotAccepted, reason)),
        _ => {
            // PHP takes a closed pipe for another fault. If reading fails, the outcome is the same.
            io::copy(&mut io::stdin(), &mut io::sink()).ok();
            let reason = format!(
                "no mail server is set: run `pm env set APP {SMTP_VARIABLE}`, and enter smtp://USER:PASSWORD@HOST"
            );
            Err((MailFailure::NoServer, reason))
        }
    };

    let failure = outcome.as_ref().err().map(|(failure, _)| *failure);
    let mut lines = Vec::from_iter(outcome.err().map(|(_, reason)| format!("could not send a mail: {reason}")));
    lines.extend(mark(failure).err().map(|error| format!("could not record the outcome for the status: {error}")));
    for line in lines {
        // If standard error is closed, there is still the exit code.
        writeln!(io::stderr(), "sendmail: {line}").ok();
    }
    if failure.is_some() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

fn send(url: &str) -> Result<(), String> {
    let mut text = Vec::new();
    io::stdin().take(MESSAGE_MAX_BYTES + 1).read_to_end(&mut text).map_err(|error| error.to_string())?;
    if text.len() as u64 > MESSAGE_MAX_BYTES {
        return Err(format!("it has more than {} MiB", MESSAGE_MAX_BYTES >> 20));
    }

    let invalid = || {
        format!(
            "{SMTP_VARIABLE} is not smtp://USER:PASSWORD@HOST:PORT or smtps://…; escape `/`, `#` and `?` as in `%2F`"
        )
    };
    let url = Url::parse(url).map_err(|_| invalid())?;
    let login = if url.username().is_empty() { MailLogin::Anonymous } else { MailLogin::Password };
    let mut transport = mail::transport(&url, login).ok_or_else(invalid)?;
    if login == MailLogin::Password {
        let [user, password] = [url.username(), url.password().unwrap_or_default()]
            .map(|escaped| percent_decode_str(escaped).decode_utf8_lossy().into_owned());
        transport = transport.credentials(Credentials::new(user, password));
    }

    let mut options = Options::parse(std::env::args().skip(2))?;
    options.forced_sender = url.query_pairs().find(|(name, _)| name == "from").map(|(_, sender)| sender.into_owned());
    let Mail { envelope, text } = Mail::prepare(&text, &options)?;
    let domain = envelope.from().map_or("localhost", |sender| sender.domain()).to_owned();

    let delivery = async {
        let transport = transport.hello_name(ClientId::Domain(domain)).build::<Tokio1Executor>();
        tokio::time::timeout(TIMEOUT, transport.send_raw(&envelope, &text)).await
    };
    let server = url.host_str().unwrap_or_default();
    match host::single_threaded_runtime().map_err(|error| error.to_string())?.block_on(delivery) {
        Ok(sent) => sent.map(drop).map_err(|error| format!("{server}: {error}")),
        Err(_elapsed) => Err(format!("{server} has not accepted it within a minute")),
    }
}

fn mark(failure: Option<MailFailure>) -> io::Result<()> {
    for (kind, name) in MARKERS {
        let marker = std::env::temp_dir().join(name);
        host::remove_file_if_present(&marker)?;
        if failure == Some(kind) {
            fs::write(marker, "")?;
        }
    }
    Ok(())
}

/// The recent failure of an instance's last message.
pub(crate) fn last_failure(directory: &WorkDirectory) -> Option<MailFailure> {
    let age_of = |name: &str| directory.temporary().join(name).symlink_metadata().ok()?.modified().ok()?.elapsed().ok();
    MARKERS.into_iter().find(|(_, name)| age_of(name).is_some_and(|age| age < REPORTED_FOR)).map(|(kind, _)| kind)
}

/// Gives a process the command `sendmail`, and tells PHP to use it. `pm` is the program as the process sees it.
pub(crate) fn install(
    process: &AssignedProcess<'_>,
    pm: &Path,
    environment: &mut BTreeMap<String, String>,
) -> io::Result<()> {
    let commands = process.directory.commands();
    let seen = if pm == Path::new(PM) { COMMANDS.to_owned() } else { commands.to_string_lossy().into_owned() };
    write_command(&commands, "sendmail", &pm.to_string_lossy(), "sendmail")?;
    let path = environment.entry("PATH".to_owned()).or_default();
    if path.split(':').all(|directory| directory != seen) {
        path.push_str(&format!(":{seen}"));
    }

    let Some(runtime) = process.runtime else { return Ok(()) };
    let has_toolchain = runtime.toolchains().any(|toolchain| toolchain.name == "php");
    if has_toolchain || runtime.plugin.as_str() == PHP {
        let settings = commands.join("mail.ini");
        fs::write(&settings, format!("sendmail_path = \"{} -t -i\"\n", quoted(&format!("{seen}/sendmail"))))?;
        fs::set_permissions(settings, Permissions::from_mode(0o644))?;

        // An empty entry stands for the directory of the node's PHP, whose extensions a toolchain must not load.
        let own = environment.get("PHP_INI_SCAN_DIR");
        let directories = match own {
            Some(own) => format!("{seen}:{own}"),
            None if has_toolchain => seen,
            None => format!(":{seen}"),
        };
        environment.insert("PHP_INI_SCAN_DIR".to_owned(), directories);
    }
    Ok(())
}
