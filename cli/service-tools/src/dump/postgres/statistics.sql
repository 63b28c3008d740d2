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

-- Analyzes the tables of which this transaction has changed a tenth, which is also autovacuum's threshold.
CREATE FUNCTION pg_temp.pm_analyze_changes() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  changed oid[] := ARRAY(
    SELECT relid FROM pg_stat_xact_user_tables JOIN pg_class c ON c.oid = relid
    WHERE n_tup_ins + n_tup_upd + n_tup_del > greatest(reltuples, 0) / 10);
  analyzing text;
BEGIN
  IF cardinality(changed) = 0 THEN
    RETURN;
  END IF;

  FOR analyzing IN SELECT pg_temp.pm_analyzing(changed) LOOP
    BEGIN
      EXECUTE analyzing;
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'left out: % %', analyzing, SQLERRM;
    END;
  END LOOP;
END $$;
