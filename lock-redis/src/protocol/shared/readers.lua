-- The start of the scripts for the readers of one lock.
--
-- While there are readers, the lock's key has the value 'shared' and expires with the last of them. So every writer is
-- refused, even one that does not know about readers.
--
-- readers_key: a hash from each owner to "<deadline in ms> <token> <about>". It counts only while the lock is 'shared',
--     since a force-release may delete only the lock's key. Redlock adds the field 'floor'. With many readers, the
--     field 'expiry' is "0 <last deadline>", which a 98077d3 client treats as an expired reader.
-- held: the value of lock_key
local function open_readers(lock_key, readers_key, held)
    -- A smaller difference between the lock's expiry and the last deadline may be the duration of a script.
    local TOLERANCE = 100
    -- With more readers, the field 'expiry' saves an acquire or an extension from reading them all.
    local MANY = 32

    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    local is_shared = held == 'shared'
    local lock_left = is_shared and redis.call('PTTL', lock_key)
    local readers = {micros = time[1] * 1000000 + time[2]}

    local function each_entry(visit)
        local fields = is_shared and redis.call('HGETALL', readers_key) or {}
        for i = 1, #fields, 2 do
            if fields[i] ~= 'floor' and fields[i] ~= 'expiry' then
                visit(fields[i], fields[i + 1])
            end
        end
    end

    -- Returns how far this server's clock is ahead of the one that wrote the deadlines, and whether there are many.
    -- MIGRATE preserves the lock's remaining time, which ends with the last deadline.
    local function measure_skew()
        local expiry = now + lock_left
        local last = tonumber((redis.call('HGET', readers_key, 'expiry') or ''):sub(3))
        if last and expiry - last <= TOLERANCE then
            return 0, true
        end
        local has_field = last ~= nil
        local count = 0
        last = 0
        each_entry(function(_, entry)
            count = count + 1
            last = math.max(last, tonumber(entry:match('^%d+')))
        end)
        return expiry - last > TOLERANCE and expiry - last or 0, has_field or count > MANY
    end

    local skew, has_many = 0, false
    -- Only a cluster migrates keys, and there readers_key always has a hash tag.
    if is_shared and readers_key:find('{', 1, true) then
        skew, has_many = measure_skew()
    end

    local function expire(key, left)
        redis.call('PEXPIRE', key, string.format('%.0f', left))
    end

    local function write(owner, grant, left)
        redis.call('HSET', readers_key, owner, string.format('%.0f ', now + left) .. grant)
    end

    -- Returns "<token> <about>" and the remaining time in ms, or nothing if the entry has expired.
    local function parse(entry)
        local deadline, grant = entry:match('^(%d+) (.*)$')
        if deadline + skew >= now then
            return grant, deadline + skew - now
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
        each_entry(function(owner, entry)
            visit(owner, parse(entry))
        end)
    end

    -- Prepares a change of the lock's remaining time to `left`, which would hide the skew.
    local function set_expiry(left)
        if skew > 0 then
            readers.each(function(owner, grant, reader_left)
                if grant then
                    write(owner, grant, reader_left)
                end
            end)
            skew = 0
        end
        if has_many then
            redis.call('HSET', readers_key, 'expiry', string.format('0 %.0f', now + left))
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
            -- This comes first: a server that is out of memory allows HSET only in a script that has already written.
            expire(readers_key, math.max(lock_left, left))
            set_expiry(math.max(lock_left, left))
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
            -- A force-release may have left the hash behind.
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
            redis.call('DEL', lock_key)
            -- HDEL may have deleted the hash. While the slot migrates, any command for a missing key fails.
            redis.pcall('DEL', readers_key)
            return had_grant, true
        end
        set_expiry(longest)
        expire(lock_key, longest)
        expire(readers_key, longest)
        return had_grant, false
    end

    return readers
end
