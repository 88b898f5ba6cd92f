-- Returns two elements for each key: its value, and its remaining time in ms. Follows require_primary.lua.
-- ARGV: optionally the command that reads a key, and how many bytes of a value to return. MGET skips a key of another
--     type, and GET fails.
local response = {}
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
    response[#response + 1] = value and value:sub(1, ARGV[2] or 65536)
    response[#response + 1] = redis.call('PTTL', key)
end
if missing then
    require_primary(missing)
end
return response
