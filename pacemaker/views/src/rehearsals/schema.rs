//! Compares the databases of a rehearsal's copy before and after the migration, and says which changes are problems.

use common::api::rehearsals::{
    BrokenStatement, CHANGES_MAX, MigrationEffects, ProblemKind, RehearsalProblem, SchemaChange, SchemaChangeKind,
};
use common::id::VersionNumber;
use common::schema::{ColumnNeed, SchemaName, Schemas, TableSchema};

/// The most rows that a table may lose without a problem. Frameworks delete a few stale rows of their own.
const LOST_ROWS_MAX: u64 = 10;
/// The most statements that a result names. One dropped column breaks many, which all say the same.
const BROKEN_STATEMENTS_MAX: usize = 3;
/// The most remaining tables that are searched for, to learn whether the source has the code that uses the database.
const CONTROL_TABLES_MAX: usize = 10;

/// The changes that can harm the current release or the data. Each is a problem until [`judge`] knows better.
pub fn compare(before: &Schemas, after: &Schemas) -> Vec<SchemaChange> {
    let mut changes = Vec::new();
    for (database, tables) in before {
        for (table, old) in tables {
            let new = after.get(database).and_then(|tables| tables.get(table));
            changes.extend(changes_of_table(old, new).into_iter().map(|(column, kind)| SchemaChange {
                database: database.clone(),
                name: SchemaName { table: table.clone(), column: column.cloned() },
                kind,
                rows: if kind == SchemaChangeKind::LostRows { new.and_then(|new| lost_rows(old, new)) } else { None },
                named_in: None,
                is_accepted: false,
                is_problem: true,
            }));
        }
    }
    changes
}

/// The kinds of changes in one table, each with its column.
fn changes_of_table<'a>(
    old: &'a TableSchema,
    new: Option<&'a TableSchema>,
) -> Vec<(Option<&'a String>, SchemaChangeKind)> {
    let Some(new) = new else {
        return vec![(None, SchemaChangeKind::Removed)];
    };

    let is_required = |table: &TableSchema, column: &String| table.columns.get(column) == Some(&ColumnNeed::Required);
    let removed = old.columns.keys().filter(|column| !new.columns.contains_key(*column));
    let required = new.columns.keys().filter(|column| is_required(new, column) && !is_required(old, column));

    let mut changes: Vec<_> = removed.map(|column| (Some(column), SchemaChangeKind::Removed)).collect();
    changes.extend(required.map(|column| (Some(column), SchemaChangeKind::Required)));
    changes.extend(lost_rows(old, new).map(|_| (None, SchemaChangeKind::LostRows)));
    changes
}

/// The rows before and after, if the table has lost most of them, or more than a few.
fn lost_rows(old: &TableSchema, new: &TableSchema) -> Option<[u64; 2]> {
    let before = old.rows?;
    let after = new.rows?;
    let lost = before.saturating_sub(after);
    (lost > after || lost > LOST_ROWS_MAX).then_some([before, after])
}

/// The names to search for in the source of the current release: what was removed, the tables of removed columns, and
/// some tables that remain. Empty if nothing was removed.
pub fn names_to_search(changes: &[SchemaChange], before: &Schemas) -> Vec<SchemaName> {
    let removed = changes.iter().filter(|change| change.kind == SchemaChangeKind::Removed);
    let mut names: Vec<SchemaName> =
        removed.flat_map(|change| [change.name.clone(), table_name(&change.name.table)]).collect();
    if !names.is_empty() {
        names.extend(controls(changes, before));
    }

    names.sort_by_cached_key(ToString::to_string);
    names.dedup();
    names
}

/// The remaining tables with the most columns. The code that uses the database names most of them.
fn controls(changes: &[SchemaChange], before: &Schemas) -> Vec<SchemaName> {
    let mut tables: Vec<_> = before.values().flatten().collect();
    tables.sort_by_key(|(_, table)| std::cmp::Reverse(table.columns.len()));

    let is_removed = |name: &SchemaName| {
        changes.iter().any(|change| change.kind == SchemaChangeKind::Removed && change.name == *name)
    };
    let names = tables.into_iter().map(|(table, _)| table_name(table));
    names.filter(|name| !is_removed(name)).take(CONTROL_TABLES_MAX).collect()
}

fn table_name(table: &str) -> SchemaName {
    SchemaName { table: table.to_owned(), column: None }
}

/// Decides which changes are problems. `mentions` has the place of each name that the source has.
///
/// A source that lacks most tables, or the table of a removed column, may not be the code that runs, as with an image
/// or an uploaded binary. It then excuses nothing.
pub fn judge(
    changes: &mut Vec<SchemaChange>,
    before: &Schemas,
    mentions: &[(SchemaName, String)],
    accepted: &[String],
) {
    let place_of = |wanted: &SchemaName| mentions.iter().find(|(name, _)| name == wanted).map(|(_, place)| place);
    let controls = controls(changes, before);
    let found = controls.iter().filter_map(place_of).count();
    let has_code = found > 0 && found >= controls.len().div_ceil(2);

    for change in changes.iter_mut() {
        let is_removed = change.kind == SchemaChangeKind::Removed;
        if is_removed {
            change.named_in = place_of(&change.name).cloned();
        }

        let has_table = change.name.column.is_none() || place_of(&table_name(&change.name.table)).is_some();
        let is_unused = is_removed && change.named_in.is_none() && has_code && has_table;
        change.is_accepted = accepted.iter().any(|name| name.eq_ignore_ascii_case(&change.name.to_string()));
        change.is_problem = !change.is_accepted && !is_unused;
    }

    changes.sort_by_key(|change| !change.is_problem);
    changes.truncate(CHANGES_MAX);
}

