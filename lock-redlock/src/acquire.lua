-- Grants the lock, renews a grant or takes one back. Answers with what is left of it in ms. Else it says why not: with the lock's
-- value and what is left of it in ms, or for a free lock with its fence or the server's time, which the token has to fit.
--
-- KEYS: the lock, and where a free one may be taken: its fence
-- ARGV: the owner, the token, the ttl in ms, and where a free one may be taken: what is to be said of the holder,
--       and for a new grant: how far its token may be from the server's time in microseconds
local found = redis.call('MGET', unpack(KEYS))
local held, fence = found[1], tonumber(found[2]) or 0
local owner, token, ttl = ARGV[1] .. ' ', tonumber(ARGV[2]), tonumber(ARGV[3])
-- A restarted server is waited for no longer than that: whoever had a longer lease would not be alone.
if ttl > 60000 then
    return redis.error_reply('TOOLONG a lease has 60 s at most')
end
if held then
    local left = redis.call('PTTL', KEYS[1])
    local grant = owner .. ARGV[2] .. ' '
    if held:sub(1, #grant) == grant then
        if left < ttl then
            redis.call('PEXPIRE', KEYS[1], ttl)
            left = ttl
        end
        return left
    end
    if #KEYS == 1 or held:sub(1, #owner) ~= owner then
        return {held:sub(1, 65536), left}
    end
    -- An earlier grant of the same claim makes room for this one, and lends it its life.
    ttl = math.max(left, ttl)
elseif #KEYS == 1 then
    return {}
end
if token <= fence then
    return {'below', string.format('%.0f', fence)}
end
if ARGV[5] then
    local time = redis.call('TIME')
    local now = time[1] * 1000000 + time[2]
    if math.abs(token - now) > tonumber(ARGV[5]) then
        return {'time', string.format('%.0f', now)}
    end
end
-- For a day, which is longer than any clock is set back. The lock comes last: an error before it leaves nothing that excludes anybody.
redis.call('SET', KEYS[2], ARGV[2], 'PX', 86400000)
held = owner .. ARGV[2] .. ' ' .. ARGV[4]
if found[1] then
    redis.call('SET', KEYS[1], held, 'PX', ttl)
elseif not redis.call('SET', KEYS[1], held, 'NX', 'PX', ttl) then
    -- MGET takes a key of another type for a free one. This says that it is none.
    return redis.call('GET', KEYS[1])
end
return ttl
