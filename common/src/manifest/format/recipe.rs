//! The section `recipe`, and generated secrets.

use super::super::check::variable_name;
use super::super::rule::{self, Rule, require};
use super::super::shape::{Key, List, Pairs, Shape, Table};
use crate::recipe::parse_day;
use crate::secret::SecretFormat;

/// The most questions: more than anyone would answer.
const QUESTIONS_MAX: usize = 32;

pub(super) static RECIPE: Table = Table(&[
    Key::required("name", "The name under which `pm install` finds it.", Shape::Text(&rule::APPLICATION_NAME)),
    Key::required("version", "The version of the program that it installs.", Shape::Text(&rule::VERSION)),
    Key::optional(
        "reviewed",
        "The day on which its version and the advisories were last looked at.",
        Shape::Text(&DAY),
    ),
    Key::optional("supported_until", "The day on which the security fixes for its version end.", Shape::Text(&DAY)),
    Key::optional("untried", "True if it was only run with a stand-in for its program.", Shape::Boolean),
    Key::optional("title", "The name of its program, as its makers write it.", Shape::Text(&rule::VARIABLE)),
    Key::optional("description", "One line for the list of recipes.", Shape::Text(&rule::VARIABLE)),
    Key::optional("questions", "The settings that `pm install` asks for.", Shape::List(&QUESTIONS)),
    Key::optional(
        "first_steps",
        "The text to print after the installation; ${URL}, ${APP} and the names of questions are replaced.",
        Shape::Text(&rule::VARIABLE),
    ),
]);

static QUESTIONS: List = List::new(Shape::Map(&QUESTION), 0..=QUESTIONS_MAX);

static QUESTION: Table = Table(&[
    Key::required("name", "The name of the setting.", Shape::Text(&NAME)),
    Key::required("prompt", "The text to show.", Shape::Text(&rule::VARIABLE)),
    Key::optional("default", "The answer if the user gives none.", Shape::Text(&rule::VARIABLE)),
    Key::optional(
        "password",
        "True for a secret, which is generated and shown once if the user gives none.",
        Shape::Boolean,
    ),
]);

static DAY: Rule = Rule::new("a day such as 2027-12-31", |text| require(parse_day(text).is_some()));

static NAME: Rule = Rule {
    expected: "the name of a variable",
    check: |text| require(variable_name(text).is_ok()),
    pattern: Some("^[A-Za-z_][A-Za-z0-9_]*$"),
};

pub(super) static SECRETS: Pairs = Pairs {
    name: variable_name,
    value: &Rule {
        expected: SecretFormat::EXPECTED,
        check: |text| require(text.parse::<SecretFormat>().is_ok()),
        pattern: None,
    },
};
