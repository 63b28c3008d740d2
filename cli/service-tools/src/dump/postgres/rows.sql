-- Makes sure that nothing can refuse a row of a restore. This continues `tasks.sql`.

-- The tables whose rows wait in another table, until everything exists that storing them may need.
CREATE TEMPORARY TABLE pm_delayed (relation regclass PRIMARY KEY);

-- True if an expression calls a function whose result may have changed since the rows were written. Even if a function
-- of the application is declared immutable, it can read tables, or have been replaced. OIDs below 16384 are built in.
CREATE FUNCTION pg_temp.pm_may_change(expression pg_node_tree) RETURNS boolean LANGUAGE sql AS $$
  SELECT expression::text ~ 'SQLVALUEFUNCTION' OR EXISTS (
    SELECT FROM regexp_matches(expression::text, 'funcid ([0-9]+)', 'g') AS called
    JOIN pg_proc p ON p.oid = called[1]::oid JOIN pg_language l ON l.oid = prolang
    WHERE provolatile <> 'i' OR (p.oid >= 16384 AND lanname NOT IN ('c', 'internal')))
$$;

-- True for a table or a type that the dump has created.
CREATE FUNCTION pg_temp.pm_is_from_dump(catalog regclass, object oid) RETURNS boolean LANGUAGE sql AS $$
  SELECT object >= 16384 AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = catalog AND objid = object AND deptype = 'e')
$$;

-- The table or domain that has a check.
CREATE FUNCTION pg_temp.pm_checked(constraint_id oid, OUT kind text, OUT name text, OUT check_name name)
LANGUAGE plpgsql AS $$
BEGIN
  SELECT CASE conrelid WHEN 0 THEN 'DOMAIN' ELSE 'TABLE' END,
    CASE conrelid WHEN 0 THEN contypid::regtype::text ELSE conrelid::regclass::text END, conname
  INTO kind, name, check_name FROM pg_constraint WHERE oid = constraint_id;
END $$;

CREATE PROCEDURE pg_temp.pm_add_later(constraint_id oid) LANGUAGE plpgsql AS $$
DECLARE
  checked record := pg_temp.pm_checked(constraint_id);
  comment text := obj_description(constraint_id, 'pg_constraint');
BEGIN
  CALL pg_temp.pm_later('rules', 'constraint', format('ALTER %s %s ADD CONSTRAINT %I %s;',
    checked.kind, checked.name, checked.check_name, pg_get_constraintdef(constraint_id)));
  IF comment IS NOT NULL THEN
    CALL pg_temp.pm_later('rules', 'required', format('COMMENT ON CONSTRAINT %I ON %s %s IS %L;',
      checked.check_name, nullif(checked.kind, 'TABLE'), checked.name, comment));
  END IF;
END $$;

CREATE PROCEDURE pg_temp.pm_drop_check(constraint_id oid) LANGUAGE plpgsql AS $$
DECLARE
  checked record := pg_temp.pm_checked(constraint_id);
BEGIN
  EXECUTE format('ALTER %s %s DROP CONSTRAINT %I', checked.kind, checked.name, checked.check_name);
END $$;

-- Dropping the check of a parent also drops it from the children, unless they have declared it too. Such a check of a
-- child can only be dropped after that of its parent, and must be back before it.
CREATE PROCEDURE pg_temp.pm_postpone_table_checks() LANGUAGE plpgsql AS $$
DECLARE
  checks oid[];
  constraint_id oid;
BEGIN
  -- A child is created after its parents, so it has a higher OID. The checks of partitions are never local.
  checks := ARRAY(
    SELECT oid FROM pg_constraint
    WHERE contype = 'c' AND convalidated AND conislocal AND pg_temp.pm_is_from_dump('pg_class', conrelid)
    ORDER BY conrelid DESC, oid DESC);

  FOREACH constraint_id IN ARRAY checks LOOP
    CALL pg_temp.pm_add_later(constraint_id);
    COMMIT;
  END LOOP;
  FOR position IN REVERSE cardinality(checks)..1 LOOP
    CALL pg_temp.pm_drop_check(checks[position]);
    COMMIT;
  END LOOP;
END $$;

-- PostgreSQL cannot validate a domain that is used in an array or a composite type. Such a domain keeps the checks that
-- old rows cannot fail.
CREATE PROCEDURE pg_temp.pm_postpone_domain_checks() LANGUAGE plpgsql AS $$
DECLARE
  domain record;
  can_validate boolean;
  constraint_id oid;
