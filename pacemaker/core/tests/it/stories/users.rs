//! Users, their rights, and the audit log.

use std::collections::BTreeSet;

use common::api::changes::ChangeFilter;
use common::api::notifications::ChannelKind;
use common::digest::Digest;
use common::id::TokenId;
use common::rights::UserRole;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use common::workspace::WorkspaceLimits;
use pacemaker_core::command::{
    AddChannel, ChangeSettings, Command, CreateToken, DeleteApplication, InviteUser, LimitWorkspace, LogIn,
    RejectionCode, RemoveUser, RequireSecondFactor, RevokeToken, Scale, SetRole, SetSecondFactor,
};
use pacemaker_core::lookups::scopes;
use pacemaker_core::records::notifications::Subscription;
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::records::users::{Author, Grant, Scope, SecondFactor};
use pacemaker_core::users::accounts::Grantee;
use pacemaker_core::users::sessions::{Claims, Proof};
use pacemaker_core::users::{holder, rights};
use pacemaker_views::users::changes;
use pacemaker_views::users::roles::implied_scope;
use pacemaker_views::users::tokens::access_tokens;
use pacemaker_views::workspaces;

use crate::generators::{instance_type, version_spec};
use crate::world::World;

fn token(name: &str, role: UserRole, scope: Scope) -> Command {
    Command::CreateToken(CreateToken {
        name: name.to_owned(),
        hash: Digest::of(name.as_bytes()),
        role,
        scope,
        other_workspaces: BTreeSet::new(),
        domains_only: false,
        expires: None,
        owner: None,
    })
}

fn authored_by(name: &str, key: &str, command: Command) -> Command {
    let author = Author { name: name.to_owned(), address: None };
    command.with_key(key).with_author(Some(author))
}

#[test]
fn last_administrator_token_cannot_be_revoked() {
    let mut world = World::new(1, 1);
    let revoke = |token| Command::RevokeToken(RevokeToken { token });
    for name in ["laura", "omar"] {
        let create = token(name, UserRole::Admin, Scope::Cluster);
        world.apply(&create).unwrap();
    }
    let tokens = access_tokens(&world.state).tokens;

    world.apply(&revoke(tokens[1].id)).unwrap();
    let refused = world.apply(&revoke(tokens[0].id)).unwrap_err();

    assert_eq!(refused.code, RejectionCode::Busy);
    let refused = world.apply(&revoke(TokenId(0))).unwrap_err();
    assert_eq!(refused.code, RejectionCode::TokenNotFound);
    for name in ["administrator", "node 1", "laura"] {
        let refused = world.apply(&token(name, UserRole::Viewer, Scope::Cluster));
        assert_eq!(refused.unwrap_err().code, RejectionCode::Invalid, "{name}");
    }
}

#[test]
fn workspace_keeps_the_audit_log_of_a_deleted_application() {
    let mut world = World::new(1, 1);
    let target = world.deploy_ok(&version_spec("hello", vec![instance_type("web", 1)]));
    let application = target.application;
    let workspace = Scope::Workspace(world.state.applications()[&application].workspace);
    let scale = Command::Scale(Scale { application, quantities: [(instance_type("web", 1).name, 3)].into() });
    world.apply(&authored_by("laura", "1", scale.clone())).unwrap();
    // A repeated request is applied once and logged once.
    world.apply(&authored_by("laura", "1", scale)).unwrap();

    let delete = Command::DeleteApplication(DeleteApplication { application });
    world.apply(&authored_by("omar", "2", delete)).unwrap();
    world.eventually("it is gone", 60_000, |world| !world.state.applications().contains_key(&application));
    world.apply(&authored_by("laura", "3", token("ina", UserRole::Viewer, Scope::Cluster))).unwrap();

    let audit_lines = |role: UserRole, scope: Scope| {
        let can_see =
            |state: &pacemaker_core::State, needed, location| role >= needed && scopes::covers(state, scope, location);
        changes::changes(&world.state, &ChangeFilter::default(), 10, can_see)
            .into_iter()
            .map(|change| {
                let name = change.application.unwrap_or_default();
                format!("{} {} {name}", change.by, change.text)
            })
            .collect::<Vec<String>>()
    };
    let both = ["omar deleted; release 1 was current hello", "laura scaled `web` from 1 to 3 hello"];
    assert_eq!(audit_lines(UserRole::Viewer, workspace), both);
    assert_eq!(audit_lines(UserRole::Operator, Scope::Cluster), both);
    assert_eq!(audit_lines(UserRole::Admin, Scope::Cluster).len(), 3);
}

