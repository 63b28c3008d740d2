//! Takes tables out of the output of `pg_dump`, with their partitions, sequences, indexes, constraints and triggers.
//!
//! An import creates a new table, but views and foreign keys stay attached to the old table. So the dump also defines
//! them again. `pg_dump` writes every name with its schema, and the first such name in a statement is its subject.
//!
//! Views come as late as possible, because an import must put its tables in place before it can replace a view.
//!
//! The definitions before the first rows are held in memory, because a sequence or a partition is created before the
//! statement that names its table.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{Read, Write};

use common::manifest::service::POSTGRES_BACKUP_START;

use super::{emit, names, read_dump, refused, unknown_table, unquoted};
use crate::dump::lexer::{Dialect, TokenKind};
use crate::dump::script::Fragment;
use crate::dump::statement::{HEAD_TOKENS, Statement};
use crate::error::ToolError;

/// The lines by which an import recognizes a dump, and its end.
const FIRST_LINE: &[u8] = b"-- PostgreSQL database dump";
const LAST_LINE: &[u8] = b"\n-- PostgreSQL database dump complete\n";

const SESSION_STATEMENTS: &[&str] = &["SELECT PG_CATALOG . SET_CONFIG ", "SET "];
const ROW_STATEMENTS: &[&str] = &["COPY ", "INSERT INTO "];
const TABLE_DEFINITIONS: &[&str] = &["CREATE TABLE ", "CREATE UNLOGGED TABLE "];
const INDEX_DEFINITIONS: &[&str] = &["CREATE INDEX ", "CREATE UNIQUE INDEX "];
const SET_SEQUENCE: &str = "SELECT PG_CATALOG . SETVAL ";
const REPLACE_VIEW: &str = "CREATE OR REPLACE VIEW ";
/// Further statements whose subject is a table, a sequence or a materialized view.
const PART_STATEMENTS: &[&str] = &[
    "ALTER MATERIALIZED VIEW ",
    "ALTER PUBLICATION ",
    "ALTER SEQUENCE ",
    "ALTER TABLE ",
    "COMMENT ON COLUMN ",
    "COMMENT ON CONSTRAINT ",
    "COMMENT ON MATERIALIZED VIEW ",
    "COMMENT ON POLICY ",
    "COMMENT ON RULE ",
    "COMMENT ON SEQUENCE ",
    "COMMENT ON TABLE ",
    "COMMENT ON TRIGGER ",
    "CREATE CONSTRAINT TRIGGER ",
    "CREATE POLICY ",
    "CREATE RULE ",
    "CREATE SEQUENCE ",
    "CREATE TRIGGER ",
    "CREATE UNLOGGED SEQUENCE ",
    "REFRESH MATERIALIZED VIEW ",
    SET_SEQUENCE,
];
/// Statements whose subject is an index.
const INDEX_STATEMENTS: &[&str] = &["ALTER INDEX ", "COMMENT ON INDEX "];
/// Statements that create objects which depend on the tables that they name.
const DEPENDENT_DEFINITIONS: &[&str] =
    &["CREATE FUNCTION ", "CREATE MATERIALIZED VIEW ", "CREATE PROCEDURE ", "CREATE VIEW ", REPLACE_VIEW];

/// The name of a table or another object, without quotes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QualifiedName {
    pub(crate) schema: String,
    pub(crate) name: String,
}

impl QualifiedName {
    /// True if a user means this object, with or without its schema and quotes.
    pub(crate) fn is_called(&self, wanted: &str) -> bool {
        let spellings = |part: &str| [part.to_owned(), quoted(part)];
        let names = spellings(&self.name);
        let is_name = |text: &str| names.iter().any(|name| name == text);

        is_name(wanted)
            || spellings(&self.schema)
                .iter()
                .any(|schema| wanted.strip_prefix(&format!("{schema}.")).is_some_and(is_name))
    }

    /// The name as SQL and the patterns of `pg_dump` take it.
    pub(crate) fn to_sql(&self) -> String {
        format!("{}.{}", quoted(&self.schema), quoted(&self.name))
    }
}

