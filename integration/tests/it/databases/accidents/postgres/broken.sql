-- A working database that cannot be rebuilt, because functions have changed since its rows were written.
CREATE FUNCTION normalized(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1; END';
CREATE TABLE accounts (mail text);
CREATE UNIQUE INDEX one_account ON accounts (public.normalized(mail));
INSERT INTO accounts VALUES ('a@example.com'), ('A@example.com');
CREATE OR REPLACE FUNCTION normalized(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN lower($1); END';

CREATE FUNCTION share(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1; END';
CREATE TABLE teams (size int, share int NOT NULL GENERATED ALWAYS AS (public.share(size)) STORED);
INSERT INTO teams VALUES (0);
CREATE MATERIALIZED VIEW shares AS SELECT public.share(size) FROM teams;
CREATE OR REPLACE FUNCTION share(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 100 / $1; END';
