-- Returns a row for each holder: its value, its remaining time in ms, and 1 for a reader. Follows require_primary.lua
-- and readers.lua.
--
-- KEYS: the lock, the readers
local held = redis.call('GET', KEYS[1])
local found = {}
open_readers(KEYS[1], KEYS[2], held).each(function(owner, grant, left)
    if grant then
        found[#found + 1] = {owner .. ' ' .. grant, left, 1}
    end
end)
if held and #found == 0 then
    return {{held:sub(1, 65536), redis.call('PTTL', KEYS[1]), 0}}
elseif not held then
    require_primary(KEYS[1])
end
return found
