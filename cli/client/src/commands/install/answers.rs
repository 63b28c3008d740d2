//! The answers to a recipe's questions, which become settings.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};

use common::api::ApplicationView;
use common::api::settings::{LIST, SettingChange, SettingFilter};
use common::recipe::RecipeQuestion;
use common::secret::{Secret, SecretFormat};

use super::Installation;
use crate::commands::deploy::ask;
use crate::error::{CommandError, CommandResult, code};

/// The format of generated passwords: 142 bits, without characters that forms refuse.
const PASSWORD_FORMAT: SecretFormat = SecretFormat::Alphanumeric(24);

/// The answers for one application.
#[derive(Debug, Default)]
pub(super) struct Answers {
    /// The new settings.
    pub(super) changes: Vec<SettingChange>,
    /// All answers that are not passwords.
    pub(super) visible: BTreeMap<String, String>,
    /// The passwords that were generated.
    pub(super) generated: BTreeMap<String, Secret>,
    /// The names of the passwords that the application had already.
    pub(super) earlier_passwords: Vec<String>,
}

impl Answers {
    /// Takes each answer from the arguments, the application's settings, the terminal, or the recipe.
    pub(super) async fn collect(
        installation: &Installation<'_>,
        before: Option<&ApplicationView>,
        given: &[(String, String)],
    ) -> CommandResult<Self> {
        let Installation { connection, entry, action, .. } = *installation;
        let questions = &entry.recipe.questions;
        let mut given: BTreeMap<&str, &str> = given.iter().map(|(name, answer)| (&**name, &**answer)).collect();
        if let Some(name) = given.keys().find(|name| questions.iter().all(|question| question.name != **name)) {
            let names: Vec<&str> = questions.iter().map(|question| question.name.as_str()).collect();
            let reason = format!("the recipe has no question `{name:.40}`");
            return Err(CommandError::usage(action, reason).next(format!("its questions are: {}", names.join(" "))));
        }

        let settings = match before {
            Some(view) => connection.client.get(&LIST, view.id, &SettingFilter::default()).await,
            None => Ok(Vec::new()),
        };
        let settings = settings.map_err(connection.failed(action))?;

        let mut answers = Self::default();
        let mut missing = Vec::new();
        for question in questions {
            let name = question.name.as_str();
            let setting = settings.iter().find(|setting| setting.name.as_str() == name);
            match (given.remove(name), setting) {
                (None, Some(_)) if question.is_password => {
                    answers.earlier_passwords.push(name.to_owned());
                }
                (None, Some(setting)) => {
                    if let Some(value) = &setting.value {
                        answers.visible.insert(name.to_owned(), value.clone());
                    }
                }
                (Some(given), _) if question.is_password && given != "-" => {
                    let reason = "every user of this machine can read a password among the arguments";
                    return Err(CommandError::usage(action, reason)
                        .next(format!("use `--set {name}=-`, and give it on standard input")));
                }
                (given, _) => {
                    let answer = read(question, given).map_err(|error| CommandError::file(action, &error))?;
                    if !answers.add(question, answer) {
                        missing.push(format!("--set {name}=ANSWER"));
                    }
                }
            }
        }

        if missing.is_empty() {
            return Ok(answers);
        }
        let reason = "a question has no answer, and standard input is not a terminal or the answer was empty";
        Err(CommandError::new(code::VARIABLES_MISSING, action, reason).next(format!("add {}", missing.join(" "))))
    }

    /// Adds an answer, or else the default or a new password. Returns false if there is none.
    fn add(&mut self, question: &RecipeQuestion, answer: Option<String>) -> bool {
        let name = question.name.clone();
        let answer = answer.or_else(|| question.default.clone()).or_else(|| {
            if !question.is_password {
                return None;
            }
            let password = new_password()?;
            self.generated.insert(name.clone(), Secret::new(password.clone()));
            Some(password)
        });
        let Some((answer, variable)) = answer.zip(name.parse().ok()) else {
            return false;
        };

        if !question.is_password {
            self.visible.insert(name, answer.clone());
        }
        self.changes.push(SettingChange {
            name: variable,
            instance_type: None,
            value: Some(Secret::new(answer)),
            is_secret: question.is_password,
        });
        true
    }
}

/// The answer that the user gives; none if it is empty, or there is no terminal.
fn read(question: &RecipeQuestion, given: Option<&str>) -> io::Result<Option<String>> {
    let answer = match given {
        Some("-") if question.is_password => io::stdin().lines().next().transpose()?.unwrap_or_default(),
        Some(answer) => answer.to_owned(),
        None if io::stdin().is_terminal() => {
            let generated = question.is_password.then_some("generated");
            let default =
                question.default.as_deref().or(generated).map(|text| format!(" [{text}]")).unwrap_or_default();
            let label = host::printable(&format!("{}{default}: ", question.prompt));
            ask(&label, question.is_password)?
        }
        None => String::new(),
    };
    Ok(Some(answer).filter(|answer| !answer.is_empty()))
}

/// A password with both cases and a digit, which many programs demand.
fn new_password() -> Option<String> {
    std::iter::from_fn(|| PASSWORD_FORMAT.generate(host::random_below)).find(|text| has_both_cases_and_digit(text))
}

fn has_both_cases_and_digit(text: &str) -> bool {
    text.chars().any(|character| character.is_ascii_uppercase())
        && text.chars().any(|character| character.is_ascii_lowercase())
        && text.chars().any(|character| character.is_ascii_digit())
}
