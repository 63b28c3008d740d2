# Redis, for steps.sh.
commands() { printf '%s\n' "$@" | pm service shell redis db; }

library() { echo "FUNCTION LOAD REPLACE \"#!lua name=$1\\nredis.register_function('$1', function() return $2 end)\""; }
# A server stores these in other forms than small ones.
large_collections="for i = 1, 600 do local text = string.rep(i, 30) redis.call('RPUSH', 'long list', text) \
    redis.call('SADD', 'large set', text) redis.call('HSET', 'large hash', text, i) redis.call('ZADD', 'large sorted', i / 7, text) end"

fill() {
    commands 'SET "a\x00b" "\xff"' 'SET later 1 EXAT 4000000000' 'RPUSH list a b' 'SADD set 1 2' 'HSET hash a 1' 'ZADD sorted 1.5 a' \
        'XADD stream 1-1 a 1' 'XGROUP CREATE stream readers 0' 'PFADD distinct a' 'GEOADD places 1 2 a' 'SETBIT bits 99 1' \
        'XREADGROUP GROUP readers me STREAMS stream >' 'SET -5 1' 'SET 300 1' 'SET 70000 1' "SET $(printf 'long%.0s' {1..99}) 1" \
        "EVAL \"$large_collections\" 0" "$(library shop 42)" 'SELECT 3' 'SET other 1'
}

# Hashes the content of each key. Accepted difference: an expiry may move by the time that a swap takes.
dump() {
    local script="local call, all = redis.call, {} \
        local function sorted(items) table.sort(items) return items end \
        local read = {string = function(key) return call('GET', key) end, \
            list = function(key) return call('LRANGE', key, 0, -1) end, \
            set = function(key) return sorted(call('SMEMBERS', key)) end, \
            zset = function(key) return call('ZRANGE', key, 0, -1, 'WITHSCORES') end, \
            hash = function(key) local fields = sorted(call('HKEYS', key)) return {fields, call('HMGET', key, unpack(fields))} end, \
            stream = function(key) return call('XINFO', 'STREAM', key, 'FULL') end} \
        for _, key in ipairs(call('KEYS', '*')) do if not key:find('+', 1, true) then \
            local expiry = math.floor((call('EXPIRETIME', key) + 50) / 100) \
            all[#all + 1] = redis.sha1hex(cmsgpack.pack(key, read[call('TYPE', key).ok](key), expiry)) end end \
        return sorted(all)"
    commands "EVAL \"$script\" 0" 'SELECT 3' "EVAL \"$script\" 0" | grep -E '^[0-9a-f]{40}'
    commands 'FUNCTION LIST WITHCODE'
    commands 'INFO server' | grep redis_version
}

works() { [ "$(commands 'LLEN list')" = 2 ]; }

emptied() { commands FLUSHALL; }
changed_password() { commands 'ACL SETUSER default resetpass >another' 'ACL SAVE'; }
damage() { echo damaged >"$1/data/redis/users.acl"; }
harm() { commands 'DEL list' 'SET junk 1' "$(library shop 0)" "$(library junk 0)"; }

# Jobs move between lists, next to many other keys.
prepare_writes() {
    commands "EVAL \"for i = 1, 20000 do redis.call('SET', 'session' .. i, i) end \
        for i = 1, 200 do redis.call('RPUSH', 'jobs' .. i % 4, i) end\" 0"
}
write() {
    repeat $'RPOPLPUSH jobs0 jobs1\nRPOPLPUSH jobs1 jobs2\nRPOPLPUSH jobs2 jobs3\nRPOPLPUSH jobs3 jobs0\nINCR rounds' |
        pm service shell redis db
}
count_writes() { commands 'INCRBY rounds 0'; }
keeps_invariant() {
    commands 'LRANGE jobs'{0..3}' 0 -1' | sort -n | diff <(seq 200) - >&2
    if grep warning backup.log >&2; then false; fi
}

damaged_functions_change_nothing() {
    printf '%s\r\n' '*4' '$8' FUNCTION '$7' RESTORE '$3' bad '$7' REPLACE >damaged
    if pm service restore redis db --file damaged --yes; then false; fi
    has_everything
}
