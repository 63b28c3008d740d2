//! Code, services, secrets and passwords in the documents of `pm app export` and `pm app apply`.

use common::api::comparison::{Part, Risk};
use common::api::documents::ApplicationDocument;
use common::manifest::runtime::IMAGE;
use common::secret::Secret;
use pacemaker_core::definition::define::Operation;
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::records::settings::Value;
use pacemaker_views::definition::document::{self, Unmentioned};
use pacemaker_views::definition::secrets::{NewValue, value_to_store};

use super::generators::{SECRET, outside_service, sealed};
use super::risks::risks;
use super::{DEFAULT, definition, deploy, edit, image_manifest, manifest, requests, run, world_offering, world_with};

fn with_variable(name: &str, value: Value) -> Definition {
    Definition { variables: [(name.to_owned(), value)].into(), ..Definition::default() }
}

#[test]
fn literal_password_next_to_a_reference_is_exported_by_name_only() {
    let url = ["postgres://app:", SECRET, "@${{app.hostname}}/app"].concat();

    let document = document::export(with_variable("STORE", Value::Plain(url)));

    assert!(document.variables.is_empty());
    assert!(document.secrets.contains("STORE"));
}

#[test]
fn undeclared_secret_is_sealed_unless_that_would_change_the_application() {
    let world = world_with(&manifest("", "", ""));
    let store = |text: &str, current: Option<&Value>| {
        value_to_store(&world.state, NewValue { name: "TOKEN", plain: Some(text), sealed: sealed(1) }, current)
    };
    let plain = |text: &str| Value::Plain(text.to_owned());
    let recognized = Value::Secret(sealed(1).into_recognized());

    assert_eq!(store("sesame", None), recognized);
    assert_eq!(store("sesame", Some(&recognized)), recognized);
    assert_eq!(store("sesame", Some(&Value::Secret(sealed(2)))), Value::Secret(sealed(1)));
    assert_eq!(store("sesame", Some(&plain("sesame"))), plain("sesame"));
    assert_eq!(store("${{app.url}}", Some(&recognized)), plain("${{app.url}}"));
}

#[test]
fn name_of_a_secret_is_refused_under_variables() {
    for unmentioned in [Unmentioned::Keep, Unmentioned::Prune] {
        let current = with_variable("TOKEN", Value::Secret(sealed(1)));
        let document = ApplicationDocument {
            variables: [("TOKEN".to_owned(), "plain".to_owned())].into(),
            ..ApplicationDocument::default()
        };

        let refusal = document::applied(current, document, unmentioned).unwrap_err();

        assert!(refusal.message.contains("`TOKEN` is a secret"), "{refusal}");
    }
}

/// The passwords are removed immediately, but the login only applies if the release succeeds.
#[test]
fn pruning_passwords_opens_access_even_if_the_new_release_has_a_login() {
    let mut world = world_with(&manifest("", "", ""));
    edit(&mut world, |wanted| {
        wanted.access.passwords = [("guest".to_owned(), Secret::new(sealed(1).0))].into();
    });
    let mut current = definition(&world, DEFAULT);
    current.code.as_mut().unwrap().manifest = manifest("", "access: {login: people}", "");

    let wanted = document::applied(current, ApplicationDocument::default(), Unmentioned::Prune).unwrap();
    let comparison = run(&mut world, |world| requests::define(world, DEFAULT, wanted, Operation::Edit));

    assert_eq!(risks(&comparison), [(Risk::OpensAccess, Part::Access, "web")]);
    assert!(definition(&world, DEFAULT).types().any(|instance_type| instance_type.rules.login));
}

#[test]
fn old_export_does_not_bring_back_its_code_or_its_images() {
    let mut world = world_offering(1, IMAGE, &["1", "network"]);
    deploy(&mut world, DEFAULT, &image_manifest(1));
    let exported = document::export(definition(&world, DEFAULT));
    deploy(&mut world, DEFAULT, &image_manifest(2));
    let current = definition(&world, DEFAULT);

    let wanted = document::applied(current.clone(), exported, Unmentioned::Prune).unwrap();

    assert_eq!(wanted.code, current.code);
}

#[test]
fn file_that_names_earlier_code_is_refused() {
    let mut world = world_with(&manifest("", "", ""));
    let code = definition(&world, DEFAULT).code.map(|code| code.id());
    deploy(&mut world, DEFAULT, &manifest("", "health: {path: /up}", ""));
    let document = ApplicationDocument { code, ..ApplicationDocument::default() };

    let refusal = document::applied(definition(&world, DEFAULT), document, Unmentioned::Keep).unwrap_err();

    assert!(refusal.message.contains("Remove `code`"), "{refusal}");
}

#[test]
fn quantities_are_refused_for_an_application_without_code() {
    let quantities = [("web".parse().unwrap(), 4)].into();
    let document = ApplicationDocument { quantities, ..ApplicationDocument::default() };

    let refusal = document::applied(Definition::default(), document, Unmentioned::Keep).unwrap_err();

    assert!(refusal.message.contains("no release to scale"), "{refusal}");
}

#[test]
fn variables_of_a_service_stay_unless_the_file_is_pruned() {
    let mut service = outside_service(0);
    let without_variable = Definition { services: vec![service.clone()], ..Definition::default() };
    service.env.insert("STORE_ADDRESS".to_owned(), "{url}".to_owned());
    let current = Definition { services: vec![service], ..Definition::default() };
    let document = document::export(without_variable.clone());

    let kept = document::applied(current.clone(), document.clone(), Unmentioned::Keep).unwrap();
    let pruned = document::applied(current.clone(), document, Unmentioned::Prune).unwrap();

    assert_eq!(kept.services, current.services);
    assert_eq!(pruned.services, without_variable.services);
}
