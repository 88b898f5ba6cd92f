-- Grants the lock if it is free, or extends the claim's grant. Follows require_primary.lua, token.lua and queue.lua.
--
-- Returns the lock's value and its remaining time in ms, or nothing if an extension finds no grant. For a lock that is
-- reserved for another waiter, these are nil and the time until a check. A refusal by the queue also has the claim's
-- ticket and the two flags of queue.request, or the queue's error.
--
-- KEYS: the lock; to acquire, the highest token and the claim's tombstone; with a queue, the turn and the queue
-- ARGV: the owner, the TTL in ms; to acquire, a token to exceed and the holder's description; with a queue, the claim's
--     ticket, and the client's ID if the claim may queue
local held, highest, is_released, turn = unpack(redis.call('MGET', unpack(KEYS)))
local ttl = tonumber(ARGV[2])
local left = held and redis.call('PTTL', KEYS[1])
local is_own = held and held:sub(1, 33) == ARGV[1] .. ' '
if is_own then
    -- This writes even if the expiry is unchanged: WAIT confirms only what this connection has written.
    left = math.max(left, ttl)
    redis.call('PEXPIRE', KEYS[1], string.format('%.0f', left))
elseif #KEYS == 1 then
    -- An extension has found no grant.
    require_primary(KEYS[1])
    return {}
elseif is_released and not held then
    return redis.error_reply('RELEASED the claim was already released; a new attempt needs a new owner')
elseif KEYS[5] and not is_released and ((held and ARGV[6] ~= '') or (turn and not held)) then
    local is_usable, ticket, check_after, listens, alarm = pcall(function()
        return open_queue(KEYS[4], KEYS[5], turn).request(held, ARGV[1], ARGV[5], ttl, ARGV[6])
    end)
    if is_usable and check_after then
        return {held and held:sub(1, 65536), left or check_after, ticket, listens, alarm}
    elseif not is_usable and held then
        -- In place of the ticket, pcall has returned the error.
        return {held:sub(1, 65536), left, type(ticket) == 'table' and ticket.err or tostring(ticket)}
    end
end
if held then
    return {held:sub(1, 65536), left}
end
local base, exhausted = reserve_tokens(KEYS[2], highest, ARGV[3], 1)
if exhausted then
    return exhausted
end
held = ARGV[1] .. string.format(' %.0f ', base + 1) .. ARGV[4]
-- The lock comes last, so that an error leaves nothing that excludes other clients.
if redis.call('SET', KEYS[1], held, 'NX', 'PX', ARGV[2]) then
    return {held, ttl}
end
-- MGET returns nil for a key of another type, whereas GET fails with WRONGTYPE.
return redis.call('GET', KEYS[1])
