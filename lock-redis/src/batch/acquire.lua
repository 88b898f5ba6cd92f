-- Grants each lock that is free and has no waiters. Returns each claim's token, or 0 if it has to be sent alone.
--
-- KEYS: the highest token, the locks, and the keys that must not exist: the claims' tombstones, then optionally the turns
-- ARGV: a token to exceed; for each claim the owner, the TTL in ms and the holder's description
-- Locals are faster than globals.
local KEYS, ARGV, call, format = KEYS, ARGV, redis.call, string.format
local count = (#ARGV - 1) / 3
local obstacles = call('MGET', unpack(KEYS, count + 2))
local time = call('TIME')
local highest = tonumber(call('MGET', KEYS[1])[1]) or 0
local base = math.max(time[1] * 1000000 + time[2] - 1, highest, tonumber(ARGV[1]))
if base + count >= 9007199254740992 then
    return redis.error_reply('NOTOKEN fencing tokens are exhausted')
end
-- This comes first: no later write can fail once one has succeeded.
call('SET', KEYS[1], format('%.0f', base + count))
-- %d is faster, but overflows on a 32-bit server.
local digits = format('%d', 2 ^ 40) == '1099511627776' and ' %d ' or ' %.0f '
local tokens = {}
for i = 1, count do
    tokens[i] = 0
    if not obstacles[i] and not obstacles[count + i] then
        local value = ARGV[3 * i - 1] .. format(digits, base + i) .. ARGV[3 * i + 1]
        if call('SET', KEYS[i + 1], value, 'NX', 'PX', ARGV[3 * i]) then
            tokens[i] = base + i
        end
    end
end
return tokens
