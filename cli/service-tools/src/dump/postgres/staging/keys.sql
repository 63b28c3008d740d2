-- Adds the foreign keys between staged and live tables without holding up readers. `keys.rs` says when.

-- The keys that go live as NOT VALID, and are validated after the commit.
CREATE TEMPORARY TABLE pm_unvalidated (key_id oid NOT NULL);

-- Checks the rows now, and lets the key wait for the exchange. Keeping it would keep writers waiting, and a writer that
-- has read the table before would then prevent the exchange.
CREATE FUNCTION pg_temp.pm_stage_key(table_name text, key_name text, statement text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF to_regclass(table_name) IS NULL THEN
    RETURN;
  END IF;

  BEGIN
    -- A live table still has its old key with this name.
    EXECUTE replace(statement, format('ADD CONSTRAINT %s ', key_name), 'ADD ');
    RAISE SQLSTATE 'PM000';
  EXCEPTION WHEN SQLSTATE 'PM000' THEN NULL;
  END;
  PERFORM pg_temp.pm_clean_later(format('SELECT pg_temp.pm_add_key(%L, %L, %L)', table_name, key_name, rtrim(statement, ';')));

  -- The dump does not have the comments of other tables.
  PERFORM pg_temp.pm_clean_later(format('COMMENT ON CONSTRAINT %s ON %s IS %L', key_name, table_name, obj_description(oid, 'pg_constraint')))
  FROM pg_constraint WHERE conrelid = table_name::regclass AND conname = (parse_ident(key_name))[1];
END $$;

CREATE FUNCTION pg_temp.pm_add_key(table_name text, key_name text, statement text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  key pg_constraint;
  forced regclass[];
  relation regclass;
BEGIN
  EXECUTE statement || ' NOT VALID';
  IF statement LIKE '% NOT VALID' THEN
    RETURN;
  END IF;

  SELECT * INTO key FROM pg_constraint WHERE conrelid = table_name::regclass AND conname = (parse_ident(key_name))[1];
  forced := ARRAY(SELECT oid FROM pg_class WHERE oid IN (key.conrelid, key.confrelid) AND relforcerowsecurity);
  IF cardinality(forced) = 0 THEN
    INSERT INTO pm_unvalidated VALUES (key.oid);
    RETURN;
  END IF;

  -- The check must see all rows, and turning the policies off needs the lock that the import has now.
  FOREACH relation IN ARRAY forced LOOP
    EXECUTE format('ALTER TABLE %s NO FORCE ROW LEVEL SECURITY', relation);
  END LOOP;
  EXECUTE format('ALTER TABLE %s VALIDATE CONSTRAINT %s', table_name, key_name);
  FOREACH relation IN ARRAY forced LOOP
    EXECUTE format('ALTER TABLE %s FORCE ROW LEVEL SECURITY', relation);
  END LOOP;
-- Before version 18, a foreign key of a partitioned table cannot be NOT VALID.
EXCEPTION WHEN wrong_object_type THEN
  EXECUTE statement;
END $$;

-- Neither readers nor writers wait for this. It fails only for rows that were written since the first check.
CREATE FUNCTION pg_temp.pm_validate_keys() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  key record;
BEGIN
  FOR key IN SELECT conrelid::regclass AS relation, conname FROM pm_unvalidated JOIN pg_constraint c ON c.oid = key_id LOOP
    BEGIN
      EXECUTE format('ALTER TABLE %s VALIDATE CONSTRAINT %I', key.relation, key.conname);
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'the foreign key % of % is now NOT VALID, and only checks new and changed rows: %',
        key.conname, key.relation, SQLERRM;
    END;
  END LOOP;
END $$;
