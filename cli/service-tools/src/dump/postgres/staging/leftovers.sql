DO $$
DECLARE
  -- The advisory lock that an import holds until its session ends. The number spells "pmimport".
  import_lock CONSTANT bigint := x'706d696d706f7274'::bigint;
  dropping text;
BEGIN
  BEGIN
    PERFORM pg_catalog.pg_advisory_lock(import_lock);
  EXCEPTION WHEN lock_not_available THEN
    RAISE EXCEPTION 'another import into this database is still running: try again when it has ended';
  END;

  -- One transaction may not have enough locks for all tables and their indexes.
  FOR dropping IN
    WITH staging AS (SELECT oid, nspname FROM pg_namespace WHERE nspname ~ '^pm_staged_[0-9]+$')
    SELECT format('DROP TABLE IF EXISTS %I.%I CASCADE', nspname, relname)
    FROM staging JOIN pg_class ON relnamespace = staging.oid WHERE relkind = 'r'
    UNION ALL SELECT format('DROP SCHEMA %I CASCADE', nspname) FROM staging
    ORDER BY 1 DESC
  LOOP
    EXECUTE dropping;
    COMMIT;
  END LOOP;
END $$
