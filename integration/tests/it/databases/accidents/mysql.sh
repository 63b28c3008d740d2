# MariaDB, for steps.sh.
sql() { pm service shell mysql db; }
fill() { sql <"$here/mysql.sql"; }

# Runs SQL in the application's database, as the server's administrator. Accepted difference: the name of that database
# and of its owner.
ask() {
    as_root "cd /proc/$(server_process)/cwd"'; set -- --socket socket --default-character-set utf8mb4 -N
        name=$(mariadb "$@" -e "SHOW DATABASES" </dev/null | grep -m 1 _db_)
        mariadb "$@" "$name" | sed "s/$name\b/OWNER/g"'
}
dump() { ask <"$here/engines/judge.sql" | sort; }

works() { [ "$(sql <<<'SELECT twice(price) FROM prices' | tail -n 1)" = 12 ]; }

dropped() { sql <<<"EXECUTE IMMEDIATE CONCAT('DROP DATABASE ', DATABASE())"; }
emptied() { sql <<<'DROP TABLE parts, orders; DROP FUNCTION twice; ALTER DATABASE CHARACTER SET ascii'; }
changed_password() { sql <<<"SET PASSWORD = PASSWORD('another')"; }
damage() { rm "$1/data/mariadb/ibdata1" && echo damaged >"$1/data/mariadb/ibdata1"; }
harm() { sql <<<'DELETE FROM orders; DROP SEQUENCE tickets; CREATE TABLE junk (a int); DROP PROCEDURE rest'; }

add_tables() {
    fill
    seq "$1" | sed 's/.*/CREATE TABLE t& (id int PRIMARY KEY) SELECT & AS id;/' | sql
}

# Like the schema of Sakila, it names its database, and drops no table.
script_is_imported_twice() {
    for _ in once twice; do
        pm service import mysql db --no-backup <<'END'
-- Films
DROP SCHEMA IF EXISTS cinema;
CREATE SCHEMA cinema;
USE cinema;
CREATE TABLE film (id int);
CREATE VIEW film_list AS SELECT cinema.film.id FROM cinema.film;
INSERT INTO cinema.film VALUES (7);
END
    done
    [ "$(ask <<<'SELECT * FROM film_list')" = 7 ]
}

# Money moves between three kinds of tables. The backup reads many other rows between them.
prepare_writes() {
    sql <<'END'
CREATE TABLE a_plain (money int) SELECT 0 AS money;
CREATE TABLE b_filler SELECT seq FROM seq_1_to_50000;
CREATE TABLE c_partitioned (money int) PARTITION BY HASH (money) PARTITIONS 3 SELECT 0 AS money;
CREATE TABLE z_versioned (money int) WITH SYSTEM VERSIONING SELECT 0 AS money;
END
}
write() {
    repeat 'BEGIN; UPDATE a_plain SET money = money + 3; UPDATE c_partitioned SET money = money - 1;
        UPDATE z_versioned SET money = money - 2; COMMIT;' | sql
}
count_writes() { ask <<<'SELECT money FROM a_plain'; }
keeps_invariant() {
    [ "$(ask <<<'SELECT a.money + c.money + z.money FROM a_plain a, c_partitioned c, z_versioned z')" = 0 ]
    prints 'not of one moment, because these tables do not use InnoDB: `Odd; name`, `aria`, `memory`\.$' cat backup.log
    if grep altered backup.log >&2; then false; fi
}
