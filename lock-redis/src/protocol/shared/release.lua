-- Removes a reader's grant or its queue entry. Returns 1 if it had a grant. Follows require_primary.lua, queue.lua and
-- readers.lua.
--
-- KEYS: the lock, the readers; with a queue, the turn and the queue; if a request may still be in flight, the claim's
--     tombstone
-- ARGV: the owner, the claim's ticket; the tombstone's lifetime in ms, unless this is a force-release
local held, _, turn = unpack(redis.call('MGET', unpack(KEYS)))
local had_grant, is_freed = open_readers(KEYS[1], KEYS[2], held).remove(ARGV[1])
if not had_grant and not is_freed then
    require_primary(KEYS[1])
end
-- Any other release concerns no waiter, and its message would make every reader check its grant.
if is_freed or (had_grant and not ARGV[3]) then
    redis.pcall('PUBLISH', KEYS[1], '')
end
if #KEYS > 3 and turn and (is_freed or ARGV[2] ~= '') then
    pcall(function()
        open_queue(KEYS[3], KEYS[4], turn).leave(not is_freed and held, ARGV[1], ARGV[2])
    end)
end
-- With the tombstone, there are 3 or 5 keys.
if #KEYS % 2 == 1 then
    redis.call('SET', KEYS[#KEYS], '', 'PX', ARGV[3])
end
return had_grant and 1 or 0