#[test]
fn audit_entry_names_the_application_that_it_created() {
    let mut world = World::new(2, 1);
    let value = Some(Value::Plain("1".to_owned()));
    let set = Command::ChangeSettings(ChangeSettings {
        workspace: "default".parse().unwrap(),
        application: "shpo".parse().unwrap(),
        changes: vec![(None, [("KEY".parse().unwrap(), value)].into())],
    });

    world.apply(&authored_by("laura", "1", set)).unwrap();

    let application = *world.state.applications().keys().next().unwrap();
    let filter = ChangeFilter { application: Some(application), ..ChangeFilter::default() };
    let changes = changes::changes(&world.state, &filter, 10, |_, _, _| true);
    let names: Vec<_> = changes.iter().map(|change| change.application.as_deref()).collect();
    assert_eq!(names, [Some("shpo")]);
}

pub(super) fn log_in(user: &str, secret: &str, proof: Proof, password: Option<&str>) -> Command {
    Command::LogIn(LogIn {
        person: user.parse().unwrap(),
        hash: Digest::of(secret.as_bytes()),
        expires: Timestamp(u64::MAX),
        address: None,
        proof,
        code: None,
        password: password.map(|hash| Secret::new(hash.to_owned())),
    })
}

pub(super) fn invite(user: &str, grant: Option<Grant>) -> Command {
    Command::InviteUser(InviteUser {
        person: user.parse().unwrap(),
        hash: Digest::of(user.as_bytes()),
        ttl: Span::seconds(60),
        grant,
    })
}

pub(super) fn invited(user: &str) -> Proof {
    Proof::Invitation(Digest::of(user.as_bytes()))
}

pub(super) fn password(hash: &str) -> Proof {
    Proof::Password(Secret::new(hash.to_owned()))
}

#[test]
fn removing_a_user_revokes_all_their_sessions_and_tokens() {
    let mut world = World::new(1, 1);
    let developer = Grant { role: UserRole::Developer, scope: Scope::Cluster };
    world.apply(&invite("ada", Some(developer))).unwrap();
    let first_login = log_in("ada", "one", invited("ada"), Some("hash"));
    world.apply(&first_login).unwrap();
    let again = log_in("ada", "two", invited("ada"), Some("other hash"));
    assert_eq!(world.apply(&again).unwrap_err().code, RejectionCode::LoginRefused);
    world.apply(&log_in("ada", "two", password("hash"), None)).unwrap();

    let Command::CreateToken(mut own_token) = token("ci", UserRole::Admin, Scope::Cluster) else {
        panic!("it makes a token");
    };
    own_token.owner = Some("ada".parse().unwrap());
    world.apply(&Command::CreateToken(own_token)).unwrap();

    // A token never has more rights than its owner, even if the owner loses rights later.
    let ci = Digest::of(b"ci");
    let allows = |world: &World, role| {
        let rights = holder::holder(&world.state, ci.as_str()).unwrap().rights;
        rights::allows(&world.state, &rights, role, Scope::Cluster)
    };
    assert!(allows(&world, UserRole::Developer) && !allows(&world, UserRole::Operator));

    let demote = Command::SetRole(SetRole {
        grantee: Grantee::Person("ada".parse().unwrap()),
        role: Some(UserRole::Viewer),
        scope: Scope::Cluster,
    });
    world.apply(&demote).unwrap();
    assert!(allows(&world, UserRole::Viewer) && !allows(&world, UserRole::Developer));

    let remove = Command::RemoveUser(RemoveUser { person: "ada".parse().unwrap(), keeps_tokens: false });
    world.apply(&remove).unwrap();
    for secret in ["one", "two", "ci"] {
        let hash = Digest::of(secret.as_bytes());
        assert_eq!(holder::holder(&world.state, hash.as_str()), None, "{secret}");
    }
}

