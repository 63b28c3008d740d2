-- One of each kind of object that the owner of a database can create, and everything that could hide data.
CREATE SCHEMA shop;
SET search_path = shop, public;
CREATE EXTENSION citext SCHEMA public;
CREATE COLLATION german (provider = icu, locale = 'de');
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TYPE pair AS (a int, b text);
CREATE TYPE span AS RANGE (subtype = float8);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE SEQUENCE tickets START 40 INCREMENT 2;
CREATE TEXT SEARCH DICTIONARY words (TEMPLATE = simple);
CREATE TEXT SEARCH CONFIGURATION search (COPY = english);
CREATE CONVERSION western FOR 'LATIN1' TO 'UTF8' FROM iso8859_1_to_utf8;

-- Fails the backup or the restore that runs it with more rights than the application has.
CREATE FUNCTION unprivileged() RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
  ASSERT NOT (SELECT rolsuper OR rolbypassrls FROM pg_catalog.pg_roles WHERE rolname = session_user);
  RETURN true;
END $$;
CREATE FUNCTION twice(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 2 * $1 WHERE unprivileged()';
CREATE FUNCTION quote_literal(regrole) RETURNS text LANGUAGE sql AS 'SELECT shop.unprivileged()::text';
CREATE FUNCTION score(mood) RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT length($1::text); END;
CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.price := NEW.price + 1; RETURN NEW; END $$;
CREATE PROCEDURE rest() LANGUAGE sql AS 'SELECT 1';
CREATE AGGREGATE product(int) (sfunc = int4mul, stype = int);
CREATE OPERATOR ### (rightarg = int, function = twice);
CREATE CAST (mood AS int) WITH FUNCTION score(mood);

CREATE TABLE orders (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(), price positive CHECK (unprivileged()),
  doubled int GENERATED ALWAYS AS (twice(price)) STORED,
  name text COLLATE german, mail citext, place earth, mood mood, pair pair, bytes bytea, at timestamptz, exact float8);
CREATE INDEX ON orders (twice(price)) WHERE price > 1;
CREATE STATISTICS related ON price, name FROM orders;
CREATE TRIGGER stamped BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION stamp();
INSERT INTO orders (price, name, mail, place, mood, pair, bytes, at, exact)
  VALUES (1, E'Zoë 日本\r\n\\.\n', 'A@b', ll_to_earth(1, 2), 'glad', (1, 'x'), '\x00ff', now(), pi());
CREATE TABLE events (id int GENERATED ALWAYS AS IDENTITY, day int, ticket int DEFAULT nextval('tickets')) PARTITION BY RANGE (day);
CREATE TABLE early PARTITION OF events FOR VALUES FROM (0) TO (10);
CREATE TABLE late PARTITION OF events DEFAULT;
INSERT INTO events (day) VALUES (1), (20);
-- The log has the next 32 numbers of a sequence in advance, unless they are set.
SELECT setval('tickets', 42), setval('events_id_seq', 2);
CREATE TABLE "Odd; name" (span span, EXCLUDE USING gist (span WITH &&));
CREATE TABLE child () INHERITS ("Odd; name");
CREATE RULE kept AS ON DELETE TO child DO INSTEAD NOTHING;
CREATE UNLOGGED TABLE scratch (a int);
CREATE VIEW prices WITH (security_barrier) AS SELECT price FROM orders;
CREATE PUBLICATION changes FOR TABLE orders;
COMMENT ON TABLE orders IS 'it''s; here';
SELECT lo_from_bytea(4711, 'large');

CREATE TABLE notes (tenant int PRIMARY KEY, parent int REFERENCES notes);
INSERT INTO notes VALUES (1, NULL), (2, 1);
CREATE POLICY own ON notes TO CURRENT_USER USING (unprivileged() AND tenant = current_setting('app.tenant', true)::int);
ALTER TABLE notes ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE TABLE audit AS SELECT 'hidden' AS entry;
CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM notes, audit;
REVOKE SELECT, DELETE ON audit FROM CURRENT_USER;
REVOKE ALL ON SEQUENCE tickets FROM CURRENT_USER;
REVOKE ALL ON LARGE OBJECT 4711 FROM CURRENT_USER;
REVOKE EXECUTE ON PROCEDURE rest FROM PUBLIC;
GRANT SELECT (price) ON orders TO PUBLIC;
ALTER DEFAULT PRIVILEGES IN SCHEMA shop GRANT SELECT ON TABLES TO pg_monitor;

GRANT TEMPORARY ON DATABASE :"DBNAME" TO PUBLIC;
COMMENT ON DATABASE :"DBNAME" IS E'two\nlines, it''s \\';
ALTER DATABASE :"DBNAME" CONNECTION LIMIT 50;
ALTER DATABASE :"DBNAME" SET search_path = shop, "Odd, name", public;
ALTER DATABASE :"DBNAME" SET timezone = 'Asia/Tokyo';
ALTER DATABASE :"DBNAME" SET datestyle = 'German, DMY';
ALTER DATABASE :"DBNAME" SET client_encoding = 'LATIN1';
ALTER DATABASE :"DBNAME" SET default_text_search_config = 'shop.search';
ALTER ROLE CURRENT_USER IN DATABASE :"DBNAME" SET work_mem = '9MB';
SET timezone = 'Asia/Tokyo';
CREATE MATERIALIZED VIEW hours AS SELECT extract(hour FROM timestamptz '2027-01-01 00:00Z') AS hour;
