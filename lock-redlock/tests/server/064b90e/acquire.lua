-- The script of release 064b90e, without its comments.
local found = redis.call('MGET', unpack(KEYS))
local held, fence = found[1], tonumber(found[2]) or 0
local owner, token, ttl = ARGV[1] .. ' ', tonumber(ARGV[2]), tonumber(ARGV[3])
if ttl > 60000 then
    return redis.error_reply('TOOLONG a lease has 60 s at most')
end
if held then
    local left = redis.call('PTTL', KEYS[1])
    local grant = owner .. ARGV[2] .. ' '
    if held:sub(1, #grant) == grant then
        if left < ttl then
            redis.call('PEXPIRE', KEYS[1], ttl)
            left = ttl
        end
        return left
    end
    if #KEYS == 1 or held:sub(1, #owner) ~= owner then
        return {held, left}
    end
    ttl = math.max(left, ttl)
elseif #KEYS == 1 then
    return {}
end
if token <= fence then
    return {'below', string.format('%.0f', fence)}
end
if ARGV[5] then
    local time = redis.call('TIME')
    local now = time[1] * 1000000 + time[2]
    if math.abs(token - now) > tonumber(ARGV[5]) then
        return {'time', string.format('%.0f', now)}
    end
end
redis.call('SET', KEYS[2], ARGV[2], 'PX', 86400000)
held = owner .. ARGV[2] .. ' ' .. ARGV[4]
if found[1] then
    redis.call('SET', KEYS[1], held, 'PX', ttl)
elseif not redis.call('SET', KEYS[1], held, 'NX', 'PX', ttl) then
    return redis.call('GET', KEYS[1])
end
return ttl
