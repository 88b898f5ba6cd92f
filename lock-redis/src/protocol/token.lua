-- Reserves `count` fencing tokens. They exceed `above` and `highest`, the value of highest_key, and are at least the
-- server's time in microseconds. Returns the number before the first token, or nil and an error response.
-- Always format a token: concatenation yields 1.7959506998847e+15, and servers differ in how they convert an argument.
local function reserve_tokens(highest_key, highest, above, count)
    local time = redis.call('TIME')
    local base = math.max(time[1] * 1000000 + time[2] - 1, tonumber(highest) or 0, tonumber(above))
    if base + count >= 9007199254740992 then
        return nil, redis.error_reply(string.format('NOTOKEN fencing tokens are exhausted: cannot exceed %.0f', base))
    end
    redis.call('SET', highest_key, string.format('%.0f', base + count))
    return base
end
