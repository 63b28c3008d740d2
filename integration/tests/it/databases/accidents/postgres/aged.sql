-- A working database that `psql` cannot rebuild from its dump, although all of it can come back.
SET client_min_messages = warning;
CREATE SCHEMA aged;
SET search_path = aged;
ALTER DATABASE :"DBNAME" SET search_path = aged, public;

-- Checks that time has overtaken: of a table, of its children and partitions, and of domains.
CREATE TABLE clock (day int);
INSERT INTO clock VALUES (1);
CREATE FUNCTION today() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT day FROM aged.clock); END';
CREATE TABLE bookings (starts timestamptz CONSTRAINT upcoming CHECK (starts > now()), seats int CHECK (seats > 0));
COMMENT ON CONSTRAINT upcoming ON bookings IS 'no bookings for the past';
INSERT INTO bookings VALUES (now() + '1 second', 1);
CREATE TABLE offers (day int CONSTRAINT current CHECK (day >= today()));
CREATE TABLE special_offers (day int CONSTRAINT current CHECK (day >= today())) INHERITS (offers);
CREATE TABLE other_offers () INHERITS (offers);
CREATE TABLE visits (day int PRIMARY KEY CHECK (day >= today())) PARTITION BY RANGE (day);
CREATE TABLE all_visits PARTITION OF visits DEFAULT;
CREATE DOMAIN future AS int NOT NULL CHECK (VALUE >= today());
CREATE DOMAIN listed_future AS int CHECK (VALUE >= today());
CREATE DOMAIN listed_positive AS int CHECK (VALUE > 0);
CREATE TABLE plans (day future, days listed_future[], seats listed_positive[]);
INSERT INTO special_offers VALUES (1);
INSERT INTO visits VALUES (1);
INSERT INTO plans VALUES (1, '{1}', '{1}');
UPDATE clock SET day = 2;

-- A trigger has kept a row that a foreign key was deleting.
CREATE TABLE customers (id int PRIMARY KEY);
CREATE TABLE invoices (customer int REFERENCES customers ON DELETE CASCADE);
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
INSERT INTO customers VALUES (1);
INSERT INTO invoices VALUES (1);
CREATE TRIGGER kept BEFORE DELETE OR INSERT ON invoices FOR EACH ROW EXECUTE FUNCTION refuse();
DELETE FROM customers;

-- Functions hide what they need, so `pg_dump` writes it too late: for a check, a generated column and a view.
CREATE TABLE z_rates (rate numeric);
INSERT INTO z_rates VALUES (1.19);
CREATE FUNCTION gross(numeric) RETURNS numeric IMMUTABLE LANGUAGE sql AS 'SELECT $1 * rate FROM aged.z_rates';
CREATE TABLE a_prices (
  id int GENERATED ALWAYS AS IDENTITY, net numeric CHECK (gross(net) IS NOT NULL),
  gross numeric NOT NULL GENERATED ALWAYS AS (gross(net)) STORED, "$pm$ odd, name" text DEFAULT E'$pm$ :name \\ \n ');
INSERT INTO a_prices (net) VALUES (100);
CREATE TRIGGER closed BEFORE INSERT ON a_prices FOR EACH ROW EXECUTE FUNCTION refuse();
CREATE FUNCTION price() RETURNS numeric IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT gross FROM aged.a_prices); END';
CREATE TABLE a_carts (count int, sum numeric(8, 1) GENERATED ALWAYS AS (count * price()) STORED);
CREATE TABLE a_orders (count int, sum numeric NOT NULL GENERATED ALWAYS AS (count * price()) STORED);
INSERT INTO a_carts VALUES (2);
INSERT INTO a_orders VALUES (3);
CREATE MATERIALIZED VIEW z_total AS SELECT sum(net) FROM a_prices;
CREATE FUNCTION total() RETURNS numeric LANGUAGE sql AS 'SELECT sum FROM aged.z_total';
CREATE MATERIALIZED VIEW a_report AS SELECT total();

-- Values that name an index and a table that is gone, and rows whose partition depends on OIDs or on a table.
CREATE TABLE sizes (relation regclass, relations regclass[]);
INSERT INTO sizes VALUES ('customers_pkey', '{customers_pkey}'), (4000000000, NULL);
CREATE TYPE color AS ENUM ('red', 'green', 'blue');
CREATE TABLE paints (color color) PARTITION BY HASH (color);
CREATE TABLE even_paints PARTITION OF paints FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE odd_paints PARTITION OF paints FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO paints VALUES ('red'), ('green'), ('blue');
CREATE TABLE sales (net numeric) PARTITION BY RANGE (gross(net));
CREATE TABLE small_sales PARTITION OF sales FOR VALUES FROM (0) TO (1000);
CREATE TABLE other_sales PARTITION OF sales DEFAULT;
INSERT INTO sales VALUES (1), (5000);

-- `pg_dump --clean` begins by simplifying this view, before its schema exists.
CREATE TABLE people (id int PRIMARY KEY, color color, tags text[]);
INSERT INTO people VALUES (1, 'red', '{NULL}');
CREATE VIEW colors AS SELECT id, color FROM people GROUP BY id;
CREATE TABLE no_columns ();
INSERT INTO no_columns DEFAULT VALUES;
SELECT lo_from_bytea(42, 'a picture');

-- Settings of the role apply to the session that loads the dump too.
ALTER ROLE CURRENT_USER SET array_nulls = off;
ALTER ROLE CURRENT_USER SET application_name = 'it''s a \ shop';
