-- Runs the statements of a restore, each in its own transaction, and remembers those that fail. An import only uses
-- the tasks to offer them to other connections.

-- When a task runs. `restore.rs` says what belongs to each stage.
CREATE TYPE pg_temp.pm_stage AS ENUM ('definitions', 'rows', 'indexes', 'rules', 'statistics', 'privileges');

-- What happens if the statement of a task fails:
--   required     it is missing
--   optional     it is left out
--   constraint   it is added as NOT VALID
--   refresh      if policies hide rows, the view gets what the application's own refresh would
--   rows         the task's fallback stores the rows without what has failed, which is missing
CREATE TYPE pg_temp.pm_kind AS ENUM ('required', 'optional', 'constraint', 'refresh', 'rows');

-- A task that succeeds is deleted. One that has failed for good has an outcome.
CREATE TEMPORARY TABLE pm_tasks (
  id bigint PRIMARY KEY GENERATED ALWAYS AS IDENTITY,
  stage pg_temp.pm_stage NOT NULL,
  kind pg_temp.pm_kind NOT NULL,
  statement text NOT NULL,
  fallback text,
  outcome text,
  error text
);

-- Returns the error of a statement, or nulls. A null statement fails. A full disk or a cancellation ends the restore.
CREATE FUNCTION pg_temp.pm_execute(statement text, OUT code text, OUT error text) LANGUAGE plpgsql AS $$
BEGIN
  EXECUTE statement;
EXCEPTION
  WHEN disk_full THEN RAISE;
  WHEN OTHERS OR assert_failure THEN
    code := SQLSTATE;
    error := SQLERRM;
    -- PostgreSQL gives this reason only in the detail, with the values of a row, which must stay out of messages.
    IF code = '23505' AND error LIKE 'could not create unique index%' THEN
      error := error || ' (several rows have the same key)';
    END IF;
END $$;

CREATE PROCEDURE pg_temp.pm_later(stage pg_temp.pm_stage, kind pg_temp.pm_kind, statement text) LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO pm_tasks (stage, kind, statement) VALUES (stage, kind, statement);
END $$;

CREATE PROCEDURE pg_temp.pm_now(kind pg_temp.pm_kind, statement text) LANGUAGE plpgsql AS $$
BEGIN
  IF (pg_temp.pm_execute(statement)).code IS NOT NULL THEN
    CALL pg_temp.pm_later('definitions', kind, statement);
  END IF;
END $$;

-- Before version 18, a foreign key of a partitioned table cannot be NOT VALID, but those of its partitions can. Returns
-- the statements that add them, or null for any other constraint.
CREATE FUNCTION pg_temp.pm_for_partitions(statement text) RETURNS text LANGUAGE sql AS $$
  SELECT string_agg(format('ALTER TABLE %s %s NOT VALID;', relid, parts[2]), ' ')
  FROM regexp_match(statement, '^ALTER TABLE ([^[:cntrl:]]+)[[:cntrl:]]+ *(ADD CONSTRAINT .* FOREIGN KEY .*);$') AS parts,
    pg_partition_tree(to_regclass(CASE WHEN parts[1] NOT LIKE 'ONLY %' THEN parts[1] END))
  WHERE isleaf
$$;

