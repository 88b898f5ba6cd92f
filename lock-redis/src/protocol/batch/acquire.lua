-- Grants each lock that is free and has no waiters. Returns each claim's token, or 0 if it has to be sent alone.
-- Follows token.lua.
--
-- KEYS: the locks, the keys that must not exist (the tombstones, then optionally the turns), the highest token
-- ARGV: a token to exceed; for each claim the owner, the TTL in ms and the holder's description

-- Locals are faster than globals.
local KEYS, ARGV, call, format = KEYS, ARGV, redis.call, string.format
local count = (#ARGV - 1) / 3
local found = call('MGET', unpack(KEYS, count + 1))
-- This comes first: no later write can fail once one has succeeded.
local base, exhausted = reserve_tokens(KEYS[#KEYS], table.remove(found), ARGV[1], count)
if exhausted then
    return exhausted
end
-- %d is faster, but overflows on a 32-bit server.
local digits = format('%d', 2 ^ 40) == '1099511627776' and ' %d ' or ' %.0f '
local tokens = {}
for i = 1, count do
    tokens[i] = 0
    if not found[i] and not found[count + i] then
        local value = ARGV[3 * i - 1] .. format(digits, base + i) .. ARGV[3 * i + 1]
        if call('SET', KEYS[i], value, 'NX', 'PX', ARGV[3 * i]) then
            tokens[i] = base + i
        end
    end
end
return tokens
