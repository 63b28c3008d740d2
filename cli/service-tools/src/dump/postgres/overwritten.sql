-- Keeps the rows that an import overwrites, if they are too new for the backup that undoes it. They are stored as JSON, so
-- that they depend on no type or table that a migration may want to drop.

-- One row. `backup_began` is the oldest transaction whose writes the backup may lack; without a backup, it is null.
CREATE TEMPORARY TABLE pm_import AS SELECT now() AS began, NULL::bigint AS backup_began, false AS is_ending;
-- The tables of which this session has kept rows.
CREATE TEMPORARY TABLE pm_kept (table_name text NOT NULL, count bigint NOT NULL);

-- Keeps the rows of these tables and their partitions that the transaction `since` or a later one has written.
CREATE FUNCTION pg_temp.pm_keep_overwritten(tables oid[], since bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  -- A row only has the lower 32 bits of its transaction's number.
  numbers CONSTANT bigint := 4294967296;
  source record;
  new_rows text;
  has_new_rows boolean;
  kept bigint;
BEGIN
  FOR source IN
    SELECT c.oid::regclass AS relation, relforcerowsecurity AS hides_rows,
      format('%s.%I', coalesce(substring(nspname FROM '^pm_replaced_([0-9]+)$')::oid, n.oid)::regnamespace, relname) AS name
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE since IS NOT NULL AND relkind = 'r'
      AND c.oid IN (SELECT unnest(tables) UNION SELECT relid FROM unnest(tables) AS root, pg_partition_tree(root))
  LOOP
    EXECUTE format('LOCK TABLE ONLY %s', source.relation);
    IF source.hides_rows THEN
      EXECUTE format('ALTER TABLE %s NO FORCE ROW LEVEL SECURITY', source.relation);
    END IF;

    new_rows := format('FROM ONLY %s AS pm_row WHERE age(xmin) BETWEEN age(%L::xid) AND age(%L::xid)',
      source.relation, txid_snapshot_xmax(txid_current_snapshot()) % numbers, since % numbers);
    EXECUTE format('SELECT EXISTS (SELECT %s)', new_rows) INTO has_new_rows;
    CONTINUE WHEN NOT has_new_rows;

    CREATE SCHEMA IF NOT EXISTS pm_overwritten;
    CREATE TABLE IF NOT EXISTS pm_overwritten.rows (imported_at timestamptz NOT NULL, table_name text NOT NULL, data json NOT NULL);
    EXECUTE format('INSERT INTO pm_overwritten.rows SELECT $1, $2, to_json(pm_row.*) %s /* pg_temp.pm_ */', new_rows)
    USING (SELECT began FROM pm_import), source.name;
    GET DIAGNOSTICS kept := ROW_COUNT;
    INSERT INTO pm_kept VALUES (source.name, kept);
  END LOOP;
END $$;

-- The note for the user, if any rows were kept.
CREATE FUNCTION pg_temp.pm_describe_overwritten() RETURNS SETOF text LANGUAGE sql AS $$
  SELECT format('the import has replaced %s that the backup may lack, because the application kept writing to %s%s. '
    'The table pm_overwritten.rows has them, until you drop it',
    CASE sum(count) WHEN 1 THEN '1 row' ELSE sum(count) || ' rows' END,
    array_to_string((array_agg(table_name ORDER BY count DESC, table_name))[1:10], ', '),
    CASE WHEN count(*) > 10 THEN format(' and %s more', count(*) - 10) END)
  FROM pm_kept HAVING count(*) > 0
$$;