#[test]
fn removing_a_user_removes_the_channels_that_they_and_their_revoked_tokens_added() {
    for (keeps_tokens, expected) in [(false, vec!["omar"]), (true, vec!["ci", "omar"])] {
        let mut world = World::new(1, 1);
        world.apply(&invite("ada", Some(Grant { role: UserRole::Developer, scope: Scope::Cluster }))).unwrap();
        let Command::CreateToken(mut own_token) = token("ci", UserRole::Developer, Scope::Cluster) else {
            panic!("it makes a token");
        };
        own_token.owner = Some("ada".parse().unwrap());
        world.apply(&Command::CreateToken(own_token)).unwrap();
        for author in ["ada", "ci", "omar"] {
            let subscription = Subscription {
                kind: ChannelKind::Webhook,
                address: Sealed(author.to_owned()),
                receiver: author.to_owned(),
                scope: Scope::Cluster,
                user: None,
            };
            world.apply(&authored_by(author, author, Command::AddChannel(AddChannel(subscription)))).unwrap();
        }

        world.apply(&Command::RemoveUser(RemoveUser { person: "ada".parse().unwrap(), keeps_tokens })).unwrap();

        let receivers: Vec<&str> =
            world.state.channels().map(|(_, channel)| channel.subscription.receiver.as_str()).collect();
        assert_eq!(receivers, expected);
    }
}

fn code(key: &str, step: u64) -> SecondFactor {
    let key = Sealed(key.to_owned());
    SecondFactor { key, step, recovery: Vec::new() }
}

/// A cluster in which `ada` has set up a second factor with the code of step 10, in the session `one`.
fn with_second_factor() -> World {
    let mut world = World::new(1, 1);
    world.apply(&invite("ada", None)).unwrap();
    let first = log_in("ada", "one", invited("ada"), Some("hash"));
    world.apply(&first).unwrap();
    let second = log_in("ada", "two", password("hash"), None);
    world.apply(&second).unwrap();
    world.apply(&invite("ada", None)).unwrap();

    let holder = holder::holder(&world.state, Digest::of(b"one").as_str()).unwrap();
    let set = Command::SetSecondFactor(SetSecondFactor {
        person: "ada".parse().unwrap(),
        password: Secret::new("hash".to_owned()),
        factor: Some(code("key", 10)),
        session: holder.token.unwrap(),
    });
    world.apply(&set).unwrap();
    world
}

#[test]
fn each_code_of_a_second_factor_works_once() {
    let mut world = with_second_factor();

    for (secret, code, is_accepted) in [
        ("none", None, false),
        ("of the setup", Some(code("key", 10)), false),
        ("of an earlier key", Some(code("old", 11)), false),
        ("next", Some(code("key", 12)), true),
        ("again", Some(code("key", 12)), false),
        ("earlier", Some(code("key", 11)), false),
    ] {
        let Command::LogIn(plain) = log_in("ada", secret, password("hash"), None) else {
            panic!("it logs in");
        };
        let outcome = world.apply(&Command::LogIn(LogIn { code, ..plain }));
        assert_eq!(outcome.is_ok(), is_accepted, "{secret}");
    }
}

#[test]
fn second_factor_ends_earlier_access_and_only_a_new_invitation_removes_it() {
    let mut world = with_second_factor();
    let accept = log_in("ada", "three", invited("ada"), Some("new hash"));

    let is_valid = |secret: &[u8]| holder::holder(&world.state, Digest::of(secret).as_str()).is_some();
    assert!(is_valid(b"one") && !is_valid(b"two"));
    assert!(world.apply(&accept).is_err());

    world.apply(&invite("ada", None)).unwrap();
    world.apply(&accept).unwrap();
    let without_code = log_in("ada", "four", password("new hash"), None);
    world.apply(&without_code).unwrap();
}

