-- The start of the scripts for the readers of one lock.
--
-- While there are readers, the lock's key has the value 'shared' and expires with the last of them. So every writer is
-- refused, even one that does not know about readers.
--
-- readers_key: a hash from each owner to "<deadline in ms> <token> <about>". It counts only while the lock is 'shared',
--     since a force-release may delete only the lock's key. Redlock adds the field 'floor'.
-- held: the value of lock_key
local function open_readers(lock_key, readers_key, held)
    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    local is_shared = held == 'shared'
    local readers = {micros = time[1] * 1000000 + time[2]}

    local function expire(key, left)
        redis.call('PEXPIRE', key, string.format('%.0f', left))
    end

    local function write(owner, grant, left)
        redis.call('HSET', readers_key, owner, string.format('%.0f ', now + left) .. grant)
    end

    -- Returns "<token> <about>" and the remaining time in ms, or nothing if the entry has expired.
    local function parse(entry)
        local deadline, grant = entry:match('^(%d+) (.*)$')
        if tonumber(deadline) >= now then
            return grant, deadline - now
        end
    end

    -- Returns the owner's grant and its remaining time, or nothing.
    function readers.find(owner)
        local entry = is_shared and redis.call('HGET', readers_key, owner)
        if entry then
            return parse(entry)
        end
    end

    -- Calls `visit` with each owner and the results of `parse`.
    function readers.each(visit)
        local fields = is_shared and redis.call('HGETALL', readers_key) or {}
        for i = 1, #fields, 2 do
            if fields[i] ~= 'floor' then
                visit(fields[i], parse(fields[i + 1]))
            end
        end
    end

    -- Without the hash, the value is another library's, or readers that are unknown here may still be working.
    function readers.can_join()
        return not held or (is_shared and redis.call('PTTL', readers_key) ~= -2)
    end

    -- Adds or updates a grant, and never shortens the others. The lock comes last, so that an error leaves nothing that
    -- excludes other clients.
    function readers.store(owner, grant, left)
        if is_shared then
            local lock_left = redis.call('PTTL', lock_key)
            -- This comes first: a server that is out of memory allows HSET only in a script that has already written.
            expire(readers_key, math.max(lock_left, left))
            write(owner, grant, left)
            if left > lock_left then
                expire(lock_key, left)
            end
            return
        end
        redis.call('DEL', readers_key)
        write(owner, grant, left)
        expire(readers_key, left)
        if not redis.call('SET', lock_key, 'shared', 'NX', 'PX', string.format('%.0f', left)) then
            -- MGET returns nil for a key of another type, whereas GET fails with WRONGTYPE.
            redis.call('GET', lock_key)
        end
    end

    -- Extends the owner's grant. Returns the value that an exclusive grant would have and its remaining time, or nil.
    function readers.extend(owner, ttl)
        local grant, left = readers.find(owner)
        if not grant then
            return nil
        end
        left = math.max(left, ttl)
        -- This writes even if the deadline is unchanged: WAIT confirms only what this connection has written.
        readers.store(owner, grant, left)
        return {owner .. ' ' .. grant, left}
    end

    -- Removes the owner and all expired entries. Returns whether the owner had a grant, and whether the lock was freed.
    function readers.remove(owner)
        if not is_shared then
            -- A force-release has left it, if it exists.
            redis.call('DEL', readers_key)
            return false, false
        end
        local had_grant = false
        local longest = 0
        local ended = {}
        readers.each(function(reader, grant, left)
            if grant and reader ~= owner then
                longest = math.max(longest, left)
            else
                had_grant = had_grant or grant ~= nil
                ended[#ended + 1] = reader
            end
        end)
        for _, reader in ipairs(ended) do
            redis.call('HDEL', readers_key, reader)
        end
        if #ended == 0 then
            return false, false
        elseif longest == 0 then
            redis.call('DEL', lock_key, readers_key)
            return had_grant, true
        end
        expire(lock_key, longest)
        expire(readers_key, longest)
        return had_grant, false
    end

    return readers
end
