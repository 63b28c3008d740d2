//! The statements that an import sends to a database that is in use.

use crate::dump::copy;
use crate::dump::postgres::{Author, Postgres};

const INFO: &str = "staging\nfunction lookup\nprovided similarity\n";
const GO_LIVE: &str = "SELECT pg_temp.pm_go_live(); ";
const TABLE: &str = "CREATE TABLE public.orders (id int);\n";

fn import(info: &str, dump: &str) -> String {
    let mut output = Vec::new();
    copy(dump.as_bytes(), &mut Postgres::new(info, Author::PgDump), &mut output).unwrap();

    let sql = String::from_utf8(output).unwrap();
    assert_eq!(sql.lines().count(), dump.lines().count(), "lines keep their numbers");
    sql
}

/// F3
#[test]
fn relations_of_the_dump_are_loaded_next_to_the_live_ones() {
    let dump = "CREATE TABLE public.orders (id int DEFAULT public.lookup(), mood public.mood);\n\
        CREATE SEQUENCE \"public\".\"It's\";\n\
        ALTER TABLE ONLY public.orders ALTER id SET DEFAULT nextval('public.\"It''s\"'::regclass);\n\
        COPY public.orders (id) FROM stdin;\npublic.orders\n\\.\n\
        INSERT INTO public.orders VALUES ('public.orders');\n\
        SELECT pg_catalog.setval('public.\"It''s\"', 1, true);\n\
        CREATE INDEX by_id ON public.orders (id);\nCOMMENT ON INDEX public.by_id IS 'public.orders';\n\
        ALTER TABLE ONLY public.orders ADD CONSTRAINT known FOREIGN KEY (id) REFERENCES public.users(id);\n";

    let sql = import(INFO, dump);

    for expected in [
        "CREATE TABLE pm_staged_0.orders (id int DEFAULT public.lookup(), mood public.mood);",
        "nextval('pm_staged_0.\"It''s\"'::regclass)",
        "COPY pm_staged_0.orders (id) FROM stdin;\npublic.orders\n",
        "INSERT INTO pm_staged_0.orders VALUES ('public.orders');",
        "setval('pm_staged_0.\"It''s\"', 1, true)",
        "COMMENT ON INDEX pm_staged_0.by_id IS 'public.orders';",
        "ONLY pm_staged_0.orders ADD CONSTRAINT known FOREIGN KEY (id) REFERENCES public.users(id);",
    ] {
        assert!(sql.contains(expected), "{expected}\n{sql}");
    }
    assert!(!sql.contains(GO_LIVE), "{sql}");
}

/// F3
#[test]
fn cleaning_of_live_tables_waits_for_the_end() {
    let sql = import(INFO, &format!("DROP TABLE IF EXISTS public.orders;\nDROP TYPE public.mood;\n{TABLE}"));

    assert!(sql.starts_with("SELECT pg_temp.pm_clean_later("), "{sql}");
    assert!(!sql.contains("DROP TYPE") && !sql.contains(GO_LIVE), "{sql}");
}

#[test]
fn tables_go_live_before_a_statement_that_could_notice_the_staging() {
    let reader = "CREATE FUNCTION public.rate() RETURNS int AS 'SELECT max(id) FROM orders';\n";

    for statement in [
        "CREATE INDEX a ON public.orders (public.rate());",
        "CREATE INDEX a ON public.orders (public.lookup());",
        "CREATE INDEX a ON public.users (id);",
        "CREATE TABLE public.a (b int DEFAULT 1 CHECK (b < public.rate()));",
        "CREATE TABLE public.a (b regclass);",
        "CREATE TABLE public.similarity ();",
        "CREATE TABLE unqualified ();",
        "DO 'BEGIN DELETE FROM orders; END';",
        "UPDATE public.orders SET id = 1;",
    ] {
        let sql = import(INFO, &format!("{reader}{TABLE}{statement}\n"));

        let last = sql.lines().next_back().unwrap();
        assert!(last.starts_with(GO_LIVE) && last.ends_with(statement), "{last}");
    }
}

#[test]
fn materialized_view_with_a_query_in_a_string_is_not_filled_from_the_old_tables() {
    let refreshes_live = |source: &str| {
        let view = format!("CREATE MATERIALIZED VIEW public.words AS SELECT 'a' FROM {source} WITH NO DATA;");
        let sql = import(INFO, &format!("{TABLE}{view}\nREFRESH MATERIALIZED VIEW public.words;\n"));
        sql.lines().next_back().unwrap().starts_with(GO_LIVE)
    };

    assert!(refreshes_live("ts_stat('SELECT words FROM orders'::text)"));
    assert!(!refreshes_live("public.orders"));
}

#[test]
fn index_on_a_function_that_reads_no_table_is_staged() {
    let function = "CREATE FUNCTION public.twice(int) RETURNS int AS 'SELECT 2 * $1';\n";

    let sql = import(INFO, &format!("{function}{TABLE}CREATE INDEX a ON public.orders (public.twice(id));\n"));

    assert!(!sql.contains(GO_LIVE), "{sql}");
}

#[test]
fn nothing_is_staged_in_an_empty_database() {
    assert!(!import("", TABLE).contains("pm_staged"));
}
