//! Deployments through the API, with a node that obeys.

use common::api::applications::{ACT_ON_VERSION, DEPLOY, ProjectFacts, ROLLBACK};
use common::api::certificates::FOR_ROUTERS;
use common::api::comparison::Consent;
use common::api::routes::TABLE;
use common::api::settings::{CHANGE, ChangeSettings, SettingChange};
use common::api::why::EXPLAIN;
use common::api::{DeployRequest, ProblemCode, ReasonQuery, VersionAction, WatchQuery};
use common::assignment::{Assignment, PackageReference};
use common::digest::Digest;
use common::id::{Generation, VersionNumber, WorkspaceStub};
use common::job::{Job, JobState};
use common::plan::PlanItem;
use common::secret::{MASK, Secret};
use pacemaker_client::Client;

use crate::harness::{Pacemaker, eventually, fresh};
use crate::node::FakeNode;

pub(crate) const MANIFEST: &str = "
manifest:
  format: 1
application:
  name: hello
instances:
  - name: web
    quantity: 2
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters:
        launch_command: \"serve %(port)d\"
";

#[tokio::test]
async fn deployment_completes_and_is_routed() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;

    let job = deploy(&client, b"first").await;

    assert_eq!(job.state, JobState::Succeeded, "{job:?}");
    let views = client.applications(None, Some("hello")).await.unwrap();
    let [view] = &*views else { panic!("{views:?}") };
    assert_eq!(view.current.map(|version| version.0), Some(1));
    assert!(view.urls.iter().any(|url| url.contains("hello")), "{:?}", view.urls);
    let routes = client.watch(&TABLE, (), WatchQuery::at_once()).await.unwrap().unwrap();
    assert!(routes.routes.values().any(|route| route.backends.len() == 2));
    let query = ReasonQuery { application: Some(view.id), ..ReasonQuery::default() };
    let reason = client.get(&EXPLAIN, (), &query).await.unwrap();
    assert!(!reason.summary.is_empty());
}

#[tokio::test]
async fn secrets_are_visible_to_nodes_but_not_to_administrators() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;
    let secret = SettingChange {
        name: "API_KEY".parse().unwrap(),
        instance_type: None,
        value: Some(Secret::new("open sesame".to_owned())),
        is_secret: true,
    };
    let settings = ChangeSettings {
        workspace: WorkspaceStub::parse("default").unwrap(),
        application: "hello".parse().unwrap(),
        changes: vec![secret],
        retry: None,
        import: None,
    };
    client.change(&CHANGE, (), &settings, None).await.unwrap();
    deploy(&client, b"first").await;
    let node = client.nodes().await.unwrap()[0].id;

    let for_node = pacemaker.node().watch_assignment(node, Generation(0)).await;
    let for_users = client.watch_assignment(node, Generation(0)).await;

    let key = |assignment: &Assignment| assignment.instances[0].env["API_KEY"].clone();
    assert_eq!(key(&for_node.unwrap().unwrap()), "open sesame");
    assert_eq!(key(&for_users.unwrap().unwrap()), MASK);

    // Routers get the key for passwords before the cluster has any rule or certificate.
    let query = WatchQuery::after(Generation(0));
    let certificates = client.watch(&FOR_ROUTERS, (), query).await.unwrap();
    assert_eq!(certificates.unwrap().tickets.reveal(), MASK);
}

#[tokio::test]
async fn second_release_takes_over_and_rollback_restores_the_first() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;

    let first = deploy(&client, b"first").await;
    let second = deploy(&client, b"second").await;
    assert_eq!(second.state, JobState::Succeeded, "{second:?}");
    assert_eq!(current(&client, &first).await, Some(2));

    let started = client.change(&ROLLBACK, first.application, &(), Some("key-1")).await.unwrap();
    let rollback = wait_for_job(&client, started.job).await;
    assert_eq!(rollback.state, JobState::Succeeded, "{rollback:?}");
    assert_eq!(current(&client, &first).await, Some(1));
}

