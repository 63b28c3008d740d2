-- Objects of the dump replace existing ones with the same name. The old ones move to another schema first, because tables,
-- views and types of the dump may still use each other's predecessors. They are dropped after the commit.

CREATE FUNCTION pg_temp.pm_move(statement text, schema regnamespace) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  target text := 'pm_replaced_' || schema::oid;
BEGIN
  IF to_regnamespace(target) IS NULL THEN
    -- The comment is for the next import, if the server crashes before this one has dropped the schema.
    EXECUTE format('CREATE SCHEMA %1$s; COMMENT ON SCHEMA %1$s IS %2$L', target, (SELECT backup_began FROM pm_import));
  END IF;
  EXECUTE format('%s SET SCHEMA %s', statement, target);
END $$;

-- For tables, views, sequences and types. If the dump has the same one twice, this is an error: the `age` of the first is 0.
CREATE FUNCTION pg_temp.pm_replace(name text, even_if_new boolean DEFAULT false) RETURNS void LANGUAGE sql AS $$
  WITH wanted AS (
    SELECT n.oid AS schema, parts[cardinality(parts)] AS name
    FROM parse_ident(name) AS parts, pg_namespace n
    WHERE n.nspname = CASE cardinality(parts) WHEN 1 THEN current_schema() ELSE parts[1] END
  ), old AS (
    SELECT 'TABLE' AS kind, schema, relname AS name FROM wanted, pg_class c
    WHERE relnamespace = schema AND relname = wanted.name AND relkind IN ('r', 'p', 'v', 'm', 'f', 'S')
      AND (even_if_new OR age(c.xmin) > 0)
    UNION ALL
    SELECT 'TYPE', schema, typname FROM wanted, pg_type t LEFT JOIN pg_class c ON c.oid = typrelid
    WHERE typnamespace = schema AND typname = wanted.name AND coalesce(relkind, 'c') = 'c'
      AND (even_if_new OR age(t.xmin) > 0)
  )
  SELECT pg_temp.pm_move(format('ALTER %s %s.%I', kind, schema::regnamespace, name), schema) FROM old
$$;

-- For functions. `CREATE OR REPLACE` replaces them, unless they take or return something that was replaced, or
-- whose replacement is staged.
CREATE FUNCTION pg_temp.pm_replace_function(name text) RETURNS void LANGUAGE sql AS $$
  SELECT pg_temp.pm_move('ALTER ROUTINE ' || p.oid::regprocedure, pronamespace)
  FROM parse_ident(name) AS parts, pg_proc p
  WHERE proname = parts[cardinality(parts)] AND EXISTS (
    SELECT FROM pg_depend d JOIN pg_type t ON d.refclassid = 'pg_type'::regclass AND d.refobjid = t.oid
    WHERE d.classid = 'pg_proc'::regclass AND d.objid = p.oid AND (typnamespace::regnamespace::text LIKE 'pm\_replaced\_%' OR EXISTS (
      SELECT FROM pm_staged JOIN pg_type twin ON twin.typnamespace = staging::regnamespace AND twin.typname = t.typname
      WHERE to_regnamespace(quote_ident(schema)) = t.typnamespace))
  )
$$;

