-- The start of the scripts that use the queue of one lock's waiters.
--
-- The queue only decides who acquires a free lock. Mutual exclusion never depends on it, so after any error a request
-- goes on without it.
--
-- queue_key: a sorted set of "<owner> <mode> <expiry> <client>", scored by the waiter's ticket, its arrival time in us
-- turn_key: "<owner> <turn's end> <last waiter's check> <requester's check>", with the waiter that was called last.
--     It exists as long as there are waiters. All times are in ms.
-- turn: the value of turn_key
local function open_queue(turn_key, queue_key, turn)
    -- How long a free lock is reserved for the waiter that was called. TURN in queue.rs is the same.
    local TURN = 150
    -- How long an entry lasts without a request. A waiter sends one at least every 2 s.
    local LIFETIME = 6000

    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    local called, turn_end, last_check, requester_check = (turn or ''):match('^(%S+) (%d+) (%d+) (%d+)$')

    -- A time beyond one turn means that the clock was set back.
    local function is_ahead(moment)
        return moment and tonumber(moment) > now and tonumber(moment) <= now + TURN
    end

    local function owner_of(entry)
        return entry and entry:sub(1, 32)
    end

    local function is_unexpired(entry)
        return tonumber(entry:match('^%S+ %S+ (%d+)')) > now
    end

    -- Returns whether the waiter's client is still subscribed.
    local function notify(entry, message)
        return redis.call('PUBLISH', queue_key .. ' ' .. entry:match('^%S+ %S+ %d+ (%S+)'), message) > 0
    end

    -- Returns the owner at a rank, after removing the entries there that have expired or do not receive the message.
    local function waiter_at(rank, message)
        while true do
            local entry = redis.call('ZRANGE', queue_key, rank, rank)[1]
            if not entry or (is_unexpired(entry) and (not message or notify(entry, message))) then
                return owner_of(entry)
            end
            redis.call('ZREM', queue_key, entry)
        end
    end

    local function is_in_front(owner)
        local entries = redis.call('ZRANGE', queue_key, 0, 1)
        return owner_of(entries[1]) == owner or owner_of(entries[2]) == owner
    end

    -- The ticket is '' for a claim without an entry, and 'any' if it is unknown.
    local function remove(owner, ticket)
        if ticket == '' then
            return
        end
        local min, max = ticket, ticket
        if ticket == 'any' then
            min, max = '-inf', '+inf'
        end
        for _, entry in ipairs(redis.call('ZRANGEBYSCORE', queue_key, min, max)) do
            if owner_of(entry) == owner then
                redis.call('ZREM', queue_key, entry)
            end
        end
    end

    -- Creates or renews an entry, and returns its ticket. A waiter that was removed returns to its position.
    local function enqueue(owner, ticket, ttl, client)
        remove(owner, ticket)
        ticket = tonumber(ticket) and ticket or string.format('%.0f', time[1] * 1000000 + time[2])
        local expiry = now + math.min(ttl, LIFETIME)
        redis.call('ZADD', queue_key, ticket, string.format('%s exclusive %.0f %s', owner, expiry, client))
        redis.call('PEXPIRE', queue_key, LIFETIME)
        return ticket
    end

    -- Reserves the lock for the first waiter that is connected. The second one stands by: it checks when the turn has
    -- ended. So does the last one, in case both are unresponsive, but only once per turn's length.
    local function call_next()
        called, turn_end = waiter_at(0, ''), now + TURN
        if called and waiter_at(1, 'standby') and not is_ahead(last_check) then
            waiter_at(-1, 'standby')
            last_check = turn_end
        end
        return called
    end

    -- After a missed turn, all waiters have to enqueue again. So unresponsive ones cost one turn in total.
    local function reset()
        for _, entry in ipairs(redis.call('ZRANGE', queue_key, 0, -1)) do
            notify(entry, '')
        end
        redis.call('DEL', queue_key)
    end

    local function save(has_waiters)
        if not has_waiters then
            return redis.call('DEL', turn_key)
        end
        local times = string.format(' %.0f %.0f %.0f', turn_end or 0, last_check or 0, requester_check or 0)
        redis.call('SET', turn_key, (called or '-') .. times, 'PX', LIFETIME)
    end

    local queue = {}

    -- Handles an acquire request. `client` is '' if the claim may not queue. Returns its ticket or 0. Unless it
    -- may acquire the lock, also returns the ms until it should check the reservation or -1, and 1 if it should
    -- subscribe to the lock's channel too. A claim that `stays` keeps its turn, to acquire the lock with another request.
    function queue.request(held, owner, ticket, ttl, client, stays)
        local first = waiter_at(0)
        if client ~= '' and (held or stays or (first and first ~= owner)) then
            ticket = enqueue(owner, ticket, ttl, client)
            first = waiter_at(0)
        end
        if not held and first and first ~= owner then
            if first ~= called then
                first = call_next()
            elseif not is_ahead(turn_end) then
                first = reset()
            end
        end
        if not held and (not first or first == owner) then
            remove(owner, stays and '' or ticket)
            called, turn_end = owner, now + TURN
            save(waiter_at(0))
            return tonumber(ticket) or 0
        end
        local in_front = client ~= '' and is_in_front(owner)
        local check_after = -1
        if held and called == owner then
            -- It has not missed its turn: a client that ignores the queue was faster.
            called = nil
        elseif not held and (client == '' or in_front) then
            check_after = turn_end - now
        elseif not held and not is_ahead(requester_check) then
            check_after, requester_check = turn_end - now, turn_end
        end
        save(first)
        -- A holder that did not come through the queue may publish its release only on the lock's channel.
        local listens = in_front and held and owner_of(held) ~= called
        return client ~= '' and tonumber(ticket) or 0, check_after, listens and 1 or 0
    end

    -- Handles a release: removes the claim's entry, and passes on its turn or its standby.
    function queue.leave(held, owner, ticket)
        local was_in_front = ticket ~= '' and is_in_front(owner)
        remove(owner, ticket)
        local first = waiter_at(0)
        if not held and first ~= called then
            first = call_next()
        elseif was_in_front then
            waiter_at(1, '')
        end
        save(first)
    end

    return queue
end