impl fmt::Display for QualifiedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.schema, self.name)
    }
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A statement of the dump, and the objects that it names.
struct DumpEntry {
    text: Vec<u8>,
    head: String,
    /// All names with a schema, beginning with the subject.
    objects: Vec<QualifiedName>,
    /// The name of the index or the constraint that it adds.
    part: Option<String>,
}

impl DumpEntry {
    fn of(statement: &Statement<'_>) -> Self {
        let head = statement.head();
        let names = if head.starts_with(SET_SEQUENCE) {
            let literal = statement.tokens().find(|token| token.kind == TokenKind::String);
            let sequence = literal.map(|token| unquoted(&statement.word(&token))).unwrap_or_default();
            names(&Statement { text: sequence.as_bytes(), ..*statement }, HEAD_TOKENS)
        } else {
            names(statement, if is_one_of(&head, ROW_STATEMENTS) { HEAD_TOKENS } else { usize::MAX })
        };

        let part = names.windows(2).find_map(|pair| match (pair[0].as_slice(), pair[1].as_slice()) {
            ([keyword], [name]) if keyword == "INDEX" || keyword == "CONSTRAINT" => Some(name.clone()),
            _ => None,
        });
        let objects = names.iter().filter_map(|parts| match parts.as_slice() {
            [schema, name, ..] => Some(QualifiedName { schema: schema.clone(), name: name.clone() }),
            _ => None,
        });
        Self { text: statement.text.to_vec(), head, objects: objects.collect(), part }
    }

    fn is_one_of(&self, statements: &[&str]) -> bool {
        is_one_of(&self.head, statements)
    }

    /// True for an `ALTER` statement with these words.
    fn alters(&self, words: &str) -> bool {
        self.head.starts_with("ALTER ") && self.head.contains(words)
    }

    /// The table that this statement gives a partition or a sequence, and that partition or sequence.
    fn ownership(&self) -> Option<(&QualifiedName, &QualifiedName)> {
        let [first, second, ..] = self.objects.as_slice() else { return None };
        if self.alters(" OWNED BY ") {
            return Some((second, first));
        }
        (self.alters(" ATTACH PARTITION ") || self.alters(" ADD GENERATED ")).then_some((first, second))
    }
}

fn is_one_of(head: &str, statements: &[&str]) -> bool {
    statements.iter().any(|prefix| head.starts_with(prefix))
}

/// The objects that the new dump has.
#[derive(Default)]
struct TableSelection {
    /// The tables with their partitions and sequences, and the materialized views that read them.
    relations: BTreeSet<QualifiedName>,
    indexes: BTreeSet<QualifiedName>,
    /// The views and functions that are defined again.
    dependents: BTreeSet<QualifiedName>,
    /// The views that have not been written yet.
    postponed_views: BTreeSet<QualifiedName>,
    /// The statements of these views, each after a line break.
    postponed_text: Vec<u8>,
}

impl TableSelection {
    fn new(definitions: &[DumpEntry], wanted: &[String]) -> Result<Self, ToolError> {
        let mut relations = BTreeSet::new();
        for name in wanted {
            relations.insert(find_table(definitions, name)?.clone());
        }

        // A partition may have partitions of its own.
        let ownerships: Vec<_> = definitions.iter().filter_map(DumpEntry::ownership).collect();
        let mut pending: Vec<QualifiedName> = relations.iter().cloned().collect();
        while let Some(table) = pending.pop() {
            for &(owner, part) in &ownerships {
                if *owner == table && relations.insert(part.clone()) {
                    pending.push(part.clone());
                }
            }
        }

        for (owner, part) in ownerships {
            if relations.contains(part) && !relations.contains(owner) {
                return Err(refused(format!("`{part}` is a partition")).next(format!("export the table `{owner}`")));
            }
        }
        Ok(Self { relations, ..Self::default() })
    }

