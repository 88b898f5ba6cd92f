-- Checks and records a fencing token, and then runs commands.
-- KEYS[1]: the hash that stores the token.
-- ARGV: the token; 'reader' or 'writer'; then for each command, the number of its words, and those words.
-- Returns {'ok', responses}, {'stale', the newer token} or {'invalid', ''}.
-- Tokens are stored and returned as strings, because Lua formats a number with only 14 digits.
local token, is_reader = ARGV[1], ARGV[2] == 'reader'
local stored = redis.call('HMGET', KEYS[1], 'token', 'token:written')
local highest = stored[1] or '0'
if not highest:match('^%d+$') or tonumber(highest) >= 2 ^ 53 then
    return {'invalid', ''}
end

-- The second field is 'TOKEN WRITTEN'. It is outdated once a writer has changed the token, so writers can ignore it.
local written = (stored[2] or ''):match('^' .. highest .. ' (%d+)$') or highest
local limit = is_reader and written or highest
if tonumber(limit) > tonumber(token) then
    return {'stale', limit}
end
if tonumber(highest) < tonumber(token) then
    if is_reader then
        redis.call('HSET', KEYS[1], 'token', token, 'token:written', token .. ' ' .. written)
    else
        redis.call('HSET', KEYS[1], 'token', token)
    end
end

local responses, failure, index = {}, nil, 3
while index <= #ARGV and not failure do
    local last = index + tonumber(ARGV[index])
    local response = redis.pcall(unpack(ARGV, index + 1, last))
    failure = type(response) == 'table' and response.err and response
    responses[#responses + 1] = response
    index = last + 1
end

-- The commands may have deleted the hash. If they have replaced it with another type, this and all later calls fail.
if not is_reader and redis.call('HGET', KEYS[1], 'token') ~= token then
    redis.call('HSET', KEYS[1], 'token', token)
end
return failure or {'ok', responses}
