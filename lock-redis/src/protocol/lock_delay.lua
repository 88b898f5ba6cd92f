-- With lock_delay, the start of the scripts that grant. It fails with LOCKDELAY and the remaining time in ms until every
-- lease that the server may have lost has expired.
--
-- The marker is "<replication ID> <start of the delay in ms>". A flush deletes it, and every restart and promotion gives
-- the server a new ID. The run ID would miss a server that is demoted and then promoted again.
--
-- KEYS: last, the marker
-- ARGV: last, the delay in ms. Both are removed, for the rest of the script.
do
    local key, delay = table.remove(KEYS), tonumber(table.remove(ARGV))
    local info = redis.call('INFO', 'replication')
    -- This is faster than a pattern.
    local _, field_end = info:find('master_replid:', 1, true)
    if not field_end then
        return redis.error_reply('NOREPLID INFO replication omits master_replid')
    end
    local id = info:sub(field_end + 1, field_end + 40)
    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    local marker = redis.call('MGET', key)[1]
    local start = marker and marker:sub(1, 40) == id and tonumber(marker:sub(42))
    -- A start in the future means that the clock was set back. It would block locks for longer than the delay.
    if not start or start > now then
        start = now
        redis.call('SET', key, string.format('%s %.0f', id, now))
    end
    -- Both times are rounded down.
    if now <= start + delay then
        return redis.error_reply(string.format('LOCKDELAY %.0f', start + delay + 1 - now))
    end
end
