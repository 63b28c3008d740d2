//! Understands commands as users of other platforms type them.
//!
//! Only a command line that `pm` cannot parse gets here, so none of this can change the meaning of a valid line.

use clap::error::{ContextKind, ContextValue};

/// The beginnings of foreign commands, and ours. None of them deletes anything without confirmation.
const EQUIVALENT_VERBS: [(&str, &str); 22] = [
    ("ps", "status"),
    ("apps", "status"),
    ("ls", "status"),
    ("list", "status"),
    ("info", "status"),
    ("describe", "status"),
    ("destroy", "delete"),
    ("rm", "delete"),
    ("apps:destroy", "delete"),
    ("config", "env list"),
    ("config:get", "env get"),
    ("config:set", "env set"),
    ("config:unset", "env unset"),
    ("ps:scale", "scale"),
    ("ps:restart", "restart"),
    ("releases", "release list"),
    ("domains", "domain list"),
    ("maintenance:on", "maintenance on"),
    ("maintenance:off", "maintenance off"),
    ("env delete", "env unset"),
    ("job log", "job follow"),
    ("log", "logs"),
];

/// The beginnings of foreign commands without an equivalent, and what to type instead.
const ADVICE: [(&str, &str); 4] = [
    ("backup", "`pm service backup APP SERVICE` backs up a database or files, and `pm cluster backup` the cluster"),
    ("restore", "`pm service restore APP SERVICE` restores data, and `pm rollback APP` an earlier release"),
    ("ssh", "`pm run APP -- bash` opens a shell, and `pm app exec APP -- bash` opens one in a running instance"),
    ("exec -it", "`pm run APP -- bash` opens a shell"),
];

/// The verbs of `pm env`, which some platforms put after the application.
const ENV_VERBS: [&str; 7] = ["list", "get", "set", "unset", "import", "export", "pull"];

/// Flags that may be meant for `pm` even after a remote command. Passing them on would run the command somewhere else.
const TARGET_FLAGS: [&str; 5] = ["--workspace", "--url", "--app", "--type", "--detach"];

/// The command lines that `words` may stand for, the most likely first. The first word is the program.
pub(crate) fn interpretations(words: &[&str]) -> Vec<Vec<String>> {
    let owned = |words: Vec<&str>| words.into_iter().map(str::to_owned).collect();
    let [program, arguments @ ..] = words else {
        return Vec::new();
    };

    // The words of a remote command stay as they are.
    if matches!(arguments, ["run" | "exec", ..]) && !arguments.contains(&"--") {
        let starts = (3..words.len()).filter(|start| {
            !words[*start].starts_with('-')
                && !words[*start..].iter().any(|word| TARGET_FLAGS.iter().any(|flag| word.starts_with(flag)))
        });
        return starts.map(|start| owned([&words[..start], &["--"], &words[start..]].concat())).collect();
    }

    let (arguments, remote_command) =
        arguments.split_at(arguments.iter().position(|word| *word == "--").unwrap_or(arguments.len()));
    let mut line = match EQUIVALENT_VERBS.iter().find_map(|(theirs, ours)| Some((*ours, after(arguments, theirs)?))) {
        Some((ours, rest)) => ours.split(' ').chain(translate_flags(rest)).collect(),
        None => translate_flags(arguments),
    };

    // `env shop set A=1`
    if let ["env", application, verb, ..] = &mut line[..]
        && ENV_VERBS.contains(verb)
    {
        std::mem::swap(application, verb);
    }

    // Moves the application directly behind the verb.
    let has_subverb = ["env", "release", "domain", "maintenance"].contains(line.first().unwrap_or(&""));
    let verb_length = if has_subverb { 2 } else { 1 };
    let flag = line.iter().position(|word| ["-a", "--app"].contains(word)).filter(|flag| flag + 1 < line.len());
    let application = match flag {
        Some(flag) => {
            line.remove(flag);
            Some(flag)
        }
        // `scale web=2 shop`
        None if line.first() == Some(&"scale") => {
            line.iter().skip(1).position(|word| !word.contains('=')).map(|index| index + 1)
        }
        None => None,
    };
    if let Some(index) = application
        && let Some(words) = line.get_mut(verb_length..=index)
        && !words.is_empty()
    {
        words.rotate_right(1);
    }

    vec![owned([vec![*program], line, remote_command.to_vec()].concat())]
}

