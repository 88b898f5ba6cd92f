-- Answers with the value of each key and with what is left of its life in ms: two of each. Follows require_primary.lua.
-- ARGV: optionally the command that reads a key. MGET skips a key of another type, and GET fails.
local answer = {}
local missing
for _, key in ipairs(KEYS) do
    local value = redis.call(ARGV[1] or 'GET', key)
    if type(value) == 'table' then
        value = value[1]
    end
    if not value then
        missing = key
    end
    -- Other data under the prefix can have 512 MB per key.
    answer[#answer + 1] = value and value:sub(1, 65536)
    answer[#answer + 1] = redis.call('PTTL', key)
end
if missing then
    require_primary(missing)
end
return answer
