//! Payloads from the documentation of the forges, reduced to what is read and what could be confused with it.

use serde_json::json;

use super::*;

fn event(forge: Forge, name: &str, payload: &Value) -> Event {
    forge.delivery(name, payload).unwrap().event
}

#[test]
fn forge_is_identified_by_its_headers() {
    let identify = |headers: &[(&str, &'static str)]| {
        let headers = headers.to_vec();
        Forge::from_headers(|name| Some(headers.iter().find(|(header, _)| *header == name)?.1))
    };
    let gitea = [("x-github-event", "push"), ("x-gitea-event", "push")];

    assert_eq!(identify(&gitea), Some((Forge::Gitea, "push")));
    assert_eq!(identify(&gitea[..1]), Some((Forge::GitHub, "push")));
    assert_eq!(identify(&[("user-agent", "curl")]), None);
}

#[test]
fn pushes_name_their_branch() {
    let after = "da1560886d4f094c3e6c9ef40349f7d38b5d27d7";
    let github_push = |reference: &str, after: &str| {
        json!({
            "ref": reference, "before": after, "after": after, "deleted": false,
            "repository": { "full_name": "acme/shop", "default_branch": "main" },
        })
    };
    let github = github_push("refs/heads/main", after);
    let gitlab = json!({
        "object_kind": "push", "ref": "refs/heads/sale", "after": after, "checkout_sha": after,
        "project": { "path_with_namespace": "acme/web/shop", "default_branch": "main" },
        "repository": { "name": "shop" },
    });
    let push = |branch: &str, is_default| Event::Push { branch: branch.to_owned(), is_default };

    assert_eq!(event(Forge::GitHub, "push", &github), push("main", true));
    assert_eq!(event(Forge::Gitea, "push", &github), push("main", true));

    let delivery = Forge::GitLab.delivery("Push Hook", &gitlab).unwrap();
    assert_eq!(delivery.repository, "acme/web/shop");
    assert_eq!(delivery.event, push("sale", false));

    let deleted = github_push("refs/heads/main", &"0".repeat(40));
    let tag = github_push("refs/tags/v1", after);
    for ignored in [deleted, tag] {
        assert_eq!(event(Forge::GitHub, "push", &ignored), Event::Other);
    }
    assert_eq!(event(Forge::GitHub, "ping", &github), Event::Other);
    assert_eq!(Forge::GitHub.delivery("push", &json!([])), None);
}

#[test]
fn pull_requests_from_forks_are_recognized() {
    let github = |action: &str, from: &str| {
        json!({
            "action": action, "number": 7,
            "pull_request": {
                "number": 7,
                "head": { "ref": "idea", "repo": { "full_name": from } },
                "base": { "ref": "main", "repo": { "full_name": "acme/shop" } },
            },
            "repository": { "full_name": "acme/shop" },
        })
    };
    let gitlab = json!({
        "project": { "path_with_namespace": "acme/shop" },
        "object_attributes": {
            "id": 99, "iid": 7, "action": "merge", "source_branch": "idea", "target_branch": "main",
            "source_project_id": 14, "target_project_id": 14,
        },
    });
    let expected = |is_closed, is_from_fork| {
        Event::PullRequest(PullRequest { number: 7, branch: "idea".to_owned(), is_closed, is_from_fork })
    };

    let opened = github("opened", "acme/shop");
    assert_eq!(event(Forge::GitHub, "pull_request", &opened), expected(false, false));

    let pushed = github("synchronized", "eve/shop");
    assert_eq!(event(Forge::Gitea, "pull_request_sync", &pushed), expected(false, true));

    let labelled = github("labeled", "acme/shop");
    assert_eq!(event(Forge::GitHub, "pull_request", &labelled), Event::Other);

    assert_eq!(event(Forge::GitLab, "Merge Request Hook", &gitlab), expected(true, false));
}

#[test]
fn editing_a_closed_merge_request_does_not_bring_its_preview_back() {
    let is_ignored = |state: &str| {
        let payload = json!({
            "project": { "path_with_namespace": "acme/shop" },
            "object_attributes": { "iid": 7, "action": "update", "state": state, "source_branch": "idea" },
        });
        event(Forge::GitLab, "Merge Request Hook", &payload) == Event::Other
    };

    let ignored = ["opened", "closed", "merged", "locked"].map(is_ignored);

    assert_eq!(ignored, [false, true, true, true]);
}

#[test]
fn webhook_is_matched_to_its_repository_by_name() {
    for address in [
        "https://github.com/Acme/shop.git",
        "https://me:secret@github.com/acme/shop/",
        "git@github.com:acme/shop.git",
        "ssh://git@example.com:2222/acme/shop",
        "https://example.com/gitlab/acme/shop.git",
    ] {
        assert!(matches_url("acme/shop", address), "{address}");
    }

    for address in ["https://github.com/notacme/shop.git", "https://github.com/acme/shop2", "shop"] {
        assert!(!matches_url("acme/shop", address), "{address}");
    }
    assert!(!matches_url("", "https://github.com/acme/shop"));
}

#[test]
fn commit_statuses_use_the_endpoint_of_each_forge() {
    let status = Status {
        commit: "abc",
        progress: Progress::Failed,
        description: "no",
        url: Some("http://shop.example.com/"),
        context: "shop in live",
    };
    let request_for = |forge: Forge, address: &str| {
        let request = forge.status(address, &status).unwrap();
        (request.url, request.body.get("state").unwrap().as_str().unwrap().to_owned())
    };
    let expect = |url: &str, state: &str| (url.to_owned(), state.to_owned());

    assert_eq!(
        request_for(Forge::GitHub, "https://github.com/acme/shop.git"),
        expect("https://api.github.com/repos/acme/shop/statuses/abc", "failure")
    );
    assert_eq!(
        request_for(Forge::GitHub, "https://me@git.acme.com/acme/shop.git"),
        expect("https://git.acme.com/api/v3/repos/acme/shop/statuses/abc", "failure")
    );
    assert_eq!(
        request_for(Forge::Gitea, "https://codeberg.org/acme/shop"),
        expect("https://codeberg.org/api/v1/repos/acme/shop/statuses/abc", "failure")
    );
    assert_eq!(
        request_for(Forge::GitLab, "https://gitlab.com/acme/web/shop.git"),
        expect("https://gitlab.com/api/v4/projects/acme%2Fweb%2Fshop/statuses/abc", "failed")
    );
    assert!(Forge::GitHub.status("git@github.com:acme/shop", &status).is_none());
}
