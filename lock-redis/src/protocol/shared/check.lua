-- Returns 1 if the event that a reader watches for has occurred. Follows queue.lua and readers.lua.
--
-- KEYS: the lock, the readers; for a waiter, the intent; for a waiter with a queue, the turn and the queue
-- ARGV: the owner, the claim's ticket
local held, _, intent, turn = unpack(redis.call('MGET', unpack(KEYS)))
local readers = open_readers(KEYS[1], KEYS[2], held)
local has_grant = readers.find(ARGV[1]) ~= nil
if #KEYS == 2 then
    return has_grant and 0 or 1
elseif has_grant then
    return 1
elseif intent or not readers.can_join() then
    return 0
end
-- A free lock needs a request in any case, which calls the next waiter or detects a missed turn.
local is_usable, is_blocked = pcall(function()
    return held and turn and open_queue(KEYS[4], KEYS[5], turn).has_writer_ahead(ARGV[1], ARGV[2])
end)
return is_usable and is_blocked and 0 or 1
