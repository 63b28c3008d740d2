//! Turns what a rehearsal has observed into its problems and its verdict, and says what it did not try.

use std::collections::BTreeSet;

use common::api::rehearsals::{
    LOCK_LIMIT_DEFAULT, PageResult, ProblemKind, Rehearsal, RehearsalProblem, RehearsedPage, Verdict,
};
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::job::StepName;
use common::manifest::service::MONGODB;
use common::text::shell_word;
use common::time::Span;
use pacemaker_core::State;
use pacemaker_core::lookups::service_kinds::kind_of;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::procedures::rehearsing::release::{plugin_in_copy, runs_in_copy};
use pacemaker_core::records::rehearsals::{RehearsalOrder, RehearsalStage, RunningRehearsal, StageFailure};
use pacemaker_core::text::tail;

use crate::isolation::air_gaps;
use crate::kept_paths::written::WrittenFilesRule;
use crate::rehearsals::evidence::{
    MissingEvidence, PageStanding, missing_in_current, missing_in_new, standing, untried_pages,
};
use crate::rehearsals::pages::{is_broken, is_error, is_much_slower, works};
use crate::rehearsals::room::describe_disturbance;
use crate::rehearsals::schema;

/// The most refused connections that a result keeps. Users read only the first few.
const REFUSED_MAX: usize = 20;
/// The output that is kept of a failed job: the end of a traceback. The job's log has all of it.
const OUTPUT_MAX_BYTES: usize = 2_048;
/// The most paths that a command in a problem names. The next proof names the others.
const NAMED_PATHS_MAX: usize = 10;

/// The complete results of a rehearsal that has tried all that it could.
pub fn conclude(state: &State, reports: &NodeReports, work: &RunningRehearsal) -> Rehearsal {
    let mut report = work.report.clone();
    if let Some(copy) = work.copy_id() {
        report.refused = air_gaps::refusals(state, reports, copy);
        report.refused.truncate(REFUSED_MAX);
    }
    if report.pages.iter().any(|page| page.before.is_some()) || work.failure.is_none() {
        report.untried.extend(untried_pages(&report.pages, &login_advice(state, work)));
        report.untried.extend(untried_parts(state, work));
    }

    let mut report = judge(report, work.failure.as_ref(), &work.order);
    if !report.problems.is_empty()
        && let Some(reason) = describe_disturbance(state, work)
    {
        report.problems = vec![problem_of_failure(&report, &StageFailure::Interrupted(reason))];
        report.verdict = Some(Verdict::Inconclusive);
    }

    if report.release.is_none()
        && let Some(problem) = files_without_backup(state, reports, work)
    {
        report.problems.retain(|problem| problem.kind != ProblemKind::NoWorkingPage);
        report.problems.push(problem);
        report.verdict = Some(Verdict::Failed);
        report.recovery_time = None;
    }
    report
}

/// The step that lets a rehearsal reach the pages behind a login.
fn login_advice(state: &State, work: &RunningRehearsal) -> String {
    let application = state.application_argument(work.original);
    let has_login = state.applications().get(&work.original).is_some_and(|original| original.rehearsal_login.is_some());
    if has_login {
        format!(
            "the stored login does not open them, for example because it has expired or is newer than the data. \
             `pm release login {application}` replaces it"
        )
    } else {
        format!("`pm release login {application}` stores a cookie for them")
    }
}

/// The settings, uploads and records that production has written outside of its kept paths. The copy may serve pages
/// without them, such as an installer, but a recovery would lose them.
fn files_without_backup(state: &State, reports: &NodeReports, work: &RunningRehearsal) -> Option<RehearsalProblem> {
    let application = state.applications().get(&work.original)?;
    let current = application.current_version()?;
    let rule = WrittenFilesRule::between(state, application, current, current)?;
    let paths: BTreeSet<String> = state
        .instances_of(current)
        .filter_map(|instance| reports.usage_of(instance.id, instance.node))
        .flat_map(|usage| &usage.written.irreplaceable)
        .map(ToString::to_string)
        .filter(|path| !rule.is_disposable(path) && !current.spec.persists(path))
        .collect();
    if paths.is_empty() {
        return None;
    }

    let arguments: Vec<String> = paths.iter().take(NAMED_PATHS_MAX).map(|path| shell_word(path)).collect();
    let message = format!(
        "the application has written files that no backup has: `pm keep {} {}` keeps them",
        state.application_argument(application.id),
        arguments.join(" ")
    );
    Some(RehearsalProblem { kind: ProblemKind::NoBackup, message, output: String::new() })
}

