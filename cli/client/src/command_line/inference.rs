//! Completes a command line with the application of the project in the current directory.
//!
//! Only a line that cannot be parsed is completed, so this never changes the meaning of a valid line.

use std::ffi::OsString;

use clap::Command;
use clap::error::ErrorKind;
use common::text::shell_word;

use super::{Arguments, help, other_platforms, wait};
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::projects::current;
use crate::terminal::output::{Format, Output};
use crate::terminal::progress::Progress;

/// A command line that is valid once an application is inserted after its verb.
pub(crate) struct IncompleteLine {
    words: Vec<String>,
    /// The index after the verb.
    gap: usize,
    /// The index of the first positional argument.
    first: Option<usize>,
    /// The index of the last positional argument.
    last: Option<usize>,
}

impl IncompleteLine {
    /// None if an application would not make the line valid.
    pub(crate) fn new(words: &[OsString]) -> Option<Self> {
        let words: Vec<&str> = words.iter().map(|word| word.to_str()).collect::<Option<_>>()?;
        let literal = words.iter().map(ToString::to_string).collect();
        let mut root = Arguments::definition();
        root.build();

        std::iter::once(literal)
            .chain(other_platforms::interpretations(&words))
            .filter_map(|words| Self::find_gap(&root, words))
            .filter(|line| line.with("any").is_some())
            .min_by_key(|line| !line.is_safe())
    }

    fn find_gap(mut verb: &Command, words: Vec<String>) -> Option<Self> {
        let mut gap = 0;
        let mut first = None;
        let mut last = None;

        let mut rest = words.iter().enumerate().skip(1);
        while let Some((index, word)) = rest.next().filter(|(_, word)| *word != "--") {
            if takes_value(verb, word) {
                rest.next();
            } else if let Some(subcommand) = verb.find_subcommand(word) {
                verb = subcommand;
                gap = index + 1;
            } else if !word.starts_with('-') {
                first.get_or_insert(index);
                last = Some(index);
            }
        }

        help::is_application(verb.get_positionals().next()?).then_some(Self { words, gap, first, last })
    }

    fn words_with<'a>(&'a self, application: &'a str) -> Vec<&'a str> {
        let mut words: Vec<&str> = self.words.iter().map(String::as_str).collect();
        words.insert(self.gap, application);
        words
    }

    /// Parses the line with this application inserted; none if it is not valid.
    pub(super) fn with(&self, application: &str) -> Option<Arguments> {
        Arguments::read(self.words_with(application).into_iter().map(OsString::from)).ok()
    }

    /// The completed line, after saying which application it is for. None outside of a project.
    pub(crate) fn complete(&self) -> CommandResult<Option<Arguments>> {
        if !self.is_safe() {
            return Ok(None);
        }
        let Some(name) = self.infer_application()? else { return Ok(None) };
        let Some(arguments) = self.with(&name) else { return Ok(None) };

        let progress = Progress::new(Output::new(arguments.global.format));
        progress.line(&format!("using `{name}`, the application of this project"));
        Ok(Some(arguments))
    }

    /// False if the line may be meant for another application, or would destroy data without naming it.
    pub(super) fn is_safe(&self) -> bool {
        let own_words = self.words.split(|word| word == "--").next().unwrap_or_default();
        let has = |flag: &str| own_words.iter().any(|word| word == flag);
        let is_silent = self.with("any").is_some_and(|line| line.global.format == Format::Json);

        let may_mean_other_application = has("-a") || has("-w");
        let is_confirmed_silently = is_silent && has("--yes");
        !may_mean_other_application && !is_confirmed_silently
    }

    /// The error if the line could not be completed. The parser takes `A=1` for a misspelled name.
    pub(crate) fn explain(&self, error: clap::Error) -> clap::Error {
        if self.first.is_some_and(|first| !self.words[first].contains('=')) {
            return error;
        }

        let verb = self.words[1..self.gap].join(" ");
        let message = format!(
            "the application is missing: write `pm {verb} <APPLICATION>`, or run this in the directory of its project\n"
        );
        clap::Error::raw(ErrorKind::MissingRequiredArgument, message)
    }

    /// Advice for a valid line whose first argument was taken for an application that does not exist.
    pub(crate) fn advice(&self) -> Option<String> {
        let name = self.infer_application().ok()??;
        let words = self.words_with(&name);
        // The remaining arguments may contain secrets.
        let (first_words, rest) = words[1..].split_at(self.first? + 1);
        let command = first_words.iter().map(|word| shell_word(word)).collect::<Vec<String>>().join(" ");
        let ellipsis = if rest.is_empty() { "" } else { " …" };
        Some(format!("to use this project's application, name it first: `pm {command}{ellipsis}`"))
    }

    fn infer_application(&self) -> CommandResult<Option<String>> {
        let Some(arguments) = self.with("any") else { return Ok(None) };
        let Ok(directory) = std::env::current_dir() else { return Ok(None) };

        let applications = wait(async {
            let connection = Connection::to_workspace(&arguments.global).await?;
            connection
                .client
                .applications(Some(&connection.workspace), None)
                .await
                .map_err(connection.failed("list the applications"))
        });
        // An error in listing the applications is returned below, and only matters inside a project.
        let Some(name) = current::find_application(&directory, applications.as_deref().unwrap_or_default())? else {
            return Ok(None);
        };

        // In `pm env unset blog`, the variable is missing, not the application.
        // In `pm env set A=1 blog`, the application comes last.
        let candidate = self.first.filter(|first| !self.words[*first].contains('=')).or(self.last);
        let is_named = |name: &str| candidate.is_some_and(|index| self.words[index].eq_ignore_ascii_case(name));
        let has_application = applications?.iter().any(|view| is_named(&view.name)) || is_named(&name);
        Ok((!has_application).then_some(name))
    }
}

/// True if `word` is a flag of this verb whose value is the next word.
fn takes_value(verb: &Command, word: &str) -> bool {
    verb.get_arguments().filter(|flag| flag.get_action().takes_values()).any(|flag| {
        flag.get_long().is_some_and(|long| word == format!("--{long}"))
            || flag.get_short().is_some_and(|short| word == format!("-{short}"))
    })
}