-- For collations, statistics and the like. `kind` is what follows `CREATE`.
CREATE FUNCTION pg_temp.pm_replace_other(name text, kind text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  PERFORM pg_temp.pm_move(format('ALTER %s %I.%I', kind, nspname, parts[cardinality(parts)]), n.oid)
  FROM parse_ident(name) AS parts, pg_namespace n
  WHERE nspname = CASE cardinality(parts) WHEN 1 THEN current_schema() ELSE parts[1] END;
EXCEPTION WHEN undefined_object THEN NULL;
END $$;

-- For a `DROP TABLE` of `pg_dump --clean`. Readers are waiting, so the table is only moved aside if nothing follows that
-- it could hinder, such as a new operator.
CREATE FUNCTION pg_temp.pm_clean_table(name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF (SELECT is_ending FROM pm_import) THEN
    PERFORM pg_temp.pm_replace(name, even_if_new => true);
  ELSE
    PERFORM pg_temp.pm_keep_overwritten(ARRAY[name::regclass], backup_began) FROM pm_import;
    EXECUTE format('DROP TABLE %s', name);
  END IF;
END $$;

-- Cuts the ties from replaced tables to live tables, which would otherwise notice them after the commit.
CREATE FUNCTION pg_temp.pm_detach_replaced() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  replaced oid[] := ARRAY(SELECT oid FROM pg_class WHERE relnamespace::regnamespace::text LIKE 'pm\_replaced\_%');
  detaching text;
BEGIN
  FOR detaching IN
    SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname) FROM pg_constraint
    WHERE contype = 'f' AND conparentid = 0 AND conrelid = ANY (replaced) AND confrelid <> ALL (replaced)
    UNION ALL
    SELECT format(CASE WHEN relispartition THEN 'ALTER TABLE %2$s DETACH PARTITION %1$s' ELSE 'ALTER TABLE %s NO INHERIT %s' END,
      inhrelid::regclass, inhparent::regclass)
    FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid
    WHERE relkind NOT IN ('i', 'I') AND inhrelid = ANY (replaced) AND inhparent <> ALL (replaced)
  LOOP
    EXECUTE detaching;
  END LOOP;
END $$;

-- Fails if anything else uses a replaced object.
CREATE FUNCTION pg_temp.pm_check_replaced() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  used text;
BEGIN
  PERFORM pg_temp.pm_detach_replaced();

  WITH RECURSIVE replaced (class, id) AS (
    SELECT 'pg_namespace'::regclass::oid, oid FROM pg_namespace WHERE nspname LIKE 'pm\_replaced\_%'
    UNION
    -- Everything in these schemas, with its parts: constraints, defaults, triggers, partitions.
    SELECT classid, objid FROM replaced JOIN pg_depend ON refclassid = class AND refobjid = id
    WHERE deptype <> 'n' OR class = 'pg_namespace'::regclass OR classid = 'pg_cast'::regclass
  )
  SELECT string_agg(DISTINCT regexp_replace(
    coalesce(pg_describe_object('pg_class'::regclass, ev_class, 0), pg_describe_object(classid, objid, objsubid))
    || ' uses ' || pg_describe_object(class, id, 0), 'pm_replaced_\d+\.', '', 'g'), ', ')
  INTO used
  FROM replaced JOIN pg_depend ON refclassid = class AND refobjid = id
  LEFT JOIN pg_rewrite r ON classid = 'pg_rewrite'::regclass AND r.oid = objid
  WHERE (classid, objid) NOT IN (SELECT class, id FROM replaced);
  IF used IS NOT NULL THEN
    RAISE EXCEPTION 'the import would break what is not in the dump: %', used;
  END IF;
END $$;

CREATE FUNCTION pg_temp.pm_drop_replaced() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  schemas regnamespace[] := ARRAY(SELECT oid FROM pg_namespace WHERE nspname ~ '^pm_replaced_[0-9]+$');
BEGIN
  IF cardinality(schemas) = 0 THEN
    RETURN;
  END IF;

  PERFORM pg_temp.pm_keep_overwritten(
    ARRAY(SELECT oid FROM pg_class WHERE relnamespace = ANY (schemas)), obj_description(schemas[1], 'pg_namespace')::bigint);
  EXECUTE format('DROP SCHEMA %s CASCADE', array_to_string(schemas, ', '));
END $$;

-- Does what follows the commit. The dump's data is live, so nothing here may fail the import.
CREATE FUNCTION pg_temp.pm_finish() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  -- This comes first, because a session that has prepared a statement before the commit waits for the old tables' locks.
  PERFORM pg_temp.pm_validate_keys();
  BEGIN
    PERFORM pg_temp.pm_drop_replaced();
  EXCEPTION WHEN OTHERS THEN
    RAISE WARNING 'could not drop the replaced tables, which stay in the schemas pm_replaced_* until the next import: %', SQLERRM;
  END;
END $$;
