//! Tokens that name several workspaces.

use std::collections::{BTreeMap, BTreeSet};

use common::digest::Digest;
use common::id::WorkspaceId;
use common::rights::UserRole;
use pacemaker_core::command::{Command, CreateToken, CreateWorkspace, DeleteWorkspace, RejectionCode, RemoveUser};
use pacemaker_core::limits::WORKSPACES_PER_TOKEN_MAX;
use pacemaker_core::records::users::{Grant, Scope};
use pacemaker_core::users::{holder, rights};

use super::users::invite;
use crate::world::World;

fn create_workspace(world: &mut World, name: &str) -> WorkspaceId {
    let create = CreateWorkspace { name: name.to_owned(), stub: name.parse().unwrap(), tags: BTreeMap::new() };
    world.apply(&Command::CreateWorkspace(create)).unwrap();
    world.state.workspace_by_stub(&name.parse().unwrap()).unwrap().id
}

fn token(scope: Scope, other_workspaces: BTreeSet<WorkspaceId>) -> CreateToken {
    CreateToken {
        name: "ci".to_owned(),
        hash: Digest::of(b"ci"),
        role: UserRole::Developer,
        scope,
        other_workspaces,
        domains_only: false,
        expires: None,
        owner: None,
    }
}

fn token_allows(world: &World, role: UserRole, scope: Scope) -> bool {
    holder::holder(&world.state, Digest::of(b"ci").as_str())
        .is_some_and(|holder| rights::allows(&world.state, &holder.rights, role, scope))
}

#[test]
fn token_has_its_role_in_each_of_its_workspaces_and_nowhere_else() {
    let mut world = World::new(1, 1);
    let [test, live, other] = ["test", "live", "other"].map(|name| create_workspace(&mut world, name));

    world.apply(&Command::CreateToken(token(Scope::Workspace(test), [live].into()))).unwrap();

    let may_deploy = [test, live, other].map(|id| token_allows(&world, UserRole::Developer, Scope::Workspace(id)));
    assert_eq!(may_deploy, [true, true, false]);
    assert!(!token_allows(&world, UserRole::Operator, Scope::Workspace(live)));
    assert!(!token_allows(&world, UserRole::Viewer, Scope::Cluster));
}

#[test]
fn token_outlives_a_deleted_workspace_but_has_no_role_in_its_successor() {
    let mut world = World::new(1, 1);
    let [test, live] = ["test", "live"].map(|name| create_workspace(&mut world, name));
    world.apply(&Command::CreateToken(token(Scope::Workspace(test), [live].into()))).unwrap();

    world.apply(&Command::DeleteWorkspace(DeleteWorkspace { workspace: "test".parse().unwrap() })).unwrap();
    let successor = create_workspace(&mut world, "test");

    assert!(token_allows(&world, UserRole::Developer, Scope::Workspace(live)));
    assert!(!token_allows(&world, UserRole::Viewer, Scope::Workspace(successor)));
}

#[test]
fn token_gains_no_workspace_when_its_owner_is_removed() {
    let mut world = World::new(1, 1);
    let [test, live] = ["test", "live"].map(|name| create_workspace(&mut world, name));
    world.apply(&invite("ada", Some(Grant { role: UserRole::Developer, scope: Scope::Workspace(test) }))).unwrap();
    let create = CreateToken { owner: Some("ada".parse().unwrap()), ..token(Scope::Workspace(test), [live].into()) };
    world.apply(&Command::CreateToken(create)).unwrap();
    assert!(token_allows(&world, UserRole::Developer, Scope::Workspace(test)));
    assert!(!token_allows(&world, UserRole::Developer, Scope::Workspace(live)));

    world.apply(&Command::RemoveUser(RemoveUser { person: "ada".parse().unwrap(), keeps_tokens: true })).unwrap();

    assert!(!token_allows(&world, UserRole::Developer, Scope::Workspace(live)));
}

#[test]
fn other_workspaces_are_limited_and_need_a_workspace_as_the_scope() {
    let mut world = World::new(1, 1);
    let live = create_workspace(&mut world, "live");
    let too_many = (100..).map(WorkspaceId).take(WORKSPACES_PER_TOKEN_MAX).collect();

    let for_cluster = world.apply(&Command::CreateToken(token(Scope::Cluster, [live].into())));
    let over_limit = world.apply(&Command::CreateToken(token(Scope::Workspace(live), too_many)));

    assert_eq!(for_cluster.unwrap_err().code, RejectionCode::Invalid);
    assert_eq!(over_limit.unwrap_err().code, RejectionCode::LimitExceeded);
}
