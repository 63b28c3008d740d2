//! Masks what may be a secret in the arguments of a command. In doubt, it masks too much.

use super::{is_secret_name, texts_to_mask};
use crate::launch::quoted;
use crate::pattern::pattern;
use crate::secret::MASK;

/// Words that introduce a secret, although a variable of that name would not be one.
const INTRODUCTIONS: [&str; 6] = ["--user", "auth", "authorization", "bearer", "cookie", "identified"];

/// Options with which common clients take a password.
const SHORT_OPTIONS: [&str; 3] = ["-a", "-p", "-u"];

/// A command as one line, without the `known` secrets and without whatever looks like another one.
pub fn masked_command_line(command: &[String], known: &[String]) -> String {
    let words: Vec<String> = command.iter().map(|word| quoted(&mask_word(word, known))).collect();
    let line = words.join(" ").replace(&quoted(MASK), MASK).replace(char::is_control, " ");

    // A password can follow its name in any syntax, so the line ends there.
    let end = pattern!(r"[\w-]+").find_iter(&line).find_map(|name| {
        let text = name.as_str();
        // The clients of MySQL and others take the value in the same word as the option.
        if let Some(option) = SHORT_OPTIONS.into_iter().find(|option| text.starts_with(option)) {
            return Some(name.start().saturating_add(option.len()));
        }
        (is_secret_name(text) || INTRODUCTIONS.contains(&&*text.to_lowercase())).then(|| name.end())
    });
    match end.and_then(|end| line.split_at_checked(end)) {
        Some((shown, rest)) if !rest.is_empty() => format!("{shown} {MASK}"),
        Some(_) | None => line,
    }
}

fn mask_word(word: &str, known: &[String]) -> String {
    let word = known.iter().fold(word.to_owned(), |word, secret| word.replace(secret, MASK));
    let recognized: Vec<String> = word.split_whitespace().flat_map(|part| texts_to_mask("", part)).collect();
    recognized.iter().fold(word, |word, secret| word.replace(secret, MASK))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(command: &str) -> String {
        masked_command_line(&crate::launch::words(command).unwrap(), &["open-sesame".to_owned()])
    }

    #[test]
    fn ordinary_commands_stay_as_they_are() {
        for command in ["python3 manage.py migrate --fake shop 0042", "bin/rails db:seed", "sh -c 'ls uploads | wc -l'"]
        {
            assert_eq!(masked(command), command);
        }
    }

    /// C5
    #[test]
    fn secrets_are_masked_wherever_they_are() {
        for (command, secret) in [
            ("login open-sesame", "sesame"),
            ("wp user update admin --user_pass=hunter", "hunter"),
            ("createuser --password hunter ada", "hunter"),
            ("python -c \"user.set_password('hunter')\"", "hunter"),
            ("mysql -phunter", "hunter"),
            ("sh -c 'mysql -hdb -phunter shop'", "hunter"),
            ("curl --user ada:hunter", "hunter"),
            ("curl -uada:hunter", "hunter"),
            ("sshpass -p hunter", "hunter"),
            ("mongosh -p hunter", "hunter"),
            ("redis-cli -a hunter", "hunter"),
            ("curl -H 'Authorization: Bearer hunter'", "hunter"),
            ("psql postgres://ada:hunter22@db/shop", "hunter22"),
            ("charge xK9fQ2mZ7pL4vB8n", "xK9fQ2mZ7pL4vB8n"),
        ] {
            let line = masked(command);

            assert!(!line.contains(secret) && line.contains(MASK), "{line}");
        }
    }
}
