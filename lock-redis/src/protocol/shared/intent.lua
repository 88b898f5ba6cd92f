-- Sets, renews or deletes a writer's intent. Another writer's stays as it is.
--
-- KEYS: the lock, by which a proxy selects the server; the intent; optionally the claim's tombstone
-- ARGV: the owner; to set it, its lifetime in ms; to delete it and write the tombstone, '' and the tombstone's lifetime
local _, intent, is_released = unpack(redis.call('MGET', unpack(KEYS)))
local lifetime = tonumber(ARGV[2])
if lifetime and not is_released and (not intent or intent == ARGV[1]) then
    redis.call('SET', KEYS[2], ARGV[1], 'PX', ARGV[2])
elseif not lifetime and intent == ARGV[1] then
    redis.call('DEL', KEYS[2])
    redis.pcall('PUBLISH', KEYS[1], '')
end
if ARGV[3] then
    redis.call('SET', KEYS[3], '', 'PX', ARGV[3])
end
return 0
