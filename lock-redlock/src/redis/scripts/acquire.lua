-- Acquires, extends or restores a grant, and returns its remaining TTL in ms. A rejection returns the lock's value and
-- remaining TTL, the fence that the token must exceed, or the server's time. Follows record.lua.
--
-- ARGV[2..4]: the owner, the token, the TTL in ms
-- ARGV[5]: to acquire or restore, the description of the holder
-- ARGV[6]: to acquire, how far the token may be from the server's time, in microseconds
local owner = ARGV[2] .. ' '
local grant = owner .. ARGV[3] .. ' '
local token = tonumber(ARGV[3])
local ttl = tonumber(ARGV[4])
local about = ARGV[5]
local window = tonumber(ARGV[6])
-- A restarted server votes again after this time, so a longer lease would not be exclusive.
if ttl > 60000 then
    return redis.error_reply('TOOLONG invalid TTL: expected at most 60 s')
end
local remaining = held and redis.call('PTTL', KEYS[1]) or 0
if held and held:sub(1, #grant) == grant then
    if remaining < ttl then
        redis.call('PEXPIRE', KEYS[2], held_retention + ttl)
        redis.call('PEXPIRE', KEYS[1], ttl)
    else
        require_primary(KEYS[1])
    end
    return math.max(remaining, ttl)
end
local now = window and server_time()
if now and math.abs(token - now) > window then
    return {'time', digits(now)}
end
if not about or (held and held:sub(1, #owner) ~= owner) then
    if not window then
        require_primary(KEYS[1])
    end
    return held and {held:sub(1, 65536), remaining} or {}
end
if now and fence >= now + window then
    return {'time', digits(now)}
end
local ended = read_ended()
if token <= ((window or held) and fence or ended) then
    return {'below', digits(fence)}
end
-- This grant may replace an earlier one of the same claim, and must not shorten it.
ttl = math.max(remaining, ttl)
-- The lock is written last, so that an error cannot leave a key that blocks other clients.
write_fence(math.max(fence, token), ended, 'PX', held_retention + ttl)
if held then
    redis.call('SET', KEYS[1], grant .. about, 'PX', ttl)
elseif not redis.call('SET', KEYS[1], grant .. about, 'NX', 'PX', ttl) then
    -- MGET returns nil for a key of another type, whereas GET fails with WRONGTYPE.
    return redis.call('GET', KEYS[1])
end
return ttl
