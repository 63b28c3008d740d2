-- Describes a database without `pg_dump`: its server, settings and objects, and a checksum of the rows of each table.
SET search_path = pg_catalog;
SET client_encoding = 'UTF8';
SET datestyle = 'ISO';
SET timezone = 'UTC';
SET extra_float_digits = 3;
SET row_security = off;

SELECT 'server', current_setting('server_version');
SELECT 'extension', extname, extversion, extnamespace::regnamespace FROM pg_extension ORDER BY extname;
SELECT 'database', encoding, datcollate, datconnlimit, ARRAY(SELECT unnest(datacl)::text ORDER BY 1),
  shobj_description(oid, 'pg_database')
FROM pg_database WHERE datname = current_database();

-- What a session of the owner gets, whether it is set for the role or for the database.
SELECT DISTINCT ON (split_part(setting, '=', 1)) 'setting', setting
FROM pg_database d JOIN pg_db_role_setting ON setdatabase IN (0, d.oid) AND setrole IN (0, datdba), unnest(setconfig) AS setting
WHERE datname = current_database()
ORDER BY split_part(setting, '=', 1), setrole DESC, setdatabase DESC;

-- Every object depends on another. The names of internal triggers and of TOAST tables contain OIDs.
SELECT DISTINCT 'object', type, identity, description
FROM pg_depend LEFT JOIN pg_description ON (classoid, objoid, pg_description.objsubid) = (classid, objid, pg_depend.objsubid),
  pg_identify_object(classid, objid, pg_depend.objsubid)
WHERE objid >= 16384 AND identity !~ 'pg_toast|pg_temp|RI_ConstraintTrigger' ORDER BY 2, 3;

SELECT 'relation', c.oid::regclass::text, relkind, relpersistence, relispopulated, relrowsecurity, relforcerowsecurity,
  reloptions,
  ARRAY(SELECT unnest(coalesce(relacl, acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::"char", relowner)))::text ORDER BY 1),
  pg_get_expr(relpartbound, c.oid), pg_get_viewdef(c.oid), pg_get_indexdef(c.oid), indisvalid,
  (SELECT string_agg(concat_ws(' ', attname, format_type(atttypid, atttypmod), attnotnull, attidentity, attgenerated,
      attcollation::regcollation, attacl, pg_get_expr(adbin, adrelid)), ', ' ORDER BY attnum)
    FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
    WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND indexrelid IS NULL)
FROM pg_class c LEFT JOIN pg_index ON indexrelid = c.oid
WHERE c.oid >= 16384 AND relpersistence <> 't' AND relnamespace <> 'pg_toast'::regnamespace ORDER BY 2;

SELECT 'constraint', conrelid::regclass::text, contypid::regtype::text, conname, conislocal, coninhcount, pg_get_constraintdef(oid)
FROM pg_constraint WHERE oid >= 16384 ORDER BY 2, 3, 4;
SELECT 'domain', oid::regtype::text, typnotnull FROM pg_type WHERE typtype = 'd' AND oid >= 16384 ORDER BY 2;
SELECT 'labels', enumtypid::regtype::text, array_agg(enumlabel ORDER BY enumsortorder) FROM pg_enum GROUP BY 2 ORDER BY 2;
SELECT 'trigger', pg_get_triggerdef(oid), tgenabled FROM pg_trigger WHERE NOT tgisinternal ORDER BY 2;
SELECT 'routine', oid::regprocedure::text, md5(prosrc), proacl FROM pg_proc WHERE oid >= 16384 ORDER BY 2;
SELECT 'policy', * FROM pg_policies ORDER BY 2, 3, 4;

SELECT 'sequence', schemaname, sequencename, last_value, increment_by FROM pg_sequences ORDER BY 2, 3;
SELECT 'large object', oid, md5(lo_get(oid)) FROM pg_largeobject_metadata ORDER BY 2;

-- A row may come back in another partition, so a partitioned table has one checksum. Functions in indexes may need
-- the database's own search path.
SELECT format($$RESET search_path; SELECT 'rows', %1$L, count(*), md5(string_agg(sum, '' ORDER BY sum))
  FROM (SELECT md5(ROW(t.*)::text) AS sum FROM %2$s %1$s t) AS sums$$, oid::regclass, CASE WHEN relkind <> 'p' THEN 'ONLY' END)
FROM pg_class
WHERE oid >= 16384 AND relkind IN ('r', 'p', 'm') AND relispopulated AND NOT relispartition AND relpersistence <> 't'
ORDER BY oid::regclass::text \gexec
