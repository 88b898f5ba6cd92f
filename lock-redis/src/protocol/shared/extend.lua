-- Extends a reader's grant. Returns it and its remaining time in ms, or nothing if it is lost.
-- Follows require_primary.lua and readers.lua.
--
-- KEYS: the lock, the readers
-- ARGV: the owner, the TTL in ms
local own = open_readers(KEYS[1], KEYS[2], redis.call('MGET', KEYS[1])[1]).extend(ARGV[1], tonumber(ARGV[2]))
if not own then
    require_primary(KEYS[1])
end
return own or {}
