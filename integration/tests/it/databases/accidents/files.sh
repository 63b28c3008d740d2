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
