-- Handles one request of a reader. Follows record.lua and the Redis backend's readers.lua. The results are those of
-- acquire.lua, or of release.lua for a request that ends a grant.
--
-- A new reader's token has to exceed the floor, a field of the readers' hash. The first reader copies it from the
-- fence, and only a reader's release or withdrawal raises it. So readers may arrive out of order.
--
-- KEYS[3..4]: the readers, the intent
-- ARGV[2..7]: the action, the owner, the token, the stamp, the TTL in ms, the description of the holder
-- ARGV[8..9]: how far a token may be from the server's time, and how far the fence may be ahead of it, in microseconds
local action, owner = ARGV[2], ARGV[3]
local token, stamp, ttl = tonumber(ARGV[4]), tonumber(ARGV[5]), tonumber(ARGV[6])
local readers = open_readers(KEYS[1], KEYS[3], held)
local now, window = readers.micros, tonumber(ARGV[8])
local is_shared = held == 'shared'
local floor = is_shared and tonumber(redis.call('HGET', KEYS[3], 'floor')) or fence
local ended = read_ended()

local function token_of(grant)
    return grant and tonumber(grant:match('^%d+'))
end

local own_grant, own_ttl = readers.find(owner)

if action == 'withdraw' or action == 'end' or action == 'force-release' then
    local owners = {}
    if action == 'force-release' then
        readers.each(function(reader, grant)
            owners[#owners + 1] = token_of(grant) == token and reader or nil
        end)
    elseif action == 'end' or token_of(own_grant) == token then
        owners = {owner}
    end
    local had_grant, is_freed = false, false
    for _, reader in ipairs(owners) do
        local had, freed = readers.remove(reader)
        had_grant, is_freed = had_grant or had, is_freed or freed
    end
    -- No other release unblocks a waiter, and its message would make every reader check its grant.
    if is_freed or (had_grant and action == 'force-release') then
        redis.pcall('PUBLISH', KEYS[1], '')
    end
    local proposed = action == 'end' and math.max(token, stamp) or token
    proposed = proposed > now + ARGV[9] and now or proposed
    fence = math.max(fence, proposed)
    if action == 'force-release' and token <= fence then
        ended = math.max(ended, token)
    end
    local remaining = redis.call('PTTL', KEYS[1])
    write_fence(fence, ended, 'PX', remaining >= 0 and held_retention + remaining or retention)
    if is_shared and not is_freed and readers.can_join() and proposed > floor then
        redis.call('HSET', KEYS[3], 'floor', digits(proposed))
    end
    return had_grant and 1 or 0
end

-- A restarted server votes again after this time, so a longer lease would not be exclusive.
if ttl > 60000 then
    return redis.error_reply('TOOLONG invalid TTL: expected at most 60 s')
end
local remaining = held and redis.call('PTTL', KEYS[1]) or 0
local fence_ttl = held_retention + math.max(remaining, ttl)
if token_of(own_grant) == token then
    redis.call('PEXPIRE', KEYS[2], fence_ttl)
    return readers.extend(owner, ttl)[2]
end
local is_new = action == 'acquire'
if is_new and math.abs(token - now) > window then
    return {'time', digits(now)}
elseif not is_new then
    require_primary(KEYS[1])
end
if not readers.can_join() then
    return {held:sub(1, 65536), remaining}
elseif action == 'extend' then
    return {}
end
local intent_ttl = is_new and not own_grant and redis.call('PTTL', KEYS[4]) or -2
if intent_ttl ~= -2 then
    return {'a waiting writer', intent_ttl}
elseif is_new and floor >= now + window then
    return {'time', digits(now)}
end
-- A restore keeps the grant's token, which the floor may have passed. Its stamp shows that it is not stale.
local is_stale = is_new and token <= floor or not is_new and (stamp <= floor or token <= ended)
if is_stale or token < (token_of(own_grant) or 0) then
    return {'below', digits(math.max(floor, token_of(own_grant) or 0))}
end
-- This grant may replace an earlier one of the same claim, and must not shorten it.
ttl = math.max(own_ttl or 0, ttl)
write_fence(math.max(fence, token), ended, 'PX', fence_ttl)
readers.store(owner, ARGV[4] .. ' ' .. ARGV[7], ttl)
redis.call('HSET', KEYS[3], 'floor', digits(floor))
return ttl
