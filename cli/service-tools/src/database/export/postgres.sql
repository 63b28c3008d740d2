-- One line for each fact that a dump needs. This continues a `WITH` that defines `settings`.
, here AS (
  SELECT * FROM pg_database WHERE datname = current_database()
), own AS (
  -- The platform sets the two that are left out.
  SELECT settings.* FROM settings, here
  WHERE setdatabase IN (0, here.oid) AND setrole IN (0, datdba) AND (setdatabase, setrole) <> (0, 0)
    AND name NOT IN ('role', 'client_connection_check_interval')
), rights AS (
  SELECT privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' WHEN datdba THEN 'CURRENT_USER' ELSE grantee::regrole::text END AS role
  FROM here, aclexplode(datacl)
  -- The platform lets the read-only account into a restored database, and a clone must not admit it at all.
  WHERE pg_get_userbyid(grantee) <> pg_get_userbyid(datdba) || '_r'
), properties (condition, before, after) AS (
  -- The name of the database belongs between the last two columns. If the owner lacks one of its settings, it gets that
  -- for this database only, so that loading a copy does not change the live one.
  (SELECT CASE setdatabase WHEN 0 THEN
      format('NOT EXISTS (SELECT FROM pg_roles WHERE rolname = current_user AND %L = ANY (rolconfig))', name || '=' || value) END,
    CASE setrole WHEN 0 THEN 'ALTER' ELSE 'ALTER ROLE CURRENT_USER IN' END, clause FROM own ORDER BY setdatabase)
  UNION ALL SELECT NULL, 'ALTER', 'CONNECTION LIMIT ' || datconnlimit FROM here WHERE datconnlimit > 0
  UNION ALL SELECT NULL, 'COMMENT ON', 'IS ' || quote_literal(description) FROM pg_shdescription, here
    WHERE objoid = here.oid AND classoid = 'pg_database'::regclass
  UNION ALL SELECT NULL, 'GRANT ' || privilege_type || ' ON', 'TO ' || role FROM rights WHERE role <> 'CURRENT_USER'
), effective AS (
  -- The values in a session of the application. That of the administrator overrides them.
  SELECT DISTINCT ON (name) name, value FROM (
    SELECT name, value, (setrole <> 0)::int * 2 + (setdatabase <> 0)::int AS rank FROM own
    UNION ALL SELECT name, setting, 4 FROM pg_settings WHERE name = 'search_path' AND setting NOT IN (boot_val, 'pg_catalog')
  ) AS candidates ORDER BY name, rank DESC
), hidden AS (
  SELECT format('%I.%I', nspname, relname) AS name,
    EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') AS is_extension,
    row_security_active(c.oid) AS has_policies
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind IN ('r', 'S') AND nspname !~ '^pg_|^pm_(staged_[0-9]+|replaced_[0-9]+|overwritten)$' AND nspname <> 'information_schema'
    AND (row_security_active(c.oid) OR NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')))
), facts (kind, text) AS (
  SELECT 'owner', quote_literal(datdba::regrole) FROM here
  UNION ALL SELECT 'path', quote_literal(value) FROM effective WHERE name = 'search_path'
  -- The dump has amounts of `money` in this format.
  UNION ALL SELECT 'property', format('DO LANGUAGE plpgsql %L;', format(
    'BEGIN SET lc_monetary = %L; EXCEPTION WHEN invalid_parameter_value THEN NULL; END', current_setting('lc_monetary')))
  -- Materialized views are refreshed in this zone.
  UNION ALL SELECT 'property', format('DO LANGUAGE plpgsql %L;',
    format('BEGIN SET timezone = %L; EXCEPTION WHEN invalid_parameter_value THEN NULL; END', value)) FROM effective WHERE name = 'TimeZone'
  UNION ALL SELECT 'property', format('DO %L;', format(
    'BEGIN IF %s THEN EXECUTE %L || quote_ident(current_database()) || %L; END IF; EXCEPTION WHEN insufficient_privilege '
    || 'OR undefined_object OR invalid_parameter_value THEN RAISE WARNING ''left out: %%'', SQLERRM; END',
    coalesce(condition, 'true'), before || ' DATABASE ', ' ' || after)) FROM properties
  UNION ALL SELECT 'skipped', name FROM hidden WHERE is_extension
  UNION ALL SELECT 'unreadable', name || CASE WHEN has_policies THEN ' (row-level security)' ELSE ' (no privilege)' END
    FROM hidden WHERE NOT is_extension
  UNION ALL SELECT 'unreadable', 'large objects of ' || lomowner::regrole FROM pg_largeobject_metadata
    WHERE lomacl IS NULL AND NOT pg_has_role(lomowner, 'USAGE') AND NOT current_setting('lo_compat_privileges')::bool
    GROUP BY lomowner
)
SELECT json_build_object(kind, text) FROM facts
