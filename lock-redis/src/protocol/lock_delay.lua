-- With lock_delay, the start of the scripts that grant. It fails with LOCKDELAY and the remaining time in ms until
-- every lease that the server may have lost has expired.
--
-- The marker is "<run ID> <replication ID> <start of the delay in ms>", and a flush deletes it. The run ID alone would
-- miss a server that is demoted and promoted again. The replication ID alone would miss a cluster's replica that loads
-- it from a snapshot, and is promoted before it has found its primary.
--
-- KEYS: last, the marker
-- ARGV: last, the delay in ms, and 1 if the run ID need not be compared. These are removed for the rest of the script.
do
    local key, is_same_run = table.remove(KEYS), table.remove(ARGV) == '1'
    local delay = tonumber(table.remove(ARGV))
    -- Redis 6 returns only one section per call, and a plain search is faster than a pattern.
    local function read_id(section, field)
        local info = redis.call('INFO', section)
        local _, field_end = info:find(field, 1, true)
        return field_end and info:sub(field_end + 1, field_end + 40)
    end
    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    local marker = redis.call('MGET', key)[1] or ''
    local replication_id = read_id('replication', 'master_replid:')
    local start = marker:sub(42, 81) == replication_id and tonumber(marker:sub(83))
    -- A start in the future means that the clock was set back. It would block locks for longer than the delay.
    local is_valid = start and start <= now
    if not (is_valid and is_same_run) then
        local run_id = read_id('server', 'run_id:')
        if not run_id or not replication_id then
            return redis.error_reply('NOID INFO omits run_id or master_replid')
        elseif not is_valid or marker:sub(1, 40) ~= run_id then
            start = now
            redis.call('SET', key, string.format('%s %s %.0f', run_id, replication_id, now))
        end
    end
    -- Both times are rounded down.
    if now <= start + delay then
        return redis.error_reply(string.format('LOCKDELAY %.0f', start + delay + 1 - now))
    end
end