    /// Like [`Self::select_with_views`], for a statement before the rows. A view is postponed.
    fn select_definition(&mut self, entry: DumpEntry) -> Option<Vec<u8>> {
        if !entry.head.starts_with("CREATE VIEW ") {
            return self.select_with_views(entry);
        }

        let view = entry.objects.first()?.clone();
        let text = self.select(entry)?;
        self.postponed_views.insert(view);
        self.postponed_text.push(b'\n');
        self.postponed_text.extend(text);
        None
    }

    /// Like [`Self::select`], but puts the postponed views before a statement that may need them.
    fn select_with_views(&mut self, entry: DumpEntry) -> Option<Vec<u8>> {
        // A refresh may read a postponed view through another view, which is not in the new dump.
        let needs_views = entry.head.starts_with("REFRESH ")
            || entry.objects.iter().any(|object| self.postponed_views.contains(object));
        let text = self.select(entry)?;
        if !needs_views {
            return Some(text);
        }

        self.postponed_views.clear();
        Some([std::mem::take(&mut self.postponed_text), vec![b'\n'], text].concat())
    }

    /// The text for the new dump. None if the statement is not needed.
    fn select(&mut self, entry: DumpEntry) -> Option<Vec<u8>> {
        if entry.is_one_of(SESSION_STATEMENTS) {
            return Some(entry.text);
        }

        let (subject, others) = entry.objects.split_first()?;
        if entry.is_one_of(INDEX_STATEMENTS) {
            return self.indexes.contains(subject).then_some(entry.text);
        }

        let is_about_relation = [ROW_STATEMENTS, TABLE_DEFINITIONS, INDEX_DEFINITIONS, PART_STATEMENTS]
            .iter()
            .any(|statements| entry.is_one_of(statements));
        if is_about_relation && self.relations.contains(subject) {
            self.indexes.extend(entry.part.map(|name| QualifiedName { schema: subject.schema.clone(), name }));
            return Some(entry.text);
        }

        if !others.iter().any(|object| self.relations.contains(object)) {
            return None;
        }
        if entry.alters(" FOREIGN KEY ") {
            return replace_foreign_key(&entry);
        }
        if !entry.is_one_of(DEPENDENT_DEFINITIONS) {
            return entry.head.starts_with("CREATE STATISTICS ").then_some(entry.text);
        }

        self.dependents.insert(subject.clone());
        if entry.head.starts_with("CREATE MATERIALIZED VIEW ") {
            self.relations.insert(subject.clone());
        }
        // A view that is replaced in place keeps its privileges, and the views that read it.
        let replacement = entry.text.strip_prefix(b"CREATE VIEW ").map(|rest| [REPLACE_VIEW.as_bytes(), rest].concat());
        Some(replacement.unwrap_or(entry.text))
    }
}

fn find_table<'a>(definitions: &'a [DumpEntry], wanted: &str) -> Result<&'a QualifiedName, ToolError> {
    let tables: Vec<&QualifiedName> = definitions
        .iter()
        .filter(|entry| entry.is_one_of(TABLE_DEFINITIONS))
        .filter_map(|entry| entry.objects.first())
        .collect();
    let matching: Vec<&QualifiedName> = tables.iter().copied().filter(|table| table.is_called(wanted)).collect();

    match matching[..] {
        [table] => Ok(table),
        [] => Err(unknown_table(wanted, &tables.iter().map(ToString::to_string).collect::<Vec<_>>())),
        _ => {
            let names: Vec<String> = matching.iter().map(ToString::to_string).collect();
            Err(refused(format!("several schemas have a table `{wanted}`"))
                .next(format!("choose one of {}", names.join(", "))))
        }
    }
}

/// The statements that point the foreign key of another table at the new table, and so check that table's rows.
fn replace_foreign_key(entry: &DumpEntry) -> Option<Vec<u8>> {
    let table = entry.objects.first()?.to_sql();
    let key = quoted(entry.part.as_ref()?);
    let addition = entry.text.strip_prefix(b"ALTER TABLE ")?;

    let removal = format!("ALTER TABLE IF EXISTS {table} DROP CONSTRAINT IF EXISTS {key};\nALTER TABLE IF EXISTS ");
    Some([removal.as_bytes(), addition].concat())
}