#[tokio::test]
async fn rollback_with_an_old_number_or_an_old_comparison_is_refused() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;
    let first = deploy(&client, b"first").await;
    deploy(&client, b"second").await;
    let id = first.application;
    let path = ROLLBACK.path_to(&id);
    let seen = Consent::Comparison(client.dry_run(&ROLLBACK, &path, &()).await.unwrap().id.unwrap());
    deploy(&client, b"third").await;

    let to_release = |number| (id, VersionNumber(number), VersionAction::Rollback);
    let old_number = client.change(&ACT_ON_VERSION, to_release(1), &(), None).await.unwrap_err();
    let old_comparison = client.change_with_consent(&ROLLBACK, id, &(), "key-1", &seen).await.unwrap_err();

    assert_eq!(old_number.status(), Some(409));
    assert_eq!(old_comparison.problem().unwrap().code, ProblemCode::ComparisonStale);
    assert_eq!(current(&client, &first).await, Some(3));

    let seen = Consent::Comparison(client.dry_run(&ROLLBACK, &path, &()).await.unwrap().id.unwrap());
    let started = client.change_with_consent(&ACT_ON_VERSION, to_release(2), &(), "key-2", &seen).await.unwrap();
    wait_for_job(&client, started.job).await;
    let repeated = client.change_with_consent(&ACT_ON_VERSION, to_release(2), &(), "key-2", &seen).await.unwrap();

    assert_eq!(repeated.job, started.job);
    assert_eq!(current(&client, &first).await, Some(2));
}

#[tokio::test]
async fn rollback_and_deployment_that_open_access_are_refused_without_consent() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;
    let first = deploy(&client, b"public").await;
    let mut private = request_for(upload(&client, b"private").await);
    private.manifest.push_str("    access: {networks: [10.0.0.0/8]}\n");
    wait_for_job(&client, client.deploy(&private, "private").await.unwrap().job).await;
    let public = request_for(upload(&client, b"public again").await);

    let deployment = client.deploy(&public, "public").await.unwrap_err();
    let rollback = client.change(&ROLLBACK, first.application, &(), None).await.unwrap_err();

    assert_eq!(deployment.problem().unwrap().code, ProblemCode::ConsentRequired);
    assert_eq!(rollback.problem().unwrap().code, ProblemCode::ConsentRequired);
    assert_eq!(current(&client, &first).await, Some(2));

    let id = rollback.problem().unwrap().dry_run.clone().unwrap().id.unwrap();
    let seen = Consent::Comparison(id);
    let started = client.change_with_consent(&ROLLBACK, first.application, &(), "back", &seen).await.unwrap();
    wait_for_job(&client, started.job).await;
    wait_for_job(&client, client.deploy(&private, "private-again").await.unwrap().job).await;
    let started = client.change_with_consent(&DEPLOY, (), &public, "public", &Consent::AnyWarning).await.unwrap();
    wait_for_job(&client, started.job).await;

    assert_eq!(current(&client, &first).await, Some(4));
}

#[tokio::test]
async fn deployment_continues_after_a_pacemaker_crash() {
    let (directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;
    drop(node);
    let started = start_deploy(&client, b"first").await;
    pacemaker.crash();

    let pacemaker = Pacemaker::start(directory.path()).await;
    let client = pacemaker.administrator();
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;

    let job = wait_for_job(&client, started).await;
    assert_eq!(job.state, JobState::Succeeded, "{job:?}");
}

#[tokio::test]
async fn invalid_manifest_is_rejected_with_its_errors() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let source = upload(&client, b"source").await;

    let request = DeployRequest {
        manifest: "manifest: {format: 1}\napplication: {nane: hello}\n".to_owned(),
        ..request_for(source)
    };
    let error = client.deploy(&request, "key-1").await.unwrap_err();

    let problem = error.problem().unwrap();
    assert_eq!((problem.status, &*problem.code), (422, "manifest_invalid"));
    assert!(!problem.faults.is_empty());
}

#[tokio::test]
async fn source_that_was_never_uploaded_is_refused() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;

    let request = request_for(Digest::of(b"never"));
    let error = client.deploy(&request, "key-1").await.unwrap_err();

    assert_eq!(error.problem().unwrap().code, "package_not_found");
}

