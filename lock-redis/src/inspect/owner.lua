-- Returns the start of a lock's value, which names the owner. Other data in the lock's place can have 512 MB.
local held = redis.call('GET', KEYS[1])
return held and held:sub(1, 64)
