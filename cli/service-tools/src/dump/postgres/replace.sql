-- Objects of the dump replace existing ones with the same name. The old ones move to another schema first, because tables,
-- views and types of the dump may still use each other's predecessors. They are dropped at the end, unless others use them.

CREATE FUNCTION pg_temp.pm_move(statement text, schema regnamespace) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  target text := 'pm_replaced_' || schema::oid;
BEGIN
  IF to_regnamespace(target) IS NULL THEN
    EXECUTE format('CREATE SCHEMA %s', target);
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

CREATE FUNCTION pg_temp.pm_drop_replaced() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  used text;
  schema regnamespace;
BEGIN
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
  FOR schema IN SELECT oid FROM pg_namespace WHERE nspname LIKE 'pm\_replaced\_%' LOOP
    EXECUTE format('DROP SCHEMA %s CASCADE', schema);
  END LOOP;
END $$;