BEGIN
  FOR domain IN
    SELECT t.oid, typnotnull, format('DOMAIN %I.%I', nspname, typname) AS target
    FROM pg_type t JOIN pg_namespace n ON n.oid = typnamespace
    WHERE typtype = 'd' AND pg_temp.pm_is_from_dump('pg_type', t.oid)
  LOOP
    can_validate := (pg_temp.pm_execute(format(
      'ALTER %1$s ADD CONSTRAINT pm_probe CHECK (true); ALTER %1$s DROP CONSTRAINT pm_probe', domain.target))).code IS NULL;

    FOR constraint_id IN
      SELECT oid FROM pg_constraint
      WHERE contypid = domain.oid AND contype = 'c' AND convalidated AND (can_validate OR pg_temp.pm_may_change(conbin))
    LOOP
      CALL pg_temp.pm_add_later(constraint_id);
      CALL pg_temp.pm_drop_check(constraint_id);
    END LOOP;

    -- An outer join can put a null into a column of such a domain.
    IF domain.typnotnull AND can_validate THEN
      EXECUTE format('ALTER %s DROP NOT NULL', domain.target);
      CALL pg_temp.pm_later('rules', 'required', format('ALTER %s SET NOT NULL;', domain.target));
    END IF;
    COMMIT;
  END LOOP;
END $$;

-- True for the types whose values name objects that may be missing or ambiguous, and for their arrays.
CREATE FUNCTION pg_temp.pm_names_objects(type regtype) RETURNS boolean LANGUAGE sql AS $$
  SELECT type = ANY ('{regclass, regoper, regproc, regrole, _regclass, _regoper, _regproc, _regrole}'::regtype[])
$$;

CREATE PROCEDURE pg_temp.pm_before_rows() LANGUAGE plpgsql AS $$
BEGIN
  CALL pg_temp.pm_run('definitions', 'definitions');
  CALL pg_temp.pm_postpone_table_checks();
  CALL pg_temp.pm_postpone_domain_checks();

  INSERT INTO pm_delayed
  -- A generated column may read rows that come later, or fail.
  SELECT attrelid FROM pg_attribute JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
  WHERE attgenerated = 's' AND pg_temp.pm_may_change(adbin)
  UNION
  -- A value may be the name of an index.
  SELECT attrelid FROM pg_attribute WHERE attrelid >= 16384 AND attnum > 0 AND pg_temp.pm_names_objects(atttypid)
  UNION
  -- A row may now belong into another partition, also because this server sorts text differently.
  SELECT relid FROM pg_partitioned_table, pg_partition_tree(partrelid)
  WHERE pg_temp.pm_may_change(partexprs) OR (partstrat = 'r' AND 0 <> ANY (partcollation::oid[]));
END $$;

-- Creates the table in which the rows of `target` wait, and the task that moves them. Returns its name.
CREATE FUNCTION pg_temp.pm_delay_rows(target regclass) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  root regclass := coalesce(pg_partition_root(target), target);
  waiting text;
  columns record;
  move_rows text;
  stop_generating text;
BEGIN
  SELECT format('%s.%I', relnamespace::regnamespace, left(relname, 10) || '_rows_' || nextval('pg_temp.pm_tasks_id_seq'))
  INTO waiting FROM pg_class WHERE oid = target;

  SELECT string_agg(name, ', ' ORDER BY attnum) AS names,
    string_agg(name || CASE WHEN is_name THEN '::text' ELSE '' END, ', ' ORDER BY attnum) AS stored,
    -- Unlike the cast from `text`, this one also accepts the number of an object that was dropped.
    string_agg(name || CASE WHEN is_name THEN '::bpchar::' || atttypid::regtype ELSE '' END, ', ' ORDER BY attnum) AS converted
  INTO columns
  FROM pg_attribute, quote_ident(attname) AS name, pg_temp.pm_names_objects(atttypid) AS is_name
  WHERE attrelid = target AND attnum > 0 AND NOT attisdropped AND attgenerated = '';
  IF columns.names IS NULL THEN
    RETURN target;
  END IF;

  SELECT string_agg(format('ALTER TABLE %1$s ALTER %2$I DROP EXPRESSION, ALTER %2$I DROP NOT NULL; ', root, attname), '')
  INTO stop_generating
  FROM pg_attribute JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
  WHERE attrelid = target AND attgenerated = 's' AND pg_temp.pm_may_change(adbin);

  EXECUTE format('CREATE TABLE %s AS SELECT %s FROM %s WITH NO DATA', waiting, columns.stored, target);
  move_rows := format('INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM %s; DROP TABLE %4$s;',
    root, columns.names, columns.converted, waiting);
  INSERT INTO pm_tasks (stage, kind, statement, fallback) VALUES ('rows', 'rows', move_rows, stop_generating || move_rows);
  RETURN waiting;
END $$;

-- Chooses the table into which the rows of a `COPY` go. If the dump's table could not be created, for example because
-- the server lacks a type, its rows are kept as text.
CREATE PROCEDURE pg_temp.pm_choose_table(name text, text_columns text, INOUT pm_table text) LANGUAGE plpgsql AS $$
DECLARE
  target regclass := to_regclass(name);
BEGIN
  pm_table := name;
  IF target IS NULL THEN
    IF cardinality(parse_ident(name)) > 1 THEN
      EXECUTE format('CREATE SCHEMA IF NOT EXISTS %I', (parse_ident(name))[1]);
    END IF;
    EXECUTE format('CREATE TABLE %s (%s)', name, text_columns);
    INSERT INTO pm_tasks (stage, kind, statement, outcome, error) VALUES
      ('rows', 'required', format('COPY %s FROM stdin;', name), 'missing', 'the table is missing, so its rows were stored as text');
  ELSIF EXISTS (SELECT FROM pm_delayed WHERE relation = target) THEN
    pm_table := pg_temp.pm_delay_rows(target);
  END IF;
