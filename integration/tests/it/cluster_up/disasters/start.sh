# Starts the web server. For SQLite, another process keeps the log open, and changes rows all the time.
if [ "$(cat store)" = sqlite ]; then
    sqlite3 uploads/db 'PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS noise (id integer PRIMARY KEY, bytes UNIQUE)'
    while sleep 0.05; do
        echo 'REPLACE INTO noise VALUES (random() % 500, randomblob(9000));'
    done | sqlite3 -cmd '.timeout 5000' uploads/db &
fi
exec busybox httpd -f -p "$PORT"
