//! Converts the crontab of another machine for `pm cron import`.

use std::collections::BTreeSet;

use common::cron::Schedule;
use common::launch::quoted;
use common::pattern::pattern;
use regex::Captures;

use super::split;
use crate::draft::cron::{short_name, task_of, unique_name};

/// A job that can become a cron.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrontabJob {
    /// The schedule.
    pub runspec: String,
    /// The command, as a program with its arguments.
    pub command: String,
    /// The time zone, if the crontab names one.
    pub timezone: Option<String>,
    /// The word that says what it does.
    task: String,
}

impl CrontabJob {
    /// A name that is not among those in use. It is added to them.
    pub fn unique_name(&self, used_names: &mut BTreeSet<String>) -> String {
        unique_name(&self.task, used_names)
    }
}

/// The contents of a crontab.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Crontab {
    /// The jobs.
    pub jobs: Vec<CrontabJob>,
    /// The names of the variables that it sets for its jobs.
    pub variables: Vec<String>,
    /// The lines that cannot be converted, each with its number and the reason.
    pub faults: Vec<(usize, String)>,
}

impl Crontab {
    /// Reads a crontab. `root` is the application's directory on its machine, by default the first that a job enters.
    pub fn read(text: &str, root: Option<&str>) -> Self {
        let entered = pattern!(r"(?m)^[^#\n]*\bcd +(/[^\s;&]+)").captures(text).and_then(|found| found.get(1));
        let root = root.or_else(|| Some(entered?.as_str())).map(|root| root.trim_end_matches('/'));

        let mut crontab = Self::default();
        let mut timezone = None;
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }

            match pattern!(r"^(\w+)\s*=\s*(.*)$").captures(line).map(|found| found.extract().1) {
                Some(["CRON_TZ", zone]) => timezone = Some(zone.trim_matches(['"', '\'']).to_owned()),
                // Output is kept, failures are announced, and commands get the programs of their type.
                Some(["MAILTO" | "MAILFROM" | "PATH" | "SHELL" | "HOME", _]) => {}
                Some([name, _]) => crontab.variables.push(name.to_owned()),
                None => match job(line, root) {
                    Ok(job) => crontab.jobs.push(CrontabJob { timezone: timezone.clone(), ..job }),
                    Err(reason) => crontab.faults.push((number, reason)),
                },
            }
        }
        crontab
    }
}

fn job(line: &str, root: Option<&str>) -> Result<CrontabJob, String> {
    let field_count = if line.starts_with('@') { 1 } else { 5 };
    let (runspec, command) = split(line, field_count).ok_or("it is not a schedule with a command")?;
    if runspec == "@reboot" {
        return Err("`@reboot` is not a schedule: put the command under `startup` in the manifest".to_owned());
    }
    Schedule::parse(&runspec).map_err(|error| format!("`{runspec}` is not a schedule: {error}"))?;
    if pattern!(r"(^|[^\\])%").is_match(command) {
        return Err(r"`%` begins the input of a job, which crons lack: write `\%` for a percent sign".to_owned());
    }

    let command = localized(&command.replace(r"\%", "%"), root);
    let absolute = pattern!(r#"(?:^|[\s='"<>])(/(?:home|srv|opt|root|var|etc|mnt|data/www)/[^\s'";&|]*)"#);
    if let Some(found) = absolute.captures(&command) {
        return Err(format!(
            "`{}` is a path of the old machine: name the application's old directory with `--root`, or change the line",
            &found[1]
        ));
    }

    let needs_shell = pattern!(r"[|&;<>()$`*?~#\\]|^\w+=").is_match(&command);
    let task = short_name(task_of(&command).unwrap_or_default());
    let command = if needs_shell { format!("sh -c {}", quoted(&command)) } else { command };
    // In the commands of the cluster, a single percent sign begins a placeholder.
    Ok(CrontabJob { runspec, task, command: command.replace('%', "%%"), timezone: None })
}

/// A command without the parts that belong to the old machine.
fn localized(command: &str, root: Option<&str>) -> String {
    // The files in /etc/cron.d name a user before the command.
    let mut command = pattern!(r"^(root|www-data|apache|nginx|nobody|deploy)\s+").replace(command, "").into_owned();
    if let Some(root) = root {
        let is_root = |directory: &str| directory.trim_end_matches('/') == root;
        if let Some(found) =
            pattern!(r"^cd +(\S+?) *(?:&&|;) *(.*)$").captures(&command).filter(|found| is_root(&found[1]))
        {
            command = found[2].to_owned();
        }
        // Only a word that begins with the directory is a path, and not a URL that contains it.
        let word = pattern!(r#"(^|[\s='"<>])(/[^\s='"<>]*)"#);
        let relative = |found: &Captures<'_>| match found[2].strip_prefix(root).filter(|rest| rest.starts_with('/')) {
            Some(rest) => format!("{}.{rest}", &found[1]),
            None => found[0].to_owned(),
        };
        command = word.replace_all(&command, relative).into_owned();
    }

    let discarded_output = pattern!(r"(\s+(?:[12&]?>>?\s*(?:/dev/null|/var/log/\S+|\S+\.log)|2>&1))+$");
    let system_program = pattern!(r"(^|[\s;&|])(?:/usr(?:/local)?/bin/|(?:\./)?\.?venv/bin/)(\w)");
    system_program.replace_all(&discarded_output.replace(&command, ""), "$1$2").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_lose_the_paths_the_user_and_the_logs_of_their_old_machine() {
        let text = "MAILTO=ops@example.com\r\nAPI_KEY = x\r\n# nightly\r\n\
            30 3 * * *\tcd /var/www/shop && /usr/bin/php artisan report >> /var/log/report.log 2>&1\r\n\
            CRON_TZ=Europe/Berlin\r\n\
            @daily www-data /var/www/shop/venv/bin/python /var/www/shop/dump.py $(date +\\%F) > /dev/null\r\n";

        let crontab = Crontab::read(text, None);

        let jobs = Vec::from_iter(crontab.jobs.iter().map(|job| (&*job.task, &*job.command, job.timezone.as_deref())));
        let dump = ("dump", "sh -c 'python ./dump.py $(date +%%F)'", Some("Europe/Berlin"));
        assert_eq!(jobs, [("report", "php artisan report", None), dump]);
        assert_eq!((crontab.variables, crontab.faults), (vec!["API_KEY".to_owned()], Vec::new()));
    }

    #[test]
    fn url_that_contains_the_old_directory_stays() {
        let crontab = Crontab::read("@hourly cd /app && /app/ping https://shop.test/app/cron", None);

        assert_eq!(crontab.jobs.first().unwrap().command, "./ping https://shop.test/app/cron");
    }

    #[test]
    fn lines_that_would_run_differently_are_faults() {
        let text = "@reboot ./start\n0 0 * * * date +%F\n0 0 * * * /opt/tools/run\n61 * * * * true\nnonsense\n";

        let crontab = Crontab::read(text, Some("/srv/shop"));

        assert_eq!(Vec::from_iter(crontab.faults.iter().map(|(line, _)| *line)), [1, 2, 3, 4, 5]);
    }
}
