-- Raises a watermark, and returns its value as a string. An invalid value is returned and left unchanged.
-- Follows require_primary.lua.
--
-- KEYS: the watermark
-- ARGV: the value to raise it to, which is 0 for a read, or nothing to delete it
if not ARGV[1] then
    redis.call('DEL', KEYS[1])
    return '0'
end
local value = redis.call('GET', KEYS[1]) or '0'
if ARGV[1] ~= '0' and value:find('^%d+$') then
    if tonumber(ARGV[1]) > tonumber(value) then
        value = ARGV[1]
    end
    -- This writes even if the value is unchanged: WAIT confirms only what this connection has written.
    redis.call('SET', KEYS[1], value)
else
    require_primary(KEYS[1])
end
return value:sub(1, 64)
