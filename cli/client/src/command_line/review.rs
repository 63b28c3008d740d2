//! The flags `--dry-run` and `--yes`. They are not global, because a verb that ignored `--dry-run` would do harm.

use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::connection::review::Review;

/// The verbs whose only effect is a change with a comparison.
const REVIEWED_VERBS: &str = "deploy install rollback restart scale keep set stop start promote publish undelete apply";

/// Like [`REVIEWED_VERBS`], for the verbs below other verbs.
const REVIEWED_SUBVERBS: [(&str, &str); 10] = [
    ("env", "set unset import"),
    ("release", "promote rollback start stop deregister"),
    ("service", "create attach detach rotate set"),
    ("domain", "add remove"),
    ("access", "password login allow block open preflights"),
    ("maintenance", "on off"),
    ("error-page", "set remove"),
    ("cron", "add remove"),
    ("log-drain", "add remove"),
    ("repository", "connect credentials previews"),
];

/// Adds the flags to the flat list of verbs.
pub(super) fn add_flags(root: Command) -> Command {
    add_to_verbs(root, REVIEWED_VERBS).mut_subcommands(|group| {
        match REVIEWED_SUBVERBS.iter().find(|(name, _)| *name == group.get_name()) {
            Some((_, names)) => add_to_verbs(group, names),
            None => group,
        }
    })
}

fn add_to_verbs(parent: Command, names: &str) -> Command {
    let flag = |name: &'static str, help: &'static str| Arg::new(name).long(name).help(help).action(ArgAction::SetTrue);
    parent.mut_subcommands(|verb| {
        if names.split(' ').all(|name| name != verb.get_name()) {
            return verb;
        }
        verb.arg(flag("dry-run", "Only show what would change"))
            .arg(flag("yes", "Agree to the warnings of the change, without a prompt"))
            .arg(Arg::new("confirms").long("confirms").hide(true))
    })
}

/// Reads the flags of the innermost verb.
pub(super) fn read_flags(matches: &ArgMatches) -> Review {
    if let Some((_, inner)) = matches.subcommand() {
        return read_flags(inner);
    }
    let flag = |name| matches.try_get_one::<bool>(name).ok().flatten().copied();
    Review {
        is_dry_run: flag("dry-run") == Some(true),
        asks: flag("yes") == Some(false),
        agrees: flag("yes") == Some(true),
        confirms: matches.try_get_one("confirms").ok().flatten().cloned(),
    }
}