/// Keeps the statements that production runs most often.
pub fn most_frequent(mut broken: Vec<BrokenStatement>) -> Vec<BrokenStatement> {
    broken.sort_by_key(|statement| std::cmp::Reverse(statement.calls));
    broken.truncate(BROKEN_STATEMENTS_MAX);
    broken
}

/// The problems that the migration has caused for the data, and for the release that is current.
pub(super) fn problems(effects: &MigrationEffects, current: VersionNumber) -> Vec<RehearsalProblem> {
    let changes = effects.changes.iter().filter(|change| change.is_problem);
    let mut problems: Vec<_> = changes.map(|change| problem_of_change(change, current)).collect();

    problems.extend(effects.broken.iter().map(|broken| RehearsalProblem {
        kind: ProblemKind::BreaksCurrentRelease,
        message: format!(
            "a statement that release {current} has run {} fails after the migration: `{}`",
            broken.describe_frequency(),
            broken.statement
        ),
        output: broken.error.clone(),
    }));
    problems
}

fn problem_of_change(change: &SchemaChange, current: VersionNumber) -> RehearsalProblem {
    let (kind, consequence) = match (change.kind, &change.named_in) {
        (SchemaChangeKind::Removed, Some(place)) => {
            (ProblemKind::BreaksCurrentRelease, format!(", but release {current} names it in {place}"))
        }
        (SchemaChangeKind::Removed, None) => (
            ProblemKind::BreaksCurrentRelease,
            format!(", and the code of release {current} could not be searched for it"),
        ),
        (SchemaChangeKind::Required, _) => {
            (ProblemKind::BreaksCurrentRelease, format!(", so release {current} may fail to add rows"))
        }
        (SchemaChangeKind::LostRows, _) => (ProblemKind::LostRows, String::new()),
    };

    RehearsalProblem { kind, message: format!("{}{consequence}", change.describe()), output: String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A database with one table. A `!` marks a required column.
    fn orders(columns: &str, rows: u64) -> Schemas {
        let column = |word: &str| (word.trim_end_matches('!').to_owned(), ColumnNeed::from(word.ends_with('!')));
        let table = TableSchema { columns: columns.split(' ').map(column).collect(), rows: Some(rows) };
        [("db".to_owned(), [("orders".to_owned(), table)].into())].into()
    }

    fn described(before: &Schemas, after: &Schemas) -> Vec<String> {
        compare(before, after).iter().map(SchemaChange::describe).collect()
    }

    fn mention(column: Option<&str>) -> (SchemaName, String) {
        (SchemaName { table: "orders".to_owned(), column: column.map(str::to_owned) }, "models.py:7".to_owned())
    }

    #[test]
    fn optional_columns_new_tables_and_a_few_lost_rows_are_harmless() {
        assert!(compare(&orders("id email!", 100), &orders("id email note", 90)).is_empty());
        assert!(compare(&Schemas::new(), &orders("id email!", 0)).is_empty());
    }

    #[test]
    fn removed_and_newly_required_columns_are_named() {
        assert_eq!(
            described(&orders("coupon country email!", 5), &orders("country! email! vat!", 5)),
            [
                "the column `orders.coupon` is gone or renamed",
                "the column `orders.country` is newly required without a default",
                "the column `orders.vat` is newly required without a default",
            ]
        );
        assert_eq!(described(&orders("id", 5), &Schemas::new()), ["the table `orders` is gone or renamed"]);
    }

    #[test]
    fn table_that_is_emptied_or_has_lost_more_than_a_few_rows_is_named() {
        assert_eq!(described(&orders("id", 1), &orders("id", 0)), ["the table `orders` had 1 row, and is now empty"]);
        assert_eq!(described(&orders("id", 6), &orders("id", 1)), ["the table `orders` has lost 5 of its 6 rows"]);
        assert_eq!(
            described(&orders("id", 100), &orders("id", 89)),
            ["the table `orders` has lost 11 of its 100 rows"]
        );
    }

    #[test]
    fn removed_column_is_excused_only_by_the_user_or_by_a_source_that_names_its_tables() {
        let is_problem = |mentions: &[(SchemaName, String)], accepted: &[String]| {
            let mut changes = compare(&orders("id coupon", 5), &orders("id", 5));
            judge(&mut changes, &orders("id coupon", 5), mentions, accepted);
            changes.first().unwrap().is_problem
        };

        assert!(is_problem(&[mention(Some("coupon"))], &[]));
        assert!(is_problem(&[], &["orders".to_owned()]));
        assert!(!is_problem(&[mention(None)], &[]));
        assert!(!is_problem(&[mention(Some("coupon"))], &["Orders.coupon".to_owned()]));
    }

    #[test]
    fn source_that_lacks_most_tables_excuses_nothing() {
        let with_other_tables = |mut schemas: Schemas| {
            schemas.insert("other".to_owned(), ["a", "b"].map(|name| (name.to_owned(), TableSchema::default())).into());
            schemas
        };
        let before = with_other_tables(orders("id coupon", 5));
        let mut changes = compare(&before, &with_other_tables(orders("id", 5)));

        judge(&mut changes, &before, &[mention(None)], &[]);

        assert!(changes.first().unwrap().is_problem);
    }
}
