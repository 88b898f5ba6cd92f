-- Sets, renews or deletes a writer's intent. Another writer's stays as it is.
--
-- KEYS: the lock, by which a proxy selects the server; the intent; to set it, the claim's tombstone
-- ARGV: the owner; to set it, its lifetime in ms
local _, intent, is_released = unpack(redis.call('MGET', unpack(KEYS)))
if ARGV[2] and not is_released and (not intent or intent == ARGV[1]) then
    redis.call('SET', KEYS[2], ARGV[1], 'PX', ARGV[2])
elseif not ARGV[2] and intent == ARGV[1] then
    redis.call('DEL', KEYS[2])
    redis.pcall('PUBLISH', KEYS[1], '')
end
return 0