/// The progress through a dump.
struct Extraction<'a, W> {
    wanted: &'a [String],
    output: &'a mut W,
    /// The statements before the first rows.
    definitions: Vec<DumpEntry>,
    /// None until the definitions have ended.
    selection: Option<TableSelection>,
    /// False while `pg_dump` drops the objects that it is going to create.
    has_created: bool,
    /// True if the last statement was kept, and so its rest must be too.
    is_keeping: bool,
}

impl<W: Write> Extraction<'_, W> {
    fn take_statement(&mut self, statement: &Statement<'_>) -> Result<(), ToolError> {
        let entry = DumpEntry::of(statement);
        self.has_created |= entry.head.starts_with("CREATE ") && !entry.head.starts_with(REPLACE_VIEW);
        let is_setting = entry.is_one_of(SESSION_STATEMENTS) && !statement.starts_with_verb(POSTGRES_BACKUP_START);
        self.is_keeping = self.has_created || is_setting;
        if !self.is_keeping {
            return Ok(());
        }

        if entry.is_one_of(ROW_STATEMENTS) {
            self.end_definitions()?;
        }
        let Some(selection) = &mut self.selection else {
            self.definitions.push(entry);
            return Ok(());
        };

        let text = selection.select_with_views(entry);
        self.is_keeping = text.is_some();
        text.map_or(Ok(()), |text| emit(self.output, &[b"\n", &text]))
    }

    /// Takes more of the last statement, or its rows.
    fn take_more(&mut self, text: &[u8]) -> Result<(), ToolError> {
        if !self.is_keeping {
            return Ok(());
        }
        if let Some(definition) = self.definitions.last_mut() {
            definition.text.extend_from_slice(text);
            return Ok(());
        }
        emit(self.output, &[text])
    }

    /// Finds the wanted tables, and writes their definitions, unless that has been done.
    fn end_definitions(&mut self) -> Result<(), ToolError> {
        if self.selection.is_some() {
            return Ok(());
        }

        let mut selection = TableSelection::new(&self.definitions, self.wanted)?;
        emit(self.output, &[FIRST_LINE])?;
        let definitions = std::mem::take(&mut self.definitions);
        for text in definitions.into_iter().filter_map(|entry| selection.select_definition(entry)) {
            emit(self.output, &[b"\n", &text])?;
        }
        self.selection = Some(selection);
        Ok(())
    }
}

