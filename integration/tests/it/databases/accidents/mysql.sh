# MariaDB, for steps.sh.
sql() { pm service shell mysql db; }
fill() { sql <"$here/mysql.sql"; }

# Accepted differences: the name of the database and its owner, and the view that no longer works.
dump() {
    as_root "cd /proc/$(server_process)/cwd"'; set -- --socket socket --default-character-set utf8mb4
        name=$(mariadb "$@" -Ne "SHOW DATABASES" | grep -m 1 _db_)
        mariadb-dump "$@" --skip-comments --routines --events --hex-blob --dump-history --ignore-table="$name.broken" --databases "$name"' |
        sed -E 's/mysql_db_[0-9]+_[0-9a-z]{4}/OWNER/g'
}

works() { [ "$(sql <<<'SELECT twice(price) FROM prices' | tail -n 1)" = 12 ]; }

dropped() { sql <<<"EXECUTE IMMEDIATE CONCAT('DROP DATABASE ', DATABASE())"; }
emptied() { sql <<<'DROP TABLE parts, orders; DROP FUNCTION twice; ALTER DATABASE CHARACTER SET ascii'; }
changed_password() { sql <<<"SET PASSWORD = PASSWORD('another')"; }
damage() { rm "$1/data/mariadb/ibdata1" && echo damaged >"$1/data/mariadb/ibdata1"; }
