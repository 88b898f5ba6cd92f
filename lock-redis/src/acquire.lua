-- Grants the lock if it is free, and renews the grant that the claim has.
-- Answers with the lock's value and with what is left of its life in ms, or with nothing if it is free.
--
-- KEYS: the lock, and where a free one shall be granted: the highest token, the mark of a released claim
-- ARGV: the owner, the ttl in ms, and where a free one shall be granted: a token that the new one has to be above, and what is to be said of the holder
local found = redis.call('MGET', unpack(KEYS))
local held, highest, is_released = found[1], found[2], found[3]
local ttl = tonumber(ARGV[2])
if held then
    local left = redis.call('PTTL', KEYS[1])
    if held:sub(1, 33) == ARGV[1] .. ' ' then
        -- This writes even if the expiry is unchanged: WAIT confirms only what this connection has written.
        left = math.max(left, ttl)
        redis.call('PEXPIRE', KEYS[1], string.format('%.0f', left))
    end
    return {held:sub(1, 65536), left}
end
if #KEYS == 1 then
    return {}
end
if is_released then
    return redis.error_reply('RELEASED the claim was already released; a new attempt needs a new owner')
end
local time = redis.call('TIME')
local token = math.max(time[1] * 1000000 + time[2], (tonumber(highest) or 0) + 1, ARGV[3] + 1)
if token >= 9007199254740992 then
    return redis.error_reply(string.format('NOTOKEN fencing tokens are exhausted: cannot exceed %.0f', token - 1))
end
-- All its digits: Lua itself would write 1.7959506998847e+15.
token = string.format('%.0f', token)
held = ARGV[1] .. ' ' .. token .. ' ' .. ARGV[4]
-- The lock comes last: an error before it leaves nothing that excludes anybody.
redis.call('SET', KEYS[2], token)
if redis.call('SET', KEYS[1], held, 'NX', 'PX', ttl) then
    return {held, ttl}
end
-- MGET takes a key of another type for a free one. This says that it is none.
return redis.call('GET', KEYS[1])
