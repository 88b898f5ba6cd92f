-- Reads and writes the record of one lock. Every script starts with lock-redis's require_primary.lua and this file.
--
-- KEYS: the lock, its fence
-- ARGV[1]: how long the fence is kept after a release, in ms
--
-- The fence key holds "<fence>.0<ended>", or "<fence>" if both are equal. A 064b90e client reads either as the fence,
-- and drops the fraction when it raises the fence. That blocks restores, as it must: the client may have ended a grant.
local retention = tonumber(ARGV[1])
-- How long the fence outlives a lock that is not released. The gap keeps the two apart if the clock is set back.
local held_retention = 2 * retention
local held, stored = unpack(redis.call('MGET', KEYS[1], KEYS[2]))
local fence = tonumber(stored) or 0
fence = fence > 0 and math.floor(fence) or 0

local function digits(number)
    return string.format('%.0f', number)
end

local function server_time()
    local time = redis.call('TIME')
    return time[1] * 1000000 + time[2]
end

-- Returns whether the last grant is not yet due to expire, which the TTL of the fence shows.
local function is_unexpired()
    return redis.call('PTTL', KEYS[2]) > held_retention
end

-- Returns the token up to which no grant can be restored.
local function read_ended()
    local ended = stored and tonumber(stored:match('^%d+%.0(%d+)$'))
    -- A 064b90e client force-releases a lock without writing the fence.
    if not ended or (not held and is_unexpired()) then
        return fence
    end
    return ended
end

local function write_fence(new_fence, ended, ...)
    local fraction = ended < new_fence and '.0' .. digits(ended) or ''
    redis.call('SET', KEYS[2], digits(new_fence) .. fraction, ...)
end

