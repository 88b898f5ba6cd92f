-- With an empty prefix, the start of a force-release. It fails if the lock's key may hold an application's data.
--
-- KEYS: first, the lock
do
    local value = redis.call('MGET', KEYS[1])[1]
    local grant_pattern = '^' .. ('%x'):rep(32) .. ' %d+ '
    if value and not value:find(grant_pattern) and redis.call('PTTL', KEYS[1]) == -1 then
        return redis.error_reply('NOTLOCK the key has no expiry and is not a fencelock lock, so it may be data')
    end
end