/// Writes a dump of the wanted tables. Returns the views and functions that it defines too.
pub(crate) fn extract(input: impl Read, wanted: &[String], output: &mut impl Write) -> Result<Vec<String>, ToolError> {
    let mut extraction =
        Extraction { wanted, output, definitions: Vec::new(), selection: None, has_created: false, is_keeping: false };

    read_dump(Dialect::Postgres, input, |fragment| match fragment {
        Fragment::Statement(statement) => extraction.take_statement(statement),
        Fragment::More(text) => extraction.take_more(text),
        Fragment::Space(_) | Fragment::Comment(_) | Fragment::Command(..) => Ok(()),
    })?;
    extraction.end_definitions()?;
    let selection = extraction.selection.unwrap_or_default();
    emit(extraction.output, &[&selection.postponed_text, LAST_LINE])?;

    Ok(selection.dependents.iter().map(ToString::to_string).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines of a dump. Those of the table `app."It's"` begin with a plus.
    const DUMP: &str = r#"
+-- PostgreSQL database dump
+SET client_encoding = 'UTF8';
ALTER TABLE IF EXISTS ONLY app."It's" DROP CONSTRAINT IF EXISTS other;
+CREATE TABLE app."It's" (id integer NOT NULL) PARTITION BY RANGE (id);
+CREATE SEQUENCE app."It's_id_seq";
+ALTER SEQUENCE app."It's_id_seq" OWNED BY app."It's".id;
CREATE SEQUENCE app.shared;
+CREATE TABLE app.early (id integer NOT NULL);
CREATE TABLE app.other (id integer, note text DEFAULT 'app.early');
CREATE TABLE public.other (id integer);
+ALTER TABLE ONLY app."It's" ATTACH PARTITION app.early DEFAULT;
+COPY app.early (id) FROM stdin;
+1
+\.
COPY app.other (id, note) FROM stdin;
1	COPY app.early (id) FROM stdin;
\.
+SELECT pg_catalog.setval('app."It''s_id_seq"', 1, true);
SELECT pg_catalog.setval('app.shared', 1, true);
+CREATE INDEX whole ON ONLY app."It's" USING btree (id);
CREATE INDEX unrelated ON app.other USING btree (id);
+ALTER INDEX app.whole ATTACH PARTITION app.part;
COMMENT ON INDEX app.unrelated IS 'slow';
+-- PostgreSQL database dump complete"#;

    fn extracted(dump: &str, table: &str) -> Result<String, ToolError> {
        let mut output = Vec::new();
        extract(dump.replace("\n+", "\n").as_bytes(), &[table.to_owned()], &mut output)?;
        Ok(String::from_utf8_lossy(&output).replace("\n\n", "\n"))
    }

    #[test]
    fn table_comes_with_its_partitions_sequences_and_indexes_only() {
        let expected: Vec<&str> = DUMP.lines().filter_map(|line| line.strip_prefix('+')).collect();

        for name in ["It's", "app.It's", "\"app\".\"It's\""] {
            assert_eq!(extracted(DUMP, name).unwrap().lines().collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn views_and_foreign_keys_are_attached_to_the_new_table() {
        let dump = "CREATE TABLE public.a (id integer);\nCREATE VIEW public.v AS SELECT a.id FROM public.a;\n\
            CREATE VIEW public.w AS SELECT v.id FROM public.v;\n\
            ALTER TABLE ONLY public.b ADD CONSTRAINT known FOREIGN KEY (a) REFERENCES public.a(id);\n";

        let sql = extracted(dump, "a").unwrap();

        let expected = [
            "ALTER TABLE IF EXISTS \"public\".\"b\" DROP CONSTRAINT IF EXISTS \"known\";",
            "ALTER TABLE IF EXISTS ONLY public.b ADD CONSTRAINT known FOREIGN KEY (a) REFERENCES public.a(id);",
            "CREATE OR REPLACE VIEW public.v AS SELECT a.id FROM public.a;",
            "-- PostgreSQL database dump complete",
        ];
        assert_eq!(sql.lines().skip(2).collect::<Vec<_>>(), expected);
    }

    /// F3
    #[test]
    fn view_follows_the_rows_and_indexes_unless_a_statement_needs_it() {
        let view = "CREATE OR REPLACE VIEW public.v AS SELECT a.id FROM public.a;";
        let dump = "CREATE TABLE public.a (id integer);\nCREATE VIEW public.v AS SELECT a.id FROM public.a;\n\
            CREATE MATERIALIZED VIEW public.m AS SELECT a.id FROM public.a, public.w WITH NO DATA;\n\
            COPY public.a (id) FROM stdin;\n1\n\\.\nCREATE INDEX by_id ON public.a (id);\n";

        for last in
            ["CREATE POLICY p ON public.a USING (id IN (TABLE public.v));", "REFRESH MATERIALIZED VIEW public.m;"]
        {
            let sql = extracted(&format!("{dump}{last}\n"), "a").unwrap();

            assert!(sql.contains(&format!("CREATE INDEX by_id ON public.a (id);\n{view}\n{last}")), "{sql}");
            assert_eq!(sql.matches(view).count(), 1, "{sql}");
        }
    }

    #[test]
    fn unclear_names_and_truncated_dumps_are_refused() {
        let reason = |dump: &str, table: &str| extracted(dump, table).unwrap_err().reason;

        assert_eq!(reason(DUMP, "absent"), "there is no table `absent`");
        assert_eq!(reason(DUMP, "other"), "several schemas have a table `other`");
        assert_eq!(reason(DUMP, "early"), "`app.early` is a partition");
        assert!(reason(DUMP.rsplit_once('\n').unwrap().0, "It's").contains("incomplete"));
    }
}