/// The replacement for a command that `pm` does not have.
pub(crate) fn advice(words: &[&str]) -> Option<&'static str> {
    let arguments = words.get(1..).unwrap_or_default();
    ADVICE.iter().find(|(theirs, _)| after(arguments, theirs).is_some()).map(|(_, advice)| *advice)
}

/// Replaces the tip to pass `--tail` as a value, which is never what the user wants.
pub(crate) fn explain_tail(mut error: clap::Error) -> clap::Error {
    if error.get(ContextKind::InvalidArg) == Some(&ContextValue::String("--tail".to_owned())) {
        let tip = "`pm logs APP --follow` follows the logs, and `--lines N` shows the last ones";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// The rest of the words, if they have this beginning.
fn after<'a>(words: &'a [&'a str], prefix: &str) -> Option<&'a [&'a str]> {
    let (first, rest) = words.split_at_checked(prefix.split(' ').count())?;
    (first.join(" ") == prefix).then_some(rest)
}

fn translate_flags<'a>(words: &[&'a str]) -> Vec<&'a str> {
    let next_words = words.iter().skip(1).map(Some).chain([None]);
    words
        .iter()
        .zip(next_words)
        .flat_map(|(word, next)| match *word {
            "--json" => vec!["--format=json"],
            "-o" | "--output" => vec!["--format"],
            "-w" => vec!["--workspace"],
            "--tail" if next.is_some_and(|next| next.parse::<u32>().is_ok()) => vec!["--lines"],
            "--tail" => vec!["--follow"],
            word => word.strip_prefix("--tail=").map_or_else(|| vec![word], |count| vec!["--lines", count]),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::command_line::Arguments;

    fn parsed(line: &str) -> Result<String, String> {
        Arguments::read(format!("pm {line}").split(' ').map(Into::into))
            .map(|arguments| format!("{arguments:?}"))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn commands_from_other_platforms_are_translated() {
        for (line, expected) in [
            ("ps", "status"),
            ("ps -a shop --json", "status shop --format json"),
            ("config:set A=1 B=2 --app shop", "env set shop A=1 B=2"),
            ("config shop -w test", "env list shop --workspace test"),
            ("destroy shop", "delete shop"),
            ("logs --tail 100 shop", "logs shop -n 100"),
            ("logs shop --tail=5", "logs shop -n 5"),
            ("env shop set A=1", "env set shop A=1"),
            ("logs --tail -a shop", "logs shop --follow"),
            ("scale web=2 jobs=1 shop", "scale shop web=2 jobs=1"),
            ("run shop ls -w --json", "run shop -- ls -w --json"),
            ("run -a shop -- curl -o f", "run shop -- curl -o f"),
            ("run shop --type jobs ls", "run shop --type jobs -- ls"),
        ] {
            assert_eq!(parsed(line).unwrap(), parsed(expected).unwrap(), "{line}");
        }
    }

    #[test]
    fn untranslated_commands_suggest_an_equivalent_or_keep_their_error() {
        for (line, expected) in [
            ("config", "pm env list"),
            ("backup", "pm service backup"),
            ("restore shop", "pm service restore"),
            ("ssh shop", "pm run APP"),
            ("status --tail", "pm logs APP --follow"),
            ("env set shop A = 1", "without spaces"),
            ("domain add shop https://example.com/shop", "`routes`"),
            ("logs shop --nonsense", "--nonsense"),
            ("status -a", "-a"),
            ("run shop rake --workspace test", "rake"),
        ] {
            let error = parsed(line).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