/// C9
#[test]
fn role_without_a_scope_keeps_the_only_scope_and_guesses_no_other() {
    let mut world = World::new(1, 1);
    let shop = Scope::Application(world.deploy_ok(&version_spec("shop", vec![instance_type("web", 1)])).application);
    let blog = Scope::Application(world.deploy_ok(&version_spec("blog", vec![instance_type("web", 1)])).application);
    for (user, scope) in [("ada", shop), ("omar", shop), ("omar", blog)] {
        world.apply(&invite(user, Some(Grant { role: UserRole::Developer, scope }))).unwrap();
    }

    for (user, role, expected) in [
        ("ada", Some(UserRole::Viewer), Some(shop)),
        ("ada", Some(UserRole::Admin), Some(shop)),
        ("ada", None, Some(shop)),
        ("omar", Some(UserRole::Viewer), None),
        ("omar", None, None),
        ("new", Some(UserRole::Viewer), None),
        ("new", Some(UserRole::Admin), Some(Scope::Cluster)),
    ] {
        let grantee = Grantee::Person(user.parse().unwrap());
        assert_eq!(implied_scope(&world.state, &grantee, role), expected, "{user} as {role:?}");
    }
}

#[test]
fn session_has_no_rights_until_the_required_second_factor_is_set_up() {
    let mut world = World::new(1, 1);
    world.apply(&invite("ada", Some(Grant::ALL))).unwrap();
    world.apply(&log_in("ada", "before", invited("ada"), Some("hash"))).unwrap();
    let session =
        |world: &World, secret: &str| holder::holder(&world.state, Digest::of(secret.as_bytes()).as_str()).unwrap();

    world.apply(&Command::RequireSecondFactor(RequireSecondFactor { is_required: true })).unwrap();
    world.apply(&log_in("ada", "after", password("hash"), None)).unwrap();
    let restricted = [session(&world, "before"), session(&world, "after")];
    let set_up = Command::SetSecondFactor(SetSecondFactor {
        person: "ada".parse().unwrap(),
        password: Secret::new("hash".to_owned()),
        factor: Some(code("key", 10)),
        session: restricted[1].token.unwrap(),
    });
    world.apply(&set_up).unwrap();

    assert!(restricted.iter().all(|holder| holder.lacks_second_factor && holder.rights.grants.is_empty()));
    assert_eq!(session(&world, "after").rights.grants, [Grant::ALL]);
}

#[test]
fn changing_the_password_ends_existing_sessions() {
    let mut world = World::new(1, 1);
    world.apply(&invite("ada", None)).unwrap();
    let first = log_in("ada", "one", invited("ada"), Some("hash"));
    world.apply(&first).unwrap();

    let second = log_in("ada", "two", password("hash"), Some("new hash"));
    world.apply(&second).unwrap();

    let is_valid = |secret: &[u8]| holder::holder(&world.state, Digest::of(secret).as_str()).is_some();
    assert!(!is_valid(b"one") && is_valid(b"two"));
    let old = log_in("ada", "three", password("hash"), None);
    assert_eq!(world.apply(&old).unwrap_err().code, RejectionCode::LoginRefused);
}

