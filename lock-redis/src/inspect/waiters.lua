-- Returns the owner and the mode of each unexpired entry in a queue of queue.lua.
--
-- KEYS: the queue
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local waiters = {}
for _, entry in ipairs(redis.call('ZRANGE', KEYS[1], 0, -1)) do
    local owner, mode, expiry = entry:match('^(%S+) (%S+) (%d+)')
    if expiry and tonumber(expiry) > now then
        waiters[#waiters + 1] = {owner, mode}
    end
end
return waiters
