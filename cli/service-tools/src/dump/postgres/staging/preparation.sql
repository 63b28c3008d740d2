-- Keeps the statements of an import that wait until its tables are loaded. `preparation.rs` says which.

-- A statement disappears with its task, when another connection has executed it.
CREATE TEMPORARY TABLE pm_postponed (
  id bigint GENERATED ALWAYS AS IDENTITY,
  line text NOT NULL,
  statement text NOT NULL,
  task bigint UNIQUE REFERENCES pm_tasks ON DELETE CASCADE
);

CREATE FUNCTION pg_temp.pm_postpone(line text, statement text) RETURNS void LANGUAGE sql AS $$
  INSERT INTO pm_postponed (line, statement) VALUES (line, statement)
$$;

CREATE FUNCTION pg_temp.pm_postpone_task(line text, stage pg_temp.pm_stage, statement text) RETURNS void LANGUAGE sql AS $$
  WITH task AS (INSERT INTO pm_tasks (stage, kind, statement) VALUES (stage, 'constraint', statement) RETURNING id)
  INSERT INTO pm_postponed (line, statement, task) SELECT line, statement, id FROM task
$$;

-- Replaces a live type with its prepared successor. Unlike a relation, a type has no lock that readers wait for.
CREATE FUNCTION pg_temp.pm_place_type(name text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  parts text[] := parse_ident(name);
BEGIN
  PERFORM pg_temp.pm_replace(name);
  EXECUTE format('ALTER TYPE %I.%I SET SCHEMA %I', (SELECT staging FROM pm_staged WHERE schema = parts[1]), parts[2], parts[1]);
END $$;

-- Builds the indexes that the other connections have left. One that fails is tried again in its own place.
CREATE FUNCTION pg_temp.pm_try_indexes() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  task pm_tasks;
BEGIN
  FOR task IN SELECT * FROM pm_tasks WHERE stage = 'indexes' ORDER BY id LOOP
    IF (pg_temp.pm_execute(task.statement)).code IS NULL THEN
      DELETE FROM pm_tasks WHERE id = task.id;
    END IF;
  END LOOP;
END $$;

-- Executes the statements in the order of the dump. An error names the line and the statement, as `psql` would.
CREATE FUNCTION pg_temp.pm_run_postponed() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  postponed pm_postponed;
  detail text;
  hint text;
BEGIN
  FOR postponed IN SELECT * FROM pm_postponed ORDER BY id LOOP
    PERFORM set_config('pm.location', format('line %s: ', postponed.line), true);
    EXECUTE postponed.statement;
  END LOOP;
  PERFORM set_config('pm.location', '', true);
EXCEPTION WHEN OTHERS THEN
  GET STACKED DIAGNOSTICS detail := PG_EXCEPTION_DETAIL, hint := PG_EXCEPTION_HINT;
  RAISE EXCEPTION '%', concat_ws(chr(10), format('line %s: %s', postponed.line, SQLERRM),
    'DETAIL:  ' || nullif(detail, ''), 'HINT:  ' || nullif(hint, ''),
    'in: ' || left(regexp_replace(postponed.statement, '^(SELECT pg_temp[.]pm_[^;]*; )+', ''), 200));
END $$;
