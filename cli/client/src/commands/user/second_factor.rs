//! `pm user second-factor`: chooses whether logins with a password need a second factor, or shows it.

use clap::{Args, ValueEnum};
use common::api::users::{LOGIN_POLICY, LoginPolicy, SET_LOGIN_POLICY};

use crate::connection::Connection;
use crate::error::CommandResult;

/// Arguments of `pm user second-factor`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
While it is required, users without a second factor can still sign in to the console, but only to set one up.
Tokens, SSH keys and single sign-on are not affected.")]
pub(crate) struct SecondFactorArguments {
    /// The new setting.
    #[arg(value_enum)]
    setting: Option<SecondFactorSetting>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SecondFactorSetting {
    /// Everyone who logs in with a password needs a second factor.
    Required,
    /// Each user decides.
    Optional,
}

pub(super) async fn run(connection: &Connection, arguments: &SecondFactorArguments) -> CommandResult {
    let policy = match arguments.setting {
        Some(setting) => {
            let policy = LoginPolicy { requires_second_factor: setting == SecondFactorSetting::Required };
            connection.change(&SET_LOGIN_POLICY, (), &policy, SET_LOGIN_POLICY.action).await?;
            policy
        }
        None => connection.get(&LOGIN_POLICY, (), LOGIN_POLICY.action).await?,
    };

    connection.print(&policy, |policy| {
        if policy.requires_second_factor {
            "Logins with a password need a second factor. Users without one must first set it up in the console."
                .to_owned()
        } else {
            "A second factor is optional.".to_owned()
        }
    })
}
