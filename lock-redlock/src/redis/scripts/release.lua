-- Deletes the lock if its value matches, notifies the waiters, and rejects delayed requests. Returns 1 if it deleted
-- the lock. Follows record.lua.
--
-- ARGV[2]: the pattern for the value
-- ARGV[3]: the token of the grant that ends: 0 for none, or '' for that of the value
-- ARGV[4]: the highest token of a proposal that may still be in flight
-- ARGV[5]: how far ahead of the server's time the fence may be raised, in microseconds
local matches = held and held:find(ARGV[2])
-- No reader's token is above the fence.
local stored_token = matches and (held == 'shared' and fence or tonumber(held:match('^%x+ (%d+) ')))
local granted = tonumber(ARGV[3]) or stored_token or 0
local proposed = math.max(granted, tonumber(ARGV[4]))
local new_fence = fence
if proposed > fence then
    local now = server_time()
    new_fence = math.max(fence, proposed > now + ARGV[5] and now or proposed)
end
local ended = read_ended()
local new_ended = granted <= new_fence and math.max(ended, granted) or ended
if matches then
    -- This comes first: a server that is out of memory allows SET only in a script that has already written.
    redis.call('DEL', KEYS[1])
    -- The lock is released even without the permission to publish.
    redis.pcall('PUBLISH', KEYS[1], '')
    write_fence(new_fence, new_ended, 'PX', retention)
elseif new_fence > fence or new_ended > ended then
    write_fence(new_fence, new_ended, unpack(held and is_unexpired() and {'KEEPTTL'} or {'PX', retention}))
else
    require_primary(KEYS[1])
end
return matches and 1 or 0