-- Does what remains to be done for a task that has failed, and returns its outcome.
CREATE FUNCTION pg_temp.pm_fall_back(task pm_tasks, code text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  IF task.kind = 'optional' THEN
    RETURN 'left_out';
  END IF;

  IF task.kind = 'constraint' THEN
    IF (pg_temp.pm_execute(rtrim(task.statement, ';') || ' NOT VALID')).code IS NULL THEN
      RETURN 'not_valid';
    END IF;
    IF (pg_temp.pm_execute(pg_temp.pm_for_partitions(task.statement))).code IS NULL THEN
      RETURN 'not_valid_in_partitions';
    END IF;
  END IF;

  IF task.kind = 'refresh' AND code = '42501' THEN
    -- This may fail too, because a policy can need a setting of the application's sessions.
    PERFORM pg_temp.pm_execute('SET LOCAL row_security = on; ' || task.statement);
    RETURN 'hidden_rows';
  END IF;

  IF task.kind = 'rows' THEN
    IF (pg_temp.pm_execute(task.fallback)).code IS NULL THEN
      RETURN 'not_computed';
    END IF;
    RETURN 'set_aside';
  END IF;

  RETURN 'missing';
END $$;

-- Tries the open tasks up to a stage. `pg_dump` does not know what the body of a function needs, so a statement may
-- come too early. Such a task stays open, unless this is its last chance.
CREATE PROCEDURE pg_temp.pm_try_all(last_stage pg_temp.pm_stage, is_last_chance boolean, INOUT has_progressed boolean)
LANGUAGE plpgsql AS $$
DECLARE
  task pm_tasks;
  result record;
  fallen_back text;
BEGIN
  has_progressed := false;
  FOR task IN SELECT * FROM pm_tasks WHERE stage <= last_stage AND outcome IS NULL ORDER BY stage, id LOOP
    result := pg_temp.pm_execute(task.statement);
    IF result.code IS NULL THEN
      DELETE FROM pm_tasks WHERE id = task.id;
      has_progressed := true;
    -- These classes of errors mean that an object does not exist, or that a materialized view is not filled. Rows can
    -- fail in any way while they lack other rows.
    ELSIF is_last_chance OR (left(result.code, 2) NOT IN ('3F', '42', '55') AND last_stage <> 'rows') THEN
      fallen_back := pg_temp.pm_fall_back(task, result.code);
      UPDATE pm_tasks SET outcome = fallen_back, error = result.error WHERE id = task.id;
    END IF;
    COMMIT;
  END LOOP;
END $$;

-- Tries the open tasks up to `last_stage` while any succeeds, and then gives up those up to `closed_stage`.
CREATE PROCEDURE pg_temp.pm_run(last_stage pg_temp.pm_stage, closed_stage pg_temp.pm_stage) LANGUAGE plpgsql AS $$
DECLARE
  -- Each round resolves at least one level of dependencies that are hidden in functions.
  rounds_max CONSTANT int := 20;
  has_progressed boolean;
BEGIN
  FOR round IN 1..rounds_max LOOP
    CALL pg_temp.pm_try_all(last_stage, false, has_progressed);
    EXIT WHEN NOT has_progressed;
  END LOOP;
  CALL pg_temp.pm_try_all(closed_stage, true, has_progressed);
END $$;

-- The open tasks of a stage that other connections can try, as JSON for `parallel.rs`. Handing over the task of a small table
-- takes longer than running it. The checks of parents and children depend on their order.
CREATE FUNCTION pg_temp.pm_parallel_tasks(wanted pg_temp.pm_stage) RETURNS json LANGUAGE sql AS $$
  WITH patterns AS (
    SELECT format('^(?:CREATE (?:UNIQUE )?INDEX %1$s ON|ALTER TABLE(?: ONLY)?|ANALYZE) (%1$s(?:[.]%1$s)?)', name) AS target,
      format(' FOREIGN KEY .* REFERENCES (%1$s(?:[.]%1$s)?)', name) AS referenced
    FROM (VALUES ('(?:(?:"[^"]+")+|[[:alnum:]_]+)')) AS parts (name)
  ), tasks AS (
    -- The comment keeps a statement out of the application's costly queries.
    SELECT id, rtrim(statement, ';') || ' /* pg_temp.pm_task */' AS statement, statement LIKE 'CREATE %' AS shares_tables,
      to_regclass(substring(statement FROM target))::oid AS target, to_regclass(substring(statement FROM referenced))::oid AS referenced
    FROM pm_tasks, patterns
    WHERE stage = wanted AND outcome IS NULL AND (stage <> 'rules' OR kind = 'constraint')
      AND current_setting('server_encoding') <> 'SQL_ASCII'
  )
  SELECT json_build_object(
    'connections_max', current_setting('max_parallel_maintenance_workers')::int,
    'memory_kib', (SELECT setting::bigint FROM pg_settings WHERE name = 'maintenance_work_mem'),
    'settings', (SELECT 'SELECT ' || string_agg(format('pg_catalog.set_config(%L, %L, false)', name, current_setting(name)), ', ')
      FROM pg_settings WHERE source = 'session'),
    'tasks', ARRAY(
      SELECT json_build_object('id', id, 'statement', statement, 'shares_tables', shares_tables,
        'tables', array_remove(ARRAY[target, referenced]::bigint[], NULL))
      FROM tasks WHERE pg_relation_size(target) >= 1024 * 1024
        AND (wanted <> 'rules' OR NOT EXISTS (SELECT FROM pg_inherits WHERE target IN (inhrelid, inhparent)))
      ORDER BY pg_relation_size(target) DESC, id))
$$;

-- The tasks that have failed, with the worst first, as JSON.
CREATE FUNCTION pg_temp.pm_report(listed_max int) RETURNS json LANGUAGE sql AS $$
  WITH failed AS (
    SELECT id, outcome, left(statement, 2000) AS statement, left(error, 500) AS error,
      outcome IN ('missing', 'not_computed', 'set_aside') AS is_missing
    FROM pm_tasks
  )
  SELECT json_build_object(
    'missing_count', (SELECT count(*) FROM failed WHERE is_missing),
    'not_valid_count', (SELECT count(*) FROM failed WHERE starts_with(outcome, 'not_valid')),
    'failed_count', (SELECT count(*) FROM failed),
    'failures', ARRAY(SELECT to_json(failed) FROM failed ORDER BY is_missing DESC, outcome = 'left_out', id LIMIT listed_max))
$$;