/// The duration of the release commands that the rehearsal's last part has run.
pub fn release_command_time(state: &State, work: &RunningRehearsal) -> Option<Span> {
    let part = state.job(*state.job(work.report.job)?.parts.last()?)?;
    let step = part.steps.iter().find(|step| step.name == StepName::Release)?;
    Some(step.ended?.since(step.started?))
}

/// Adds the problems and the verdict.
fn judge(mut report: Rehearsal, failure: Option<&StageFailure>, order: &RehearsalOrder) -> Rehearsal {
    // An application without pages, such as a worker, can only show with a command that it works.
    let is_shown_by_command = report.pages.is_empty() && order.command.is_some() && failure.is_none();
    let gap_in_current = if is_shown_by_command { None } else { missing_in_current(&report.pages) };
    let gap_in_new = if is_shown_by_command { None } else { missing_in_new(&report.pages) };

    let recovery_problems = recovery_problems(&report);
    if !recovery_problems.is_empty() || gap_in_current.is_some() {
        report.recovery_time = None;
    }

    let (mut problems, gap) = if report.release.is_some() {
        (release_problems(&report, order.lock_limit.unwrap_or(LOCK_LIMIT_DEFAULT)), gap_in_new)
    } else {
        (recovery_problems, gap_in_current)
    };
    problems.extend(failure.map(|failure| problem_of_failure(&report, failure)));
    if problems.is_empty() && report.release.is_some() && report.migration.is_none() {
        let message = "the schema was not compared before and after the migration: rehearse again".to_owned();
        problems.push(RehearsalProblem { kind: ProblemKind::Interrupted, message, output: String::new() });
    }
    if problems.is_empty() {
        problems.extend(gap.map(|gap| no_working_page(&report, gap)));
    }

    let says_nothing =
        |problem: &RehearsalProblem| matches!(problem.kind, ProblemKind::Interrupted | ProblemKind::NoWorkingPage);
    report.verdict = Some(if problems.is_empty() {
        Verdict::Passed
    } else if problems.iter().all(says_nothing) {
        Verdict::Inconclusive
    } else {
        Verdict::Failed
    });
    Rehearsal { problems, ..report }
}

fn no_working_page(report: &Rehearsal, gap: MissingEvidence) -> RehearsalProblem {
    let message = match gap {
        MissingEvidence::NoPage if report.pages.is_empty() => {
            "the application has no page to request, so nothing shows that it works: name a check with `--command`"
        }
        MissingEvidence::NoPage => {
            "no page has worked in the copy: store a login with `pm release login`, or name a page that needs none \
             with `--path`"
        }
        MissingEvidence::UnlikeProduction => {
            "at least half of the pages that work in production do not work in the copy's current release: the copy \
             lacks something, such as a file that is not kept, or an outside service"
        }
        MissingEvidence::OldData => {
            "most pages of production are missing in the copy, and may be newer than its data: make a backup with \
             `pm service backup`, and try again"
        }
        MissingEvidence::TurnedAway => {
            "at least half of the working pages redirect or refuse after the migration: check whether they lead to an \
             upgrade, an installer or a login"
        }
    };
    RehearsalProblem { kind: ProblemKind::NoWorkingPage, message: message.to_owned(), output: String::new() }
}

/// The reasons why a start of the current release does not prove that the application can be recovered.
fn recovery_problems(report: &Rehearsal) -> Vec<RehearsalProblem> {
    let mut problems = Vec::new();
    for data in report.data.iter().filter(|data| data.at.is_none() && !data.is_cache) {
        let message = format!("`{}` has no backup, so its data could not be recovered", data.service);
        problems.push(RehearsalProblem { kind: ProblemKind::NoBackup, message, output: String::new() });
    }

    // Some pages may need a connection that was refused. That is no excuse if no page works.
    let has_working_page = report.pages.iter().filter_map(|page| page.before.as_ref()).any(works);
    let has_refusals = report.refused.iter().any(|refusal| refusal.version == report.current && !refusal.is_command);
    let excuses_errors = has_refusals && has_working_page;

    for page in report.pages.iter().filter(|page| standing(page) == PageStanding::Different) {
        if let Some(result) = page.before.as_ref().filter(|result| !(excuses_errors && is_error(result))) {
            let situation = "on the restored data, although it works in production";
            problems.push(page_problem(ProblemKind::PageNotRecovered, page, result, situation));
        }
    }
    problems
}

