-- Joins or leaves a queue without writing the lock. Follows queue.lua.
--
-- Joining returns the claim's ticket, and 'free' if it is the claim's turn. Otherwise it returns 'reserved', 'held',
-- or 'behind' if two waiters are ahead too; the ms until a check; and the two flags of queue.request. It returns
-- nothing if the claim has the lock already.
--
-- KEYS: the lock, the turn, the queue
-- ARGV: the owner, the ticket; to join, the TTL in ms and the client's ID
local held, turn = unpack(redis.call('MGET', KEYS[1], KEYS[2]))
local is_own = held and held:sub(1, 33) == ARGV[1] .. ' '
local queue = open_queue(KEYS[2], KEYS[3], turn)
if not ARGV[3] then
    -- The claim's grant is being released concurrently.
    queue.leave(held and not is_own, ARGV[1], ARGV[2])
    return {}
elseif is_own then
    return {}
end
local ticket, check_after, listens, alarm = queue.request(held, ARGV[1], ARGV[2], tonumber(ARGV[3]), ARGV[4], true)
local state = check_after and 'reserved' or 'free'
if held then
    state = queue.is_in_front(ARGV[1]) and 'held' or 'behind'
end
return {ticket, state, check_after or -1, listens or 0, alarm or 0}
