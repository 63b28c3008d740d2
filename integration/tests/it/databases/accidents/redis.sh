# Redis, for steps.sh.
commands() { printf '%s\n' "$@" | pm service shell redis db; }

fill() {
    commands 'SET "a\x00b" "\xff"' 'SET later 1 EXAT 4000000000' 'RPUSH list a b' 'SADD set 1 2' 'HSET hash a 1' 'ZADD sorted 1.5 a' \
        'XADD stream 1-1 a 1' 'XGROUP CREATE stream readers 0' 'PFADD distinct a' 'GEOADD places 1 2 a' 'SETBIT bits 99 1' \
        'SELECT 3' 'SET other 1'
}

# Accepted difference: an expiry may move by the time that the restore takes.
dump() {
    local script="local all = {} for _, key in ipairs(redis.call('KEYS', '*')) do if not key:find('+old', 1, true) then \
        all[#all + 1] = redis.sha1hex(key .. redis.call('DUMP', key)) .. math.floor((redis.call('EXPIRETIME', key) + 50) / 100) end end \
        table.sort(all) return all"
    commands "EVAL \"$script\" 0" 'SELECT 3' "EVAL \"$script\" 0" | grep -E '^[0-9a-f]{40}'
}

works() { [ "$(commands 'LLEN list')" = 2 ]; }

emptied() { commands FLUSHALL; }
changed_password() { commands 'ACL SETUSER default resetpass >another' 'ACL SAVE'; }
damage() { echo damaged >"$1/data/redis/users.acl"; }