/// The problems that the new release has brought, in the order in which visitors would meet them.
fn release_problems(report: &Rehearsal, lock_limit: Span) -> Vec<RehearsalProblem> {
    let mut problems = Vec::new();
    if let Some(lock) = report.lock.as_ref().filter(|lock| lock.duration >= lock_limit) {
        let message =
            format!("the release commands blocked {} of {} for {}", lock.blocks, lock.target, lock.duration.rounded());
        problems.push(RehearsalProblem { kind: ProblemKind::LongLock, message, output: String::new() });
    }

    problems.extend(report.migration.iter().flat_map(|effects| schema::problems(effects, report.current)));

    let situation = format!(
        "in the current release {} after the migration, so neither the switch nor a rollback is safe",
        report.current
    );
    for page in &report.pages {
        if let (Some(before), Some(migrated)) = (&page.before, &page.migrated)
            && is_broken(before, migrated)
        {
            problems.push(page_problem(ProblemKind::BreaksCurrentRelease, page, migrated, &situation));
        }
    }

    for page in &report.pages {
        let (Some(before), Some(new)) = (&page.before, &page.new) else {
            continue;
        };
        if is_broken(before, new) {
            problems.push(page_problem(ProblemKind::BrokenPage, page, new, "in the new release"));
        } else if is_much_slower(before, new) {
            let message =
                format!("`GET {}` takes {} instead of {}", page.path, new.time.rounded(), before.time.rounded());
            problems.push(RehearsalProblem { kind: ProblemKind::SlowerPage, message, output: String::new() });
        }
    }
    problems
}

fn page_problem(kind: ProblemKind, page: &RehearsedPage, result: &PageResult, situation: &str) -> RehearsalProblem {
    let response = match (result.status, &result.location) {
        (None, _) => "no response".to_owned(),
        (Some(_), Some(target)) => format!("a redirect to `{target}`"),
        (Some(status), None) => format!("status {status}"),
    };
    let message = format!("`GET {}` gives {response} {situation}", page.path);
    RehearsalProblem { kind, message, output: result.error.clone().unwrap_or_default() }
}

/// The problem that has ended the trial early.
fn problem_of_failure(report: &Rehearsal, failure: &StageFailure) -> RehearsalProblem {
    let (stage, failure) = match failure {
        StageFailure::Failed(stage, failure) => (*stage, failure),
        StageFailure::Interrupted(reason) => {
            let message = format!("the rehearsal ended early: {reason}");
            return RehearsalProblem { kind: ProblemKind::Interrupted, message, output: String::new() };
        }
    };

    // If the current release does not run in the copy, nothing is known about the new release.
    let unless_new = |kind| if report.release.is_some() { ProblemKind::Interrupted } else { kind };
    let (kind, summary) = match stage {
        RehearsalStage::Building => (ProblemKind::BuildFailed, "could not build the release"),
        RehearsalStage::Restoring => (unless_new(ProblemKind::RestoreFailed), "could not restore the data"),
        RehearsalStage::Starting => {
            (unless_new(ProblemKind::CurrentDoesNotStart), "the current release does not start on the restored data")
        }
        RehearsalStage::Migrating if failure.step == StepName::Release => {
            (ProblemKind::ReleaseCommandFailed, "the migration fails on production's data")
        }
        RehearsalStage::Switching => (ProblemKind::NewDoesNotStart, "the new release does not start"),
        RehearsalStage::RunningCommand => (ProblemKind::CommandFailed, "your command has failed"),
        RehearsalStage::RollingBack => (
            ProblemKind::BreaksCurrentRelease,
            "the current release does not start after the migration, so a rollback is not safe",
        ),
        RehearsalStage::Planning
        | RehearsalStage::Creating
        | RehearsalStage::VisitingBefore
        | RehearsalStage::Migrating
        | RehearsalStage::VisitingMigrated
        | RehearsalStage::VisitingNew
        | RehearsalStage::PlacingCommand
        | RehearsalStage::Concluding
        | RehearsalStage::Deleting => (ProblemKind::Interrupted, "could not set up the copy"),
    };

    let message = format!("{summary}: {}", failure.message);
    RehearsalProblem { kind, message, output: tail(&failure.output_tail, OUTPUT_MAX_BYTES) }
}

