//! Turning the tree of a build back into a copy of its source.

use super::*;
use crate::{TreeRecord, UpdatedTree, UsedTree, trim, update};

const FILE_COUNT: usize = 900;

impl Project {
    /// Updates the directory `tree`, and checks that it then equals a new copy.
    fn update(&self, record: &TreeRecord) -> UpdatedTree {
        let parts = self.pack(&KnownParts::default()).list.parts;
        let extracted: Vec<PathBuf> = parts.iter().map(|part| self.extract(part)).collect();
        run(self.0.path(), "rm -rf trash expected; mkdir -p tree trash");

        let deployed = SystemTime::now();
        let assembly = Assembly { parts: &extracted, prefix: "", owner: None, deployed, sharing: Sharing::Copy };
        let tree = UsedTree { path: &self.path("tree"), record, trash: &self.path("trash") };
        let updated = update(&assembly, &tree, &Limits::default()).unwrap();
        wait_until(updated.usable_from);

        let expected = self.assemble(&parts, "expected", Sharing::Copy).unwrap();
        assert!(describe(tree.path, Path::new("")) == describe(&expected, Path::new("")));
        updated
    }
}

#[test]
fn only_the_files_of_a_changed_part_are_copied_again() {
    let project = Project::new();
    let first = project.update(&TreeRecord::default());

    let unchanged = project.update(&TreeRecord::from_bytes(&first.record.to_bytes()));
    run(&project.path("code"), "echo edit > src/3/40; rm src/3/41; mkdir src/3/41");
    let edited = project.update(&unchanged.record);

    assert_eq!(unchanged.kept_count, FILE_COUNT);
    assert!((FILE_COUNT / 2..FILE_COUNT).contains(&edited.kept_count), "{}", edited.kept_count);
}

#[test]
fn whatever_a_build_has_done_to_its_source_is_undone() {
    let project = Project::new();
    let mut record = project.update(&TreeRecord::default()).record;
    // Each change, with the number of files that it touches.
    let changes = [
        ("cp -p src/0/1 ../old; tr 0 x < ../old 1<> src/0/1; touch -r ../old src/0/1", 1),
        ("chmod 600 src/0/2; chmod 2700 src/1; ln src/0/3 ../outside; rm src/0/4; mkfifo src/0/4", 3),
        ("mv src/1 swap; mv src/2 src/1; mv swap src/2", 200),
        ("mkdir -p dist/deep src/0/empty; touch dist/deep/file src/0/new; ln -sfn other link", 0),
        ("rm -r src/5; touch src/5; rm src/0/5; mkdir -p src/0/5/inner", 101),
    ];

    for (change, touched_count) in changes {
        run(&project.path("tree"), change);
        let updated = project.update(&record);

        assert_eq!(updated.kept_count, FILE_COUNT - touched_count, "after `{change}`");
        record = updated.record;
    }
}

#[test]
fn link_that_a_build_has_left_in_place_of_a_directory_is_not_followed() {
    let project = Project::new();
    let record = project.update(&TreeRecord::default()).record;
    run(&project.path("tree"), "mv src/0 ../outside; rm ../outside/0; touch ../outside/own; ln -s ../../outside src/0");
    let outside = describe(&project.path("outside"), Path::new(""));

    project.update(&record);

    assert!(describe(&project.path("outside"), Path::new("")) == outside);
}

#[test]
fn trimmed_tree_has_no_outputs_and_no_attributes_but_keeps_its_source() {
    let project = Project::new();
    let record = project.update(&TreeRecord::default()).record;
    run(&project.path("tree"), "mkdir dist; touch dist/bundle src/0/compiled");
    rustix::fs::setxattr(project.path("tree/src"), "user.note", b"1", rustix::fs::XattrFlags::empty()).unwrap();

    trim(&UsedTree { path: &project.path("tree"), record: &record, trash: &project.path("trash") }).unwrap();

    assert!(!project.path("tree/dist").exists() && !project.path("tree/src/0/compiled").exists());
    assert!(rustix::fs::getxattr(project.path("tree/src"), "user.note", &mut [0; 1]).is_err());
    assert_eq!(project.update(&record).kept_count, FILE_COUNT);
}
