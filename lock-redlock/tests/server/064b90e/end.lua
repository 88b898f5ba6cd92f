-- The script of release 064b90e, without its comments.
local found = redis.call('MGET', unpack(KEYS))
local held, fence = found[1], tonumber(found[2]) or 0
local last = tonumber(ARGV[2])
local fits = held and held:find(ARGV[1])
local token = fits and tonumber(held:match('^%x+ (%d+) ')) or 0
if ARGV[4] and token > last then
    fits = false
end
last = last or token
if last > fence then
    local time = redis.call('TIME')
    last = math.min(last, time[1] * 1000000 + time[2] + ARGV[3])
    if last > fence then
        redis.call('SET', KEYS[2], string.format('%.0f', last), 'PX', 86400000)
    end
end
if fits then
    redis.call('DEL', KEYS[1])
    redis.pcall('PUBLISH', KEYS[1], '')
end
return fits and 1 or 0