/// The workers, crons and services of production that the copy lacks.
fn untried_parts(state: &State, work: &RunningRehearsal) -> Vec<String> {
    let Some(original) = state.applications().get(&work.original) else {
        return Vec::new();
    };
    let Some(version) = original.versions.get(&work.report.release.unwrap_or(work.report.current)) else {
        return Vec::new();
    };

    let workers = version.types().filter(|spec| spec.standalone && !runs_in_copy(version, spec));
    let mut untried: Vec<String> = workers.map(|spec| format!("the worker `{}`", spec.name)).collect();
    if !original.added_crons.is_empty() || version.types().any(|spec| !spec.crons.is_empty()) {
        untried.push("cron jobs".to_owned());
    }

    let outside = version.spec.services.iter().filter(|service| plugin_in_copy(state, original, service).is_none());
    untried.extend(outside.map(|service| format!("the service `{}`, which is outside the cluster", service.name)));

    if work.report.release.is_some() {
        let is_mongodb =
            |service: &&ServiceSpec| kind_of(state, original.id, service).is_some_and(|kind| kind.as_str() == MONGODB);
        let documents = version.spec.services.iter().filter(is_mongodb);
        untried.extend(documents.map(|service| format!("changes to the collections of `{}`", service.name)));

        let has_volumes =
            |spec: &&InstanceTypeSpec| spec.runtime.image().is_some_and(|image| !image.volumes.is_empty());
        let servers = version.types().filter(|spec| !spec.is_public()).filter(has_volumes);
        untried.extend(servers.map(|spec| format!("the schema of a database server in the image of `{}`", spec.name)));
    }
    untried
}

#[cfg(test)]
mod tests {
    use common::air_gap::{Refusal, RefusedDestination};
    use common::api::rehearsals::{MigrationEffects, RehearsedService};
    use common::id::VersionNumber;
    use common::job::JobFailure;
    use common::locks::{BlockedAccess, BlockingLock, LockTarget};
    use common::time::Timestamp;
    use pacemaker_core::records::rehearsals::SealedCommand;
    use pacemaker_core::records::settings::Sealed;

    use super::*;
    use crate::rehearsals::evidence::tests::{page, redirected};

    fn service(name: &str, at: Option<Timestamp>, is_cache: bool) -> RehearsedService {
        RehearsedService { service: name.parse().unwrap(), at, backup: None, is_cache }
    }

    fn proof() -> Rehearsal {
        Rehearsal {
            current: VersionNumber(1),
            data: vec![service("db", Some(Timestamp(5)), false), service("cache", None, true)],
            recovery_time: Some(Span::seconds(9)),
            pages: vec![page("/", [200; 3])],
            ..Rehearsal::default()
        }
    }

    fn harmless() -> Rehearsal {
        Rehearsal { release: Some(VersionNumber(2)), migration: Some(MigrationEffects::default()), ..proof() }
    }

    fn judged(report: Rehearsal, failure: Option<&StageFailure>) -> (Verdict, Vec<ProblemKind>) {
        let report = judge(report, failure, &RehearsalOrder::default());
        (report.verdict.unwrap(), report.problems.iter().map(|problem| problem.kind).collect())
    }

    fn failed(stage: RehearsalStage, step: StepName) -> StageFailure {
        StageFailure::Failed(stage, Box::new(JobFailure::new(step, "failed", "exit code 1".to_owned())))
    }

    fn lock(milliseconds: u64) -> BlockingLock {
        let target = LockTarget::Table("orders".to_owned());
        BlockingLock { target, blocks: BlockedAccess::ReadsAndWrites, duration: Span(milliseconds) }
    }

    #[test]
    fn harmless_release_passes_and_proves_the_recovery() {
        let report = judge(Rehearsal { lock: Some(lock(50)), ..harmless() }, None, &RehearsalOrder::default());

        assert_eq!(report.verdict, Some(Verdict::Passed));
        assert_eq!(report.recovery_time, Some(Span::seconds(9)));
    }

    #[test]
    fn long_lock_fails_and_names_its_table() {
        let report = judge(Rehearsal { lock: Some(lock(4_200)), ..harmless() }, None, &RehearsalOrder::default());

        assert_eq!(report.verdict, Some(Verdict::Failed));
        assert_eq!(
            report.problems.first().unwrap().message,
            "the release commands blocked reads and writes of the table `orders` for 4.2s"
        );
    }

