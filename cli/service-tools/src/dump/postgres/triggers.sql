-- Suspends foreign keys and triggers during an import, with the rights of their owner. `triggers.rs` says when.

-- The statements that bring them back.
CREATE TEMPORARY TABLE pm_suspended (
  id bigint GENERATED ALWAYS AS IDENTITY,
  relation oid,
  is_key boolean,
  statement text
);

-- The empty search path makes all names complete.
CREATE FUNCTION pg_temp.pm_suspend_key(key_id oid) RETURNS void LANGUAGE plpgsql SET search_path = '' AS $$
DECLARE
  key pg_constraint := (SELECT c FROM pg_constraint c WHERE oid = key_id);
  checked regclass := key.conrelid;
BEGIN
  INSERT INTO pm_suspended (relation, is_key, statement) VALUES (checked, true, format(
    'ALTER TABLE %1$s ADD CONSTRAINT %2$I %3$s; COMMENT ON CONSTRAINT %2$I ON %1$s IS %4$L',
    checked, key.conname, pg_get_constraintdef(key_id), obj_description(key_id, 'pg_constraint')));
  SET CONSTRAINTS ALL IMMEDIATE;
  EXECUTE format('ALTER TABLE %s DROP CONSTRAINT %I', checked, key.conname);
END $$;

-- The foreign keys from and to a table. Those of a partition belong to its ancestors.
CREATE FUNCTION pg_temp.pm_suspend_keys_of(name text) RETURNS void LANGUAGE sql AS $$
  WITH tables AS (SELECT to_regclass(name) AS relid UNION SELECT relid FROM pg_partition_ancestors(to_regclass(name)))
  SELECT pg_temp.pm_suspend_key(oid) FROM pg_constraint
  WHERE contype = 'f' AND conparentid = 0 AND oid IN (
    SELECT objid FROM tables JOIN pg_depend ON refclassid = 'pg_class'::regclass AND refobjid = relid
    WHERE classid = 'pg_constraint'::regclass)
$$;

CREATE FUNCTION pg_temp.pm_disable_all_triggers() RETURNS void LANGUAGE plpgsql SET search_path = '' AS $$
DECLARE
  active record;
BEGIN
  PERFORM pg_temp.pm_suspend_key(c.oid) FROM pg_constraint c JOIN pg_class r ON r.oid = conrelid
  WHERE contype = 'f' AND conparentid = 0 AND pg_has_role(relowner, 'USAGE');

  SET CONSTRAINTS ALL IMMEDIATE;
  FOR active IN
    SELECT tgrelid::regclass AS relation, tgname FROM pg_trigger JOIN pg_class r ON r.oid = tgrelid
    WHERE tgenabled = 'O' AND relkind IN ('r', 'p') AND (NOT tgisinternal OR tgconstraint = 0) AND pg_has_role(relowner, 'USAGE')
  LOOP
    EXECUTE format('ALTER TABLE ONLY %s DISABLE TRIGGER %I', active.relation, active.tgname);
    INSERT INTO pm_suspended (relation, is_key, statement)
    VALUES (active.relation, false, format('ALTER TABLE ONLY %s ENABLE TRIGGER %I', active.relation, active.tgname));
  END LOOP;
END $$;

-- Adding a foreign key checks all rows. Tables that the dump has dropped or replaced get nothing back.
CREATE FUNCTION pg_temp.pm_resume(with_keys boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  resuming text;
BEGIN
  FOR resuming IN
    SELECT statement FROM pm_suspended JOIN pg_class r ON r.oid = relation JOIN pg_namespace n ON n.oid = relnamespace
    WHERE (with_keys OR NOT is_key) AND NOT starts_with(nspname, 'pm_replaced_') ORDER BY id
  LOOP
    SET CONSTRAINTS ALL IMMEDIATE;
    EXECUTE resuming;
  END LOOP;
  DELETE FROM pm_suspended WHERE with_keys OR NOT is_key;
END $$;
