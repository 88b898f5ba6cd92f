-- Answers with the value of each key and with what is left of its life in ms: two of each.
local answer = {}
for _, key in ipairs(KEYS) do
    local value = redis.call('GET', key)
    -- Other data under the prefix can have 512 MB per key.
    answer[#answer + 1] = value and value:sub(1, 65536)
    answer[#answer + 1] = redis.call('PTTL', key)
end
return answer