END $$;

-- A generated column may have read a table whose rows were still waiting, or its own table. Rows with such a value are
-- stored again, because an `UPDATE` only computes a column if it sets what that column reads.
CREATE PROCEDURE pg_temp.pm_recompute() LANGUAGE plpgsql AS $$
DECLARE
  -- One column may read another. But a function that never returns the same twice would rewrite its table forever.
  rounds_max CONSTANT int := 5;
  columns oid[] := ARRAY(
    SELECT d.oid FROM pg_attribute JOIN pg_attrdef d ON (adrelid, adnum) = (attrelid, attnum) JOIN pg_class c ON c.oid = attrelid
    WHERE attgenerated = 's' AND relkind = 'r' AND pg_temp.pm_may_change(adbin));
  column_id oid;
  generated record;
  changed bigint;
  has_changed boolean;
BEGIN
  FOR round IN 1..least(cardinality(columns), rounds_max) LOOP
    has_changed := false;
    FOREACH column_id IN ARRAY columns LOOP
      SELECT adrelid::regclass AS relation, attname, format_type(atttypid, atttypmod) AS type,
        pg_get_expr(adbin, adrelid) AS expression,
        (SELECT string_agg(quote_ident(attname), ', ') FROM pg_attribute
          WHERE attrelid = adrelid AND attnum > 0 AND NOT attisdropped AND attgenerated = '') AS sources
      INTO generated FROM pg_attrdef d JOIN pg_attribute ON (adrelid, adnum) = (attrelid, attnum) WHERE d.oid = column_id;
      CONTINUE WHEN generated.sources IS NULL;

      BEGIN
        EXECUTE format(
          'WITH outdated AS (DELETE FROM ONLY %1$s WHERE %2$I::text IS DISTINCT FROM (%3$s)::%4$s::text RETURNING *) '
          'INSERT INTO %1$s (%5$s) OVERRIDING SYSTEM VALUE SELECT %5$s FROM outdated',
          generated.relation, generated.attname, generated.expression, generated.type, generated.sources);
        GET DIAGNOSTICS changed = ROW_COUNT;
        has_changed := has_changed OR changed > 0;
      EXCEPTION WHEN OTHERS OR assert_failure THEN
        -- Users run the statements of the report, and by then a `DELETE` would meet foreign keys.
        INSERT INTO pm_tasks (stage, kind, statement, outcome, error)
        VALUES ('rows', 'required', format('SELECT %s FROM %s;', generated.expression, generated.relation), 'missing', SQLERRM);
        columns := array_remove(columns, column_id);
      END;
      COMMIT;
    END LOOP;
    EXIT WHEN NOT has_changed;
  END LOOP;
END $$;

-- The next three procedures each do what must precede a stage. Other connections can work on that stage in between.
CREATE PROCEDURE pg_temp.pm_before_indexes() LANGUAGE plpgsql AS $$
BEGIN
  CALL pg_temp.pm_run('rows', 'definitions');
  CALL pg_temp.pm_recompute();
END $$;

-- Delayed rows may need indexes, but must not meet triggers or foreign keys.
CREATE PROCEDURE pg_temp.pm_before_rules() LANGUAGE plpgsql AS $$
DECLARE
  has_late_rows boolean := EXISTS (SELECT FROM pm_tasks WHERE stage = 'rows' AND outcome IS NULL);
BEGIN
  CALL pg_temp.pm_run('indexes', 'rows');
  IF has_late_rows THEN
    CALL pg_temp.pm_recompute();
  END IF;
END $$;

CREATE PROCEDURE pg_temp.pm_before_statistics() LANGUAGE plpgsql AS $$
BEGIN
  CALL pg_temp.pm_run('rules', 'rules');
  INSERT INTO pm_tasks (stage, kind, statement)
  SELECT 'statistics', 'optional', pg_temp.pm_analyzing(ARRAY(SELECT oid FROM pg_class));

  -- Rows that this session reports after `ANALYZE` would be counted twice. Before version 15, it reports twice a second.
  IF to_regproc('pg_catalog.pg_stat_force_next_flush') IS NULL THEN
    PERFORM pg_sleep(0.5);
  ELSE
    PERFORM pg_stat_force_next_flush();
  END IF;
END $$;

-- Lets a test restore count the rows that policies hide. Even a count may need the search path, for functions in indexes.
CREATE PROCEDURE pg_temp.pm_show_all_rows() LANGUAGE plpgsql AS $$
DECLARE
  forced regclass;
BEGIN
  EXECUTE format('ALTER DATABASE %I SET search_path FROM CURRENT', current_database());
  FOR forced IN SELECT oid FROM pg_class WHERE relforcerowsecurity LOOP
    EXECUTE format('ALTER TABLE %s NO FORCE ROW LEVEL SECURITY', forced);
    COMMIT;
  END LOOP;
END $$;
