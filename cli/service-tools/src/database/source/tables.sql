-- Prints a line for each table that a dump has: its name, its rows, and the sum of the transactions that wrote them.
-- Rows may belong to another partition in the copy, so partitions count as part of their root.
SELECT format('SELECT json_build_array(%L, count(*), coalesce(sum(xmin::text::bigint), 0)::text) FROM %s %1$s',
  format('%I.%I', nspname, relname), CASE relkind WHEN 'r' THEN 'ONLY' END)
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind IN ('r', 'p') AND NOT relispartition AND nspname <> 'information_schema'
  AND nspname !~ '^pg_|^pm_(staged_[0-9]+|replaced_[0-9]+|overwritten)$'
  AND NOT (relpersistence = 'u' AND pg_is_in_recovery())
  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
\gexec
