-- The start of the scripts that use the queue of one lock's waiters.
--
-- The queue only decides who acquires a free lock. Mutual exclusion never depends on it, so after any error a request
-- goes on without it.
--
-- A release calls the first waiter, and reserves the lock for it for one turn. The second waiter stands by: it checks
-- when the turn has ended. In case both are unresponsive, an alarm on the channel `queue_key` makes all waiters check a
-- little later. Further calls postpone the alarm, and the second waiter's check cancels it.
--
-- A reader needs no turn unless a writer is ahead of it. The first reader of a free lock calls the other such readers.
-- Only a writer acts on a missed turn: otherwise readers would starve a writer that is too slow for its turns.
--
-- queue_key: a sorted set of "<owner> <mode> <expiry> <client>", scored by the waiter's ticket, its arrival time in us
-- turn_key: "<owner> <end of its turn> <time of the alarm's last message, or 0>", with the waiter that was called last.
--     It exists as long as there are waiters. Times are in ms.
-- turn: the value of turn_key
local function open_queue(turn_key, queue_key, turn)
    -- A turn's length, and how long one message of the alarm covers new turns. See also TURN and ALARM in mod.rs.
    local TURN = 120
    local ALARM_INTERVAL = 80
    -- How long an entry lasts without a request. A waiter sends one at least every 2 s.
    local LIFETIME = 6000
    -- How many waiters watch the lock's channel if the holder may not know the queue. Otherwise two do, for a
    -- force-release by such a client.
    local LISTENERS = 16

    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    local called, turn_end, alarm = (turn or '- 0 0'):match('^(%S+) (%d+) (%d+)$')
    turn_end, alarm = tonumber(turn_end) or 0, tonumber(alarm) or 0

    -- A later start means that the clock was set back.
    local function is_within(start, length)
        return start <= now and now < start + length
    end

    local function owner_of(entry)
        return entry and entry:sub(1, 32)
    end

    local function is_unexpired(entry)
        return tonumber(entry:match('^%S+ %S+ (%d+)')) > now
    end

    local function is_writer(entry)
        return entry:match('^%S+ (%S+)') ~= 'shared' and is_unexpired(entry)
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

    -- Returns the owner's position from 1, or infinity if it is not among the first `count`.
    local function position_of(owner, count)
        for position, entry in ipairs(redis.call('ZRANGE', queue_key, 0, count - 1)) do
            if owner_of(entry) == owner then
                return position
            end
        end
        return math.huge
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
    local function enqueue(owner, ticket, ttl, client, mode)
        remove(owner, ticket)
        ticket = tonumber(ticket) and ticket or string.format('%.0f', time[1] * 1000000 + time[2])
        local expiry = now + math.min(ttl, LIFETIME)
        redis.call('ZADD', queue_key, ticket, string.format('%s %s %.0f %s', owner, mode, expiry, client))
        redis.call('PEXPIRE', queue_key, LIFETIME)
        return ticket
    end

    local function set_alarm()
        redis.call('PUBLISH', queue_key, 'standby')
        alarm = now
    end

    -- Reserves the lock for the first waiter that is connected, and returns it.
    local function call_next()
        called, turn_end = waiter_at(0, 'turn'), now + TURN
        if called and waiter_at(1, 'standby') and not is_within(alarm, ALARM_INTERVAL) then
            set_alarm()
        end
        return called
    end

    -- Calls the readers that have no writer ahead of them.
    local function call_readers()
        for _, entry in ipairs(redis.call('ZRANGE', queue_key, 0, -1)) do
            if is_writer(entry) then
                return
            end
            notify(entry, '')
        end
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
        redis.call('SET', turn_key, string.format('%s %.0f %.0f', called or '-', turn_end, alarm), 'PX', LIFETIME)
    end

    local queue = {}

    -- Handles an acquire request. `client` is '' if the claim may not queue. If `stays` is set, a claim that may
    -- acquire the lock keeps its entry and its turn.
    --
    -- Returns the claim's ticket, or 0. If the claim may not acquire the lock, three more values follow:
    -- - the ms until it should check the reservation, or -1
    -- - 1 if it should watch the lock's channel, or 0
    -- - 1 if the alarm is set, or 0
    function queue.request(held, owner, ticket, ttl, client, stays, mode)
        local first = waiter_at(0)
        if client ~= '' and (held or stays or (first and first ~= owner)) then
            ticket = enqueue(owner, ticket, ttl, client, mode or 'exclusive')
            first = waiter_at(0)
        end
        if not held and first and first ~= owner then
            if first ~= called then
                first = call_next()
            elseif mode ~= 'shared' and not is_within(turn_end - TURN, TURN) then
                first = reset()
            end
        end
        if not held and (not first or first == owner) then
            remove(owner, stays and '' or ticket)
            called, turn_end = owner, now + TURN
            save(waiter_at(0))
            return tonumber(ticket) or 0
        end
        if held and called == owner then
            -- The waiter has not missed its turn: a client that ignores the queue was faster.
            called = nil
        end
        local position = position_of(owner, held and owner_of(held) ~= called and LISTENERS or 2)
        if held and alarm > 0 and (position <= 2 or not is_within(alarm, ALARM_INTERVAL + TURN)) then
            redis.call('PUBLISH', queue_key, '')
            alarm = 0
        elseif held and is_within(alarm + ALARM_INTERVAL - 10, 10) and is_within(turn_end - TURN, 10) then
            -- While the lock changes hands quickly, this keeps most messages away from a hand-off, which they delay.
            set_alarm()
        end
        save(first)
        -- Without an alarm, the called waiter was alone.
        local checks = not held and (client == '' or position <= 2 or alarm == 0)
        local listens = held and position <= LISTENERS
        return tonumber(ticket) or 0, checks and turn_end - now or -1, listens and 1 or 0, math.min(alarm, 1)
    end

    function queue.is_in_front(owner)
        return position_of(owner, 2) <= 2
    end

    -- A claim without a ticket is behind all waiters.
    function queue.has_writer_ahead(owner, ticket)
        for _, entry in ipairs(redis.call('ZRANGEBYSCORE', queue_key, '-inf', tonumber(ticket) and ticket or '+inf')) do
            if owner_of(entry) == owner or is_writer(entry) then
                return owner_of(entry) ~= owner
            end
        end
        return false
    end

    -- Like queue.request, for a reader. `can_join` says whether the lock is free or shared.
    function queue.request_shared(held, can_join, owner, ticket, ttl, client)
        if can_join and not queue.has_writer_ahead(owner, ticket) then
            remove(owner, ticket)
            if not held then
                called, turn_end = owner, now + TURN
            end
            save(waiter_at(0))
        else
            local new_ticket, check_after, listens, has_alarm =
                queue.request(held, owner, ticket, ttl, client, false, 'shared')
            if check_after then
                return new_ticket, check_after, listens, has_alarm
            end
        end
        if not held then
            call_readers()
        end
    end

    -- Handles a release: removes the claim's entry, and passes on its turn or its standby.
    function queue.leave(held, owner, ticket)
        local was_in_front = ticket ~= '' and queue.is_in_front(owner)
        remove(owner, ticket)
        local first = waiter_at(0)
        if not held and first ~= called then
            first = call_next()
        elseif was_in_front then
            waiter_at(1, '')
        end
        if held == 'shared' and ticket ~= '' then
            call_readers()
        end
        save(first)
    end

    return queue
end
