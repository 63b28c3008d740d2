-- 100 schemas of 40 small tables, which one transaction cannot lock.
SELECT format('CREATE SCHEMA tenant%s; ', tenant) || string_agg(format(
  'CREATE TABLE tenant%1$s.table%2$s (id serial PRIMARY KEY, name text UNIQUE CHECK (name <> ''''));
   INSERT INTO tenant%1$s.table%2$s (name) VALUES (''row %1$s %2$s'');', tenant, number), '')
FROM generate_series(1, 100) AS tenant, generate_series(1, 40) AS number GROUP BY tenant \gexec
