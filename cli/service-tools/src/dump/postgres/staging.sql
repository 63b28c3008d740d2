-- Keeps the tables, views and sequences of an import next to those that they replace. `staging.rs` says when.

-- Each schema of the dump, and the schema in which its relations wait.
CREATE TEMPORARY TABLE pm_staged (schema text PRIMARY KEY, staging text NOT NULL);
-- The statements that would lock live relations, such as those of `pg_dump --clean`.
CREATE TEMPORARY TABLE pm_cleaning (id bigint GENERATED ALWAYS AS IDENTITY, statement text NOT NULL);

-- New relations get the same default privileges there as in their own schema.
CREATE FUNCTION pg_temp.pm_stage_schema(name text, staging text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  granting text;
BEGIN
  INSERT INTO pm_staged VALUES ((parse_ident(name))[1], staging) ON CONFLICT DO NOTHING;
  IF NOT FOUND THEN
    RETURN;
  END IF;
  EXECUTE format('CREATE SCHEMA %I', staging);

  FOR granting IN
    SELECT format('ALTER DEFAULT PRIVILEGES IN SCHEMA %I GRANT %s ON %s TO %s %s', staging, privilege_type,
      CASE defaclobjtype WHEN 'r' THEN 'TABLES' ELSE 'SEQUENCES' END,
      CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END)
    FROM pg_default_acl, aclexplode(defaclacl)
    WHERE defaclnamespace = to_regnamespace(name) AND pg_get_userbyid(defaclrole) = current_user AND defaclobjtype IN ('r', 'S')
  LOOP
    EXECUTE granting;
  END LOOP;
END $$;

CREATE FUNCTION pg_temp.pm_clean_later(statement text) RETURNS void LANGUAGE sql AS $$
  INSERT INTO pm_cleaning (statement) VALUES (statement)
$$;

-- Drops an object such as a function, unless that has to wait. It would lock a view or a table only to find that this
-- still uses the object, and readers would queue behind it.
CREATE FUNCTION pg_temp.pm_clean_without_waiting(statement text) RETURNS void LANGUAGE plpgsql SET lock_timeout = '1ms' AS $$
BEGIN
  EXECUTE statement;
EXCEPTION WHEN lock_not_available THEN NULL;
END $$;

-- Executes a `CREATE OR REPLACE FUNCTION`, which cannot change a result type or the name of a parameter. The cleaning
-- could not drop the old function while live relations used it, so the overload that is in the way is moved aside.
CREATE FUNCTION pg_temp.pm_create_function(name text, definition text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  overload record;
BEGIN
  PERFORM pg_temp.pm_replace_function(name);
  EXECUTE definition;
EXCEPTION WHEN invalid_function_definition THEN
  FOR overload IN
    SELECT p.oid::regprocedure AS signature, pronamespace
    FROM parse_ident(name) AS parts, pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE nspname = parts[1] AND proname = parts[2] AND age(p.xmin) > 0
  LOOP
    BEGIN
      PERFORM pg_temp.pm_move('ALTER ROUTINE ' || overload.signature, overload.pronamespace);
      PERFORM pg_temp.pm_replace_function(name);
      EXECUTE definition;
      RETURN;
    EXCEPTION WHEN invalid_function_definition THEN NULL;
    END;
  END LOOP;
  RAISE;
END $$;

-- A sequence that belongs to a table moves with it, so sequences come last.
CREATE FUNCTION pg_temp.pm_exchange() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  cleaning text;
  staged pm_staged;
  kinds "char"[];
  relation name;
BEGIN
  FOR cleaning IN SELECT statement FROM pm_cleaning ORDER BY id LOOP
    EXECUTE cleaning;
  END LOOP;

  FOR staged IN SELECT * FROM pm_staged LOOP
    PERFORM pg_temp.pm_replace(format('%I.%I', staged.schema, relname), even_if_new => true) FROM (
      SELECT relname FROM pg_class WHERE relnamespace = staged.staging::regnamespace AND relkind NOT IN ('i', 'I')
      ORDER BY relkind = 'S', oid) AS ordered;

    FOR pass IN 1..2 LOOP
      kinds := CASE pass WHEN 1 THEN '{r,p,v,m,f}' ELSE '{S}' END;
      FOR relation IN SELECT relname FROM pg_class WHERE relnamespace = staged.staging::regnamespace AND relkind = ANY (kinds) LOOP
        EXECUTE format('ALTER TABLE %I.%I SET SCHEMA %I', staged.staging, relation, staged.schema);
      END LOOP;
    END LOOP;
    EXECUTE format('DROP SCHEMA %I', staged.staging);
  END LOOP;

  PERFORM pg_temp.pm_detach_replaced();
  DELETE FROM pm_cleaning;
  DELETE FROM pm_staged;
END $$;

-- Puts the staged relations in place. Readers queue behind a lock that is being waited for, so each wait is short, and
-- gives all locks back if it fails. Only a wait of over a second interrupts autovacuum, so every other one is that long.
CREATE FUNCTION pg_temp.pm_go_live() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  -- Together with the pauses, about a minute.
  attempts_max CONSTANT int := 30;
  usual_timeout CONSTANT text := current_setting('lock_timeout');
BEGIN
  PERFORM pg_temp.pm_analyze_staged();

  FOR attempt IN 1..attempts_max LOOP
    BEGIN
      PERFORM set_config('lock_timeout', CASE attempt % 2 WHEN 1 THEN '500ms' ELSE '1500ms' END, true);
      PERFORM pg_temp.pm_exchange();
      PERFORM set_config('lock_timeout', usual_timeout, true);
      RETURN;
    EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
      PERFORM pg_sleep(1);
    END;
  END LOOP;
  RAISE EXCEPTION 'another session has used the tables of the dump for a minute, so they could not be replaced';
END $$;

-- Fails unless each table has as many rows as in the source. `expected` maps the names of tables to their counts.
CREATE FUNCTION pg_temp.pm_compare_rows(expected json) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  source record;
  copy regclass;
  copied bigint;
BEGIN
  FOR source IN SELECT key AS name, parse_ident(key) AS parts, value::bigint AS count FROM json_each_text(expected) LOOP
    copy := coalesce(
      (SELECT to_regclass(format('%I.%I', staging, source.parts[2])) FROM pm_staged WHERE schema = source.parts[1]),
      source.name::regclass);

    IF row_security_active(copy) THEN
      -- Policies hide rows even from the owner.
      SELECT sum(pg_stat_get_xact_tuples_inserted(relid)) INTO copied
      FROM (SELECT copy AS relid UNION SELECT relid FROM pg_partition_tree(copy)) AS parts;
    ELSE
      EXECUTE format('SELECT count(*) FROM %s %s', (SELECT 'ONLY' FROM pg_class WHERE oid = copy AND relkind = 'r'), copy)
      INTO copied;
    END IF;

    IF copied <> source.count THEN
      RAISE EXCEPTION 'the table % has % rows in the source, but % in the copy', source.name, source.count, copied;
    END IF;
  END LOOP;
END $$;
