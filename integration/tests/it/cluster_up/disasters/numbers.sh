#!/bin/sh
# A CGI program that stores the number in its query. Without one, it lists the numbers.
number=$QUERY_STRING
sql="SELECT number FROM numbers"
[ -z "$number" ] || sql="CREATE TABLE IF NOT EXISTS numbers (number int); INSERT INTO numbers VALUES ($number)"
handle() {
    case $(cat ../store) in
    postgres) PGCONNECT_TIMEOUT=3 "$(ls /usr/lib/postgresql/*/bin/psql | head -n 1)" "$DATABASE_URL" -qAtc "$sql" ;;
    # A checkpoint changes several files that must fit together.
    volume) command /usr/lib/postgresql/*/bin/psql -h 127.0.0.1 -d postgres -v ON_ERROR_STOP=1 -qAt -c "$sql" -c CHECKPOINT ;;
    mysql) MYSQL_PWD=$SECRET mariadb --connect-timeout=3 -h "$SERVER" -P "$SERVER_AT" -u "$ACCOUNT" -Ne "$sql" "${DATABASE_URL##*/}" ;;
    redis)
        if [ -n "$number" ]; then set -- rpush numbers "$number"; else set -- lrange numbers 0 -1; fi
        REDISCLI_AUTH=$SECRET timeout 3 redis-cli -e -h "$SERVER" -p "$SERVER_AT" "$@"
        ;;
    sqlite)
        [ -n "$number" ] || sql="SELECT * FROM pragma_integrity_check WHERE integrity_check != 'ok'; $sql"
        sqlite3 -cmd '.timeout 5000' /app/uploads/db "$sql"
        ;;
    files) if [ -n "$number" ]; then echo "$number" >"/app/uploads/$number"; else cat /app/uploads/*; fi ;;
    esac
}
output=$(handle 2>&1) || printf 'Status: 500 Failed\r\n'
printf 'Content-Length: %s\r\n\r\n%s' "$(printf %s "$output" | wc -c)" "$output"
