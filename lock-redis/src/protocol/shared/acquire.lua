-- Adds a reader, unless a writer holds the lock or waits for it. Follows token.lua, queue.lua and readers.lua.
--
-- The arguments and the results are those of ../acquire.lua.
--
-- KEYS: the lock, the highest token, the claim's tombstone, the readers, the intent; with a queue, the turn and the
--     queue
local held, highest, is_released, _, intent, turn = unpack(redis.call('MGET', unpack(KEYS)))
local owner, ttl, ticket, client = ARGV[1], tonumber(ARGV[2]), ARGV[5], ARGV[6]
local readers = open_readers(KEYS[1], KEYS[4], held)
local own = readers.extend(owner, ttl)
if own then
    return own
elseif is_released then
    return redis.error_reply('RELEASED the claim was already released; a new attempt needs a new owner')
end
local can_join = readers.can_join()
if can_join and intent then
    -- The reader leaves the queue, where it would keep the lock reserved against the writer with the intent.
    if turn then
        pcall(function()
            open_queue(KEYS[6], KEYS[7], turn).leave(held, owner, ticket)
        end)
    end
    return {false, redis.call('PTTL', KEYS[5])}
end
local function refusal(...)
    return {held and held:sub(1, 65536), ...}
end
local left = held and redis.call('PTTL', KEYS[1])
if KEYS[7] and ((can_join and turn) or (not can_join and client ~= '')) then
    local is_usable, new_ticket, check_after, listens, alarm = pcall(function()
        return open_queue(KEYS[6], KEYS[7], turn).request_shared(held, can_join, owner, ticket, ttl, client)
    end)
    if is_usable and check_after then
        return refusal(left or check_after, new_ticket, listens, alarm)
    elseif not is_usable and not can_join then
        -- In place of the ticket, pcall has returned the error.
        return refusal(left, type(new_ticket) == 'table' and new_ticket.err or tostring(new_ticket))
    end
end
if not can_join then
    return refusal(left)
end
local base, exhausted = reserve_tokens(KEYS[2], highest, ARGV[3], 1)
if exhausted then
    return exhausted
end
local grant = string.format('%.0f ', base + 1) .. ARGV[4]
readers.store(owner, grant, ttl)
return {owner .. ' ' .. grant, ttl}
