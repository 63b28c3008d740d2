//! The arrangement of the verbs in the help: headings, groups and examples.

use std::fmt::Write as _;

use clap::{Arg, Command};

/// The first section of the help, with the examples of each verb.
pub(super) const EVERYDAY: [(&str, &str); 8] = [
    (
        "deploy",
        "
  pm deploy                    # the project in this directory
  pm deploy ../api --name api  # another directory, under this name
  pm deploy nginx:1.27         # an image",
    ),
    (
        "status",
        "
  pm status       # all applications
  pm status shop  # the addresses and instances of one",
    ),
    (
        "logs",
        "
  pm logs --follow
  pm logs shop --since 2h --grep timeout",
    ),
    ("open", "\n  pm open\n  pm open shop\n  pm open shop --release r5"),
    (
        "env",
        "
  pm env list
  pm env set LOG_LEVEL=debug
  pm env set shop API_KEY  # prompts for the value, and keeps it secret",
    ),
    (
        "run",
        "
  pm run -- bash
  pm run shop -- python manage.py createsuperuser
  pm run shop -- sh -c 'ls uploads | wc -l'
  pm run shop --detach -- python manage.py reindex",
    ),
    ("restart", "\n  pm restart\n  pm restart shop --detach"),
    (
        "rollback",
        "
  pm rollback          # to the release that was current before; a second one undoes this
  pm rollback --to r3  # to one from `pm release list`
  pm rollback shop r3",
    ),
];

/// The other sections.
const OTHER_SECTIONS: [(&str, &str); 5] = [
    ("Applications", "install init set release scale stop start cron repository app"),
    ("Data and traffic", "service keep protect domain route"),
    ("Monitoring", "why top job notify console"),
    ("Accounts", "login user workspace"),
    ("Machines", "dev up cluster node agent"),
];

/// Verbs that the help shows below a group. They also work without the group's name.
pub const GROUPS: [(&str, &str); 7] = [
    ("app", "new validate exec publish export apply log-drain recovery delete undelete"),
    ("service", "offer"),
    ("domain", "cert"),
    ("route", "access maintenance error-page"),
    ("user", "token audit logout mcp"),
    ("workspace", "usage registry"),
    ("cluster", "what-if runtime"),
];

const ABOUT_APP: &str = "Delete, publish, export or validate an application; templates, `exec`, log drains";

/// Arranges the flat list of verbs.
pub(super) fn arrange(flat: Command) -> Command {
    let app = Command::new("app").about(ABOUT_APP);
    let mut root = explain_application(flat).subcommand(app.subcommand_required(true).arg_required_else_help(true));
    for (group, members) in GROUPS {
        for name in members.split(' ') {
            let member = root.find_subcommand(name).cloned().map(|verb| verb.display_order(100));
            root = root.mut_subcommand(name, |verb| verb.hide(true));
            root = root.mut_subcommand(group, |group| group.subcommands(member));
        }
    }

    for (name, examples) in EVERYDAY {
        root = root.mut_subcommand(name, |verb| {
            let details = verb.get_after_long_help().cloned().unwrap_or_default();
            verb.after_help(format!("Examples:{examples}")).after_long_help(format!("Examples:{examples}\n\n{details}"))
        });
    }

    let verbs = list(&root);
    root.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{verbs}\nGlobal options:\n{{options}}{{after-help}}"
    ))
}

/// Each heading with its verbs.
pub fn sections() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    let others = OTHER_SECTIONS.map(|(heading, names)| (heading, names.split(' ').collect()));
    std::iter::once(("Everyday", EVERYDAY.map(|(name, _)| name).to_vec())).chain(others)
}

/// The verbs below their headings, which clap cannot print.
fn list(root: &Command) -> String {
    let mut text = String::new();
    for (heading, names) in sections() {
        text.extend(["\n", heading, ":\n"]);
        for name in names {
            let about = root.find_subcommand(name).and_then(Command::get_about).cloned().unwrap_or_default();
            writeln!(text, "  {name:<11} {about}").expect("writing to a String cannot fail");
        }
    }
    text
}

/// True for an argument that the project's directory can supply.
pub(super) fn is_application(argument: &Arg) -> bool {
    let names = argument.get_value_names().unwrap_or_default();
    argument.is_positional() && argument.is_required_set() && names.iter().any(|name| name.starts_with("APP"))
}

fn explain_application(command: Command) -> Command {
    let explain = |argument: Arg| match argument.get_help().cloned() {
        Some(help) if is_application(&argument) => {
            argument.help(format!("{help} [default: the project in this directory]"))
        }
        _ => argument,
    };
    command.mut_args(explain).mut_subcommands(explain_application)
}

/// True if the help shows this verb below that group.
pub(super) fn is_grouped(group: &str, verb: &str) -> bool {
    GROUPS.iter().any(|(name, members)| *name == group && members.split(' ').any(|member| member == verb))
}
