-- Deletes the lock if its value matches, removes the claim from the queue, and notifies the waiters. Returns 1 if it
-- deleted the lock. Follows require_primary.lua and queue.lua.
--
-- KEYS: the lock; with a queue, the turn and the queue; if a request may still be in flight, the claim's tombstone
-- ARGV: the pattern for the value, the tombstone's lifetime in ms, the owner, the claim's ticket
local held, turn = unpack(redis.call('MGET', unpack(KEYS)))
local matches = held and held:find(ARGV[1])
if matches then
    -- This comes first: a server that is out of memory allows SET only in a script that has already written.
    redis.call('DEL', KEYS[1])
    -- For the clients that do not use the queue. The lock is released even without the permission to publish.
    redis.pcall('PUBLISH', KEYS[1], '')
else
    require_primary(KEYS[1])
end
if not matches and held == 'shared' and (ARGV[4] or '') ~= '' then
    -- The writer's entry may have blocked readers that are not in the queue.
    redis.pcall('PUBLISH', KEYS[1], '')
end
if #KEYS > 2 and turn then
    pcall(function()
        open_queue(KEYS[2], KEYS[3], turn).leave(not matches and held, ARGV[3], ARGV[4])
    end)
end
-- With the tombstone, there are 2 or 4 keys.
if #KEYS % 2 == 0 then
    redis.call('SET', KEYS[#KEYS], '', 'PX', ARGV[2])
end
return matches and 1 or 0