#[tokio::test]
async fn same_idempotency_key_deploys_once() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;
    let request = request_for(upload(&client, b"source").await);

    let once = client.deploy(&request, "the same key").await.unwrap();
    let again = client.deploy(&request, "the same key").await.unwrap();
    let other = client.deploy(&request, "another key").await;

    assert_eq!(once.job, again.job);
    if let Ok(other) = other {
        assert_ne!(once.job, other.job);
    }
    assert_eq!(wait_for_job(&client, once.job).await.state, JobState::Succeeded);
}

#[tokio::test]
async fn confirmed_deployment_is_refused_once_its_comparison_is_stale_and_its_job_keeps_the_story() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;
    let mut request = request_for(upload(&client, b"second").await);
    request.project.plan = vec![PlanItem::conclusion("Procfile:1", "runs `serve --key=swordfish-42`")];
    request.project.imports.push(SettingChange {
        name: "API_KEY".parse().unwrap(),
        instance_type: None,
        value: Some(Secret::new("swordfish-42".to_owned())),
        is_secret: true,
    });
    let dry_run = async |request: &DeployRequest| client.dry_run(&DEPLOY, DEPLOY.path, request).await.unwrap();
    request.confirms = dry_run(&request).await.id;
    deploy(&client, b"first").await;

    let stale = client.deploy(&request, "key").await.unwrap_err();
    let fresh = dry_run(&request).await;
    request.confirms = fresh.id;
    let started = client.deploy(&request, "key").await.unwrap();
    wait_for_job(&client, started.job).await;
    let repeated = client.deploy(&request, "key").await.unwrap();

    assert_eq!(stale.problem().unwrap().code, ProblemCode::ComparisonStale);
    assert_eq!((started.version.0, repeated.job), (2, started.job));
    let story = client.job(started.job).await.unwrap().story;
    assert_eq!((&story.plan, &story.comparison), (&fresh.plan, &fresh.comparison));
    assert_eq!(story.plan[0].to_string(), format!("Procfile:1: runs `serve --key={MASK}`"));
    assert!(story.comparison.iter().any(|effect| effect.name == "API_KEY"));
}

/// The plain request to deploy [`MANIFEST`].
pub(crate) fn request_for(source: Digest) -> DeployRequest {
    DeployRequest {
        workspace: WorkspaceStub::parse("default").unwrap(),
        manifest: MANIFEST.to_owned(),
        source,
        promote: true,
        revision: None,
        origin: None,
        suggested_keep: Vec::new(),
        clean: false,
        unless_unchanged: false,
        backup: false,
        rehearsal: None,
        suggested_services: Vec::new(),
        project: ProjectFacts::default(),
        confirms: None,
    }
}

pub(crate) async fn upload(client: &Client, content: &[u8]) -> Digest {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    let package = PackageReference { digest: Digest::of(content), size: content.len() as u64 };
    client.upload_package(&package, file.path(), &|_| ()).await.unwrap();
    package.digest
}

pub(crate) async fn start_deploy(client: &Client, content: &[u8]) -> common::id::JobId {
    let request = request_for(upload(client, content).await);
    let key = Digest::of(content).to_string();
    client.deploy(&request, &key).await.unwrap().job
}

async fn deploy(client: &Client, content: &[u8]) -> Job {
    let job = start_deploy(client, content).await;
    wait_for_job(client, job).await
}

/// Follows the job by its generations to its end.
pub(crate) async fn wait_for_job(client: &Client, job: common::id::JobId) -> Job {
    let mut after = Generation(0);
    let follow = async {
        loop {
            if let Some(view) = client.watch_job(job, after).await.unwrap() {
                assert!(view.generation > after);
                after = view.generation;
                if view.job.state.is_final() {
                    return view.job;
                }
            }
        }
    };

    let timeout = std::time::Duration::from_secs(30);
    match tokio::time::timeout(timeout, follow).await {
        Ok(job) => job,
        Err(_) => panic!("not finished: {:?}", client.job(job).await),
    }
}

async fn current(client: &Client, job: &Job) -> Option<u64> {
    eventually("the application is there", async || client.application(job.application).await.ok())
        .await
        .current
        .map(|version| version.0)
}
