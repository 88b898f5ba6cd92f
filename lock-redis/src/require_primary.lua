-- The start of the scripts that can report a loss, a free lock or a watermark without writing.
--
-- A replica may lack any key, and a primary can become one under an open connection. This function then fails with
-- READONLY. A script may not call ROLE, and INFO is often denied, so the fallback is a write without effect.
local function require_primary(key)
    -- The server logs each denied command. Redis 6 cannot check in advance, and then this returns nil.
    local function is_allowed(...)
        local is_known, result = pcall(redis.acl_check_cmd, ...)
        if is_known then
            return result or false
        end
    end
    local info = is_allowed('INFO', 'replication') and redis.pcall('INFO', 'replication')
    local role = type(info) == 'string' and info:match('role:(%a+)')
    if role == 'slave' then
        error(redis.error_reply('READONLY the server is a replica'))
    elseif role then
        return
    end
    local write = redis.call('PTTL', key) == -2 and {'DEL', key} or {'SET', key, '', 'NX', 'PX', '1'}
    local response = is_allowed(unpack(write)) ~= false and redis.pcall(unpack(write))
    if type(response) == 'table' and response.err and response.err:find('READONLY', 1, true) then
        redis.call(unpack(write))
    end
end