#[test]
fn provider_login_admits_known_users_and_cannot_be_replayed() {
    let mut world = World::new(1, 1);
    let claims = |subject: &str, is_verified, groups: &[&str], output: &str| {
        Proof::Provider(Claims {
            subject: subject.to_owned(),
            is_verified,
            groups: groups.iter().map(|&group| group.to_owned()).collect::<BTreeSet<_>>(),
            token_digest: Digest::of(output.as_bytes()),
        })
    };

    let group = Command::SetRole(SetRole {
        grantee: Grantee::Group("developers".to_owned()),
        role: Some(UserRole::Developer),
        scope: Scope::Cluster,
    });
    world.apply(&group).unwrap();
    world.apply(&invite("omar@example.com", Some(Grant::ALL))).unwrap();

    for (user, secret, proof, is_allowed) in [
        ("ada@example.com", "1", claims("1", true, &["developers"], "a"), true),
        // The same token of the provider again, from a thief.
        ("ada@example.com", "2", claims("1", true, &["developers"], "a"), false),
        ("ada@example.com", "3", claims("1", true, &["developers"], "b"), true),
        // Somebody else with the same address.
        ("ada@example.com", "4", claims("2", true, &["developers"], "c"), false),
        ("eve@example.com", "5", claims("3", true, &["guests"], "d"), false),
        // An address that the provider has not verified identifies no user.
        ("omar@example.com", "6", claims("4", false, &["developers"], "e"), false),
        ("omar@example.com", "7", claims("5", true, &[], "f"), true),
    ] {
        let result = world.apply(&log_in(user, secret, proof, None));
        assert_eq!(result.is_ok(), is_allowed, "{secret}: {result:?}");
    }
    assert_eq!(world.state.users().persons.len(), 2);
}

#[test]
fn last_administrator_cannot_be_removed() {
    let mut world = World::new(1, 1);
    world.apply(&token("first", UserRole::Admin, Scope::Cluster)).unwrap();
    world.apply(&invite("ada", Some(Grant::ALL))).unwrap();
    let tokens = access_tokens(&world.state).tokens;
    let revoke = Command::RevokeToken(RevokeToken { token: tokens[0].id });
    // An invited administrator does not count, because they may never log in.
    assert_eq!(world.apply(&revoke).unwrap_err().code, RejectionCode::Busy);
    world.apply(&log_in("ada", "one", invited("ada"), Some("hash"))).unwrap();
    world.apply(&revoke).unwrap();

    let remove = Command::RemoveUser(RemoveUser { person: "ada".parse().unwrap(), keeps_tokens: false });
    let demote = Command::SetRole(SetRole {
        grantee: Grantee::Person("ada".parse().unwrap()),
        role: None,
        scope: Scope::Cluster,
    });
    for command in [remove, demote] {
        assert_eq!(world.apply(&command).unwrap_err().code, RejectionCode::Busy);
    }
}

#[test]
fn workspace_cannot_exceed_its_limits() {
    let mut world = World::new(1, 1);
    let target = world.deploy_ok(&version_spec("hello", vec![instance_type("web", 2)]));
    let workspace = world.state.workspaces()[0].stub.clone();
    let limit = |instances, services| {
        Command::LimitWorkspace(LimitWorkspace {
            workspace: workspace.clone(),
            limits: WorkspaceLimits { instances, memory: None, services },
        })
    };
    let scale = |count| {
        Command::Scale(Scale {
            application: target.application,
            quantities: [(instance_type("web", 1).name, count)].into(),
        })
    };

    world.apply(&limit(Some(3), None)).unwrap();
    world.apply(&scale(3)).unwrap();
    let refused = world.apply(&scale(4)).unwrap_err();
    assert_eq!(refused.code, RejectionCode::LimitExceeded);
    assert!(refused.message.contains("may have 3 instances"), "{refused}");

    // Existing instances may exceed a lowered limit, and can be scaled down.
    world.apply(&limit(Some(1), None)).unwrap();
    world.apply(&scale(2)).unwrap();

    // A new version replaces its predecessor, so its instances are not counted on top.
    world.deploy_ok(&version_spec("hello", vec![instance_type("web", 2)]));
    assert_eq!(workspaces::used_in(&world.state, &workspace).unwrap().instances, Some(2));
}

#[test]
fn a_session_that_has_ended_cannot_remove_the_second_factor() {
    let mut world = with_second_factor();
    let remove = Command::SetSecondFactor(SetSecondFactor {
        person: "ada".parse().unwrap(),
        password: Secret::new("hash".to_owned()),
        factor: None,
        session: TokenId(999),
    });

    let refused = world.apply(&remove).unwrap_err();

    assert_eq!(refused.code, RejectionCode::Stale);
}
