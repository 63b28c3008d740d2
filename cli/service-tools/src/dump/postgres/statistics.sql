-- Gathers the planner's statistics before loaded rows go live. Autovacuum would do that a minute or more later.

-- The statements that analyze these tables. Without statistics, the planner assumes that an empty table will grow, which
-- is better than knowing that it is empty. A partition is analyzed with its root, unless only a part of that was loaded.
CREATE FUNCTION pg_temp.pm_analyzing(loaded oid[]) RETURNS SETOF text LANGUAGE sql AS $$
  WITH filled AS (
    SELECT oid, coalesce(pg_partition_root(oid), oid) AS root, oid IN (SELECT unnest(loaded)) AS is_loaded FROM pg_class
    WHERE CASE WHEN oid >= 16384 AND relkind IN ('r', 'm') AND relpersistence <> 't' AND pg_has_role(relowner, 'USAGE')
      AND (relispartition OR oid IN (SELECT unnest(loaded))) THEN pg_relation_size(oid) > 0 END
  )
  SELECT DISTINCT format('ANALYZE %s;', CASE WHEN is_whole THEN root ELSE oid END::regclass)
  FROM (SELECT *, bool_and(is_loaded) OVER (PARTITION BY root) AS is_whole FROM filled) AS tables WHERE is_loaded
$$;

-- The tables that were analyzed while they were staged, with their counts of changes and their indexes at that time.
CREATE TEMPORARY TABLE pm_analyzed (relation oid PRIMARY KEY, changes bigint NOT NULL, indexes oid[] NOT NULL);

CREATE FUNCTION pg_temp.pm_analyze(tables oid[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  analyzing text;
BEGIN
  FOR analyzing IN SELECT pg_temp.pm_analyzing(tables) WHERE cardinality(tables) > 0 LOOP
    BEGIN
      EXECUTE analyzing;
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'left out: % %', analyzing, SQLERRM;
    END;
  END LOOP;
END $$;

CREATE FUNCTION pg_temp.pm_analyze_staged() RETURNS void LANGUAGE sql AS $$
  INSERT INTO pm_analyzed
  SELECT relid, n_tup_ins + n_tup_upd + n_tup_del, ARRAY(SELECT indexrelid FROM pg_index WHERE indrelid = relid)
  FROM pg_stat_xact_user_tables JOIN pm_staged ON staging = schemaname;

  SELECT pg_temp.pm_analyze(ARRAY(SELECT relation FROM pm_analyzed));
$$;

-- Analyzes the tables of which this transaction has changed a tenth, which is also autovacuum's threshold. An index on
-- an expression has statistics of its own.
CREATE FUNCTION pg_temp.pm_analyze_changes() RETURNS void LANGUAGE sql AS $$
  SELECT pg_temp.pm_analyze(ARRAY(
    SELECT relid FROM pg_stat_xact_user_tables JOIN pg_class c ON c.oid = relid LEFT JOIN pm_analyzed ON relation = relid
    WHERE n_tup_ins + n_tup_upd + n_tup_del - coalesce(changes, 0) > greatest(reltuples, 0) / 10
      OR EXISTS (SELECT FROM pg_index WHERE indrelid = relid AND indexprs IS NOT NULL AND indexrelid <> ALL (indexes))))
$$;
