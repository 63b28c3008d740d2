# A directory, for steps.sh.
plugin=filesystem owner=files

fill() {
    as_application 'cd /data/db; mkdir -p empty closed "a b/c"; echo one >closed/file; echo two >"$(printf "odd\n\377")"; echo x >.private
        ln closed/file hard; ln -s closed/file soft; ln -s /nowhere dangling; truncate -s 9M sparse; chmod 600 .private; chmod 555 closed hard'
}

dump() { as_application 'cd /data/db; { find . -mindepth 1 -printf "%p %y %m %n %l\n"; find . -type f -exec sha256sum {} +; } | sort'; }
works() { pm exec files -- test -s /data/db/soft; }

emptied() { as_application 'chmod -R u+w /data/db; find /data/db -mindepth 1 -delete'; }
locked() { as_application 'chmod 0 /data/db/closed /data/db'; }
harm() { pm service shell files db <<<'echo changed >.private; rm dangling; mkdir junk'; }

bad_files_are_named() {
    as_application 'cd /data/db; python3 -c "import sqlite3
for name in (\"half.db\", \"whole.db\"): sqlite3.connect(name).executescript(\"CREATE TABLE t AS SELECT zeroblob(50000)\")"
        truncate -s 16384 half.db'
    dump >files.before
    as_application 'cd /data/db; mkdir private; touch secret private/file; chmod 0 secret private'

    pm service backup files db >backup.log
    for expected in 'are of one moment' '`half.db` is stored as it is' '`private` could not be read' '`secret` could not be read'; do
        prints "$expected" cat backup.log
    done
    prints '`half.db`.* Backup 1 is from before that' pm cluster status
    # A deletion would lose these files for good.
    if pm delete files --yes; then false; fi

    pm service restore files db --yes
    has_everything
}
