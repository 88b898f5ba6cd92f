-- Releases each lock that its claim holds and that has no waiters. Returns 1 for those claims, and 0 for those that
-- have to be sent alone.
--
-- KEYS: the locks, then optionally their turns
-- ARGV: the start of each value: the owner and a space

-- Locals are faster than globals.
local KEYS, count, try = KEYS, #ARGV, redis.pcall
local found = redis.call('MGET', unpack(KEYS))
local results, released = {}, {}
for i, start in ipairs(ARGV) do
    results[i] = 0
    if found[i] and not found[count + i] and found[i]:find(start, 1, true) == 1 then
        results[i] = 1
        released[#released + 1] = KEYS[i]
    end
end
if released[1] then
    redis.call('DEL', unpack(released))
end
for _, lock in ipairs(released) do
    -- For the clients that do not use the queue. The lock is released even without the permission to publish.
    try('PUBLISH', lock, '')
end
return results