    #[test]
    fn broken_page_is_blamed_on_the_step_that_broke_it() {
        let with_page = |statuses| judged(Rehearsal { pages: vec![page("/", statuses)], ..harmless() }, None);

        assert_eq!(with_page([200, 500, 200]), (Verdict::Failed, vec![ProblemKind::BreaksCurrentRelease]));
        assert_eq!(with_page([200, 200, 500]), (Verdict::Failed, vec![ProblemKind::BrokenPage]));
    }

    #[test]
    fn release_without_a_working_page_is_inconclusive() {
        for statuses in [[500; 3], [404; 3], [302; 3], [200, 200, 302], [500, 500, 200]] {
            let report = Rehearsal { pages: vec![page("/", statuses)], ..harmless() };

            assert_eq!(judged(report, None), (Verdict::Inconclusive, vec![ProblemKind::NoWorkingPage]));
        }
    }

    #[test]
    fn redirect_to_an_installer_fails_a_proof_even_if_the_installer_works() {
        let with_target = |target| Rehearsal { pages: vec![page("/up", [200; 3]), redirected("/", target)], ..proof() };

        assert_eq!(judged(with_target("/install"), None), (Verdict::Failed, vec![ProblemKind::PageNotRecovered]));
        assert_eq!(judged(with_target("/login/2"), None), (Verdict::Passed, vec![]));
    }

    #[test]
    fn release_does_not_pass_without_a_comparison_of_the_schema() {
        let report = Rehearsal { migration: None, ..harmless() };

        assert_eq!(judged(report, None), (Verdict::Inconclusive, vec![ProblemKind::Interrupted]));
    }

    #[test]
    fn only_an_application_without_pages_passes_by_its_command() {
        let command = SealedCommand { program: "check".to_owned(), words: Sealed(String::new()) };
        let order = RehearsalOrder { command: Some(command), ..RehearsalOrder::default() };
        let worker = Rehearsal { pages: Vec::new(), ..harmless() };
        let broken_site = Rehearsal { pages: vec![page("/", [500; 3])], ..harmless() };

        assert_eq!(judged(worker.clone(), None).0, Verdict::Inconclusive);
        assert_eq!(judge(worker, None, &order).verdict, Some(Verdict::Passed));
        assert_eq!(judge(broken_site, None, &order).verdict, Some(Verdict::Inconclusive));
    }

    #[test]
    fn only_failures_of_the_new_release_fail_it() {
        let migration = failed(RehearsalStage::Migrating, StepName::Release);
        let restore = failed(RehearsalStage::Restoring, StepName::Restore);
        let timeout = StageFailure::Interrupted("time limit".to_owned());

        assert_eq!(judged(harmless(), Some(&migration)), (Verdict::Failed, vec![ProblemKind::ReleaseCommandFailed]));
        assert_eq!(judged(harmless(), Some(&restore)).0, Verdict::Inconclusive);
        assert_eq!(judged(harmless(), Some(&timeout)).0, Verdict::Inconclusive);
        assert_eq!(judged(proof(), Some(&restore)), (Verdict::Failed, vec![ProblemKind::RestoreFailed]));
    }

    #[test]
    fn database_without_a_backup_proves_no_recovery_but_does_not_fail_a_release() {
        let data = vec![service("db", None, false)];

        let release = judge(Rehearsal { data: data.clone(), ..harmless() }, None, &RehearsalOrder::default());

        assert_eq!((release.verdict, release.recovery_time), (Some(Verdict::Passed), None));
        assert_eq!(judged(Rehearsal { data, ..proof() }, None), (Verdict::Failed, vec![ProblemKind::NoBackup]));
    }

    #[test]
    fn refused_connection_excuses_failing_pages_of_a_recovery_unless_all_fail() {
        let destination = RefusedDestination::Name("api.example.com".to_owned());
        let refused = vec![Refusal { destination, version: VersionNumber(1), is_command: false }];
        let some_fail = Rehearsal {
            pages: vec![page("/", [200; 3]), page("/terms", [200; 3]), page("/rates", [500; 3])],
            ..proof()
        };
        let all_fail = Rehearsal { pages: vec![page("/", [500; 3])], refused: refused.clone(), ..proof() };

        assert_eq!(judged(some_fail.clone(), None), (Verdict::Failed, vec![ProblemKind::PageNotRecovered]));
        assert_eq!(judged(Rehearsal { refused, ..some_fail }, None).0, Verdict::Passed);
        assert_eq!(judged(all_fail, None).0, Verdict::Failed);
    }
}
