local co = coroutine.create(function(a, b) local c = coroutine.yield(a + b) local d, e = coroutine.yield(c * 2) return d + e, 'end' end) return {coroutine.resume(co, 1, 2)} 

local co = coroutine.create(function(a, b) local c = coroutine.yield(a + b) local d, e = coroutine.yield(c * 2) return d + e, 'end' end) local r = {} for i = 1, 4 do for _, v in ipairs({coroutine.resume(co, i, 10)}) do r[#r + 1] = tostring(v) end r[#r + 1] = coroutine.status(co) end return r

local function range(n) return coroutine.wrap(function() for i = 1, n do coroutine.yield(i) end end) end local sum = 0 for i in range(10) do sum = sum + i end return sum

local function walk(t) if type(t) == 'table' then for _, v in ipairs(t) do walk(v) end else coroutine.yield(t) end end local r = {} for v in coroutine.wrap(function() walk({1, {2, {3, 4}}, 5}) end) do r[#r + 1] = v end return r

return {tostring(coroutine.running()), type(coroutine.create(function() end)), coroutine.status(coroutine.create(function() end))}

local co co = coroutine.create(function() return coroutine.status(co), coroutine.running() == co end) return {tostring(select(2, coroutine.resume(co))), coroutine.status(co)}

local a a = coroutine.create(function() local b = coroutine.create(function() return coroutine.status(a) end) return select(2, coroutine.resume(b)) end) return {select(2, coroutine.resume(a))}

local co = coroutine.create(function() error('x') end) local ok, e = coroutine.resume(co) return {tostring(ok), e, coroutine.status(co)}

local co = coroutine.create(function() error({err = 'y'}) end) local ok, e = coroutine.resume(co) return {tostring(ok), type(e), e.err}

local co = coroutine.create(function() local x = nil + 1 end) local ok, e = coroutine.resume(co) return {tostring(ok), e}

local co = coroutine.create(function() local t t.x = 1 end) local ok, e = coroutine.resume(co) return {tostring(ok), e}

local co = coroutine.create(function() return 1 end) coroutine.resume(co) local ok, e = coroutine.resume(co) return {tostring(ok), e}

local co co = coroutine.create(function() return coroutine.resume(co) end) return {select(2, coroutine.resume(co)) == false, select(3, coroutine.resume(co)), tostring(select(2, coroutine.resume(co)))}

local co co = coroutine.create(function() local ok, e = coroutine.resume(co) return e end) return {select(2, coroutine.resume(co))}

local a a = coroutine.create(function() local b = coroutine.create(function() local ok, e = coroutine.resume(a) return e end) return select(2, coroutine.resume(b)) end) return {select(2, coroutine.resume(a))}

coroutine.yield(1)

return {pcall(coroutine.yield, 1)}

local ok, e = pcall(coroutine.yield, 1) return {tostring(ok), e}

local ok, e = pcall(function() coroutine.yield(1) end) return {tostring(ok), e}

local co = coroutine.create(function() return pcall(function() coroutine.yield(1) end) end) local r = {coroutine.resume(co)} return {tostring(r[1]), tostring(r[2]), r[3]}

local co = coroutine.create(function() return pcall(coroutine.yield, 1) end) local r = {coroutine.resume(co)} return {tostring(r[1]), tostring(r[2]), r[3]}

local co = coroutine.create(function() local t = setmetatable({}, {__index = function(_, k) coroutine.yield(k) end}) return t.x end) local r = {coroutine.resume(co)} return {tostring(r[1]), r[2]}

local co = coroutine.create(function() local t = setmetatable({}, {__add = function(a, b) return coroutine.yield(b) end}) return t + 7 end) local r = {coroutine.resume(co)} return {tostring(r[1]), r[2]}

local co = coroutine.create(function() local t = setmetatable({}, {__call = function(_, k) return coroutine.yield(k) end}) return t(5) end) local r = {coroutine.resume(co)} local s = {coroutine.resume(co, 6)} return {tostring(r[1]), r[2], s[2]}

local co = coroutine.create(function() table.sort({3, 2, 1}, function(a, b) coroutine.yield(1) return a < b end) end) local r = {coroutine.resume(co)} return {tostring(r[1]), r[2]}

local co = coroutine.create(function() return ('abc'):gsub('.', function(c) coroutine.yield(c) end) end) local r = {coroutine.resume(co)} return {tostring(r[1]), r[2]}

local co = coroutine.create(function() for k in function(_, k) return coroutine.yield(k) end do end end) local r = {coroutine.resume(co)} return {tostring(r[1]), r[2]}

local f = coroutine.wrap(function() error('x') end) return f()

local f = coroutine.wrap(function() error('x') end) return {pcall(f)}

local f = coroutine.wrap(function() error('x') end) local ok, e = pcall(f) return e

local f = coroutine.wrap(function() error('x') end)
local ok, e = pcall(function()
  f()
end)
return e

local f = coroutine.wrap(function() error({err = 'z'}) end) local ok, e = pcall(f) return e

local f = coroutine.wrap(function() end) f() return f()

local f = coroutine.wrap(function() end) f() local ok, e = pcall(function() f() end) return e

local f f = coroutine.wrap(function() f() end) local ok, e = pcall(f) return e

return {pcall(coroutine.create)}

local ok, e = pcall(coroutine.create) return e

local ok, e = pcall(coroutine.create, 1) return e

local ok, e = pcall(coroutine.create, print or type) return e

local ok, e = pcall(function() return coroutine.create(type) end) return e

local ok, e = pcall(function() return coroutine.create(coroutine.yield) end) return e

local ok, e = pcall(function() return coroutine.wrap(coroutine.wrap(function() end)) end) return e

local ok, e = pcall(function() return coroutine.wrap('x') end) return e

local ok, e = pcall(function() return coroutine.resume('x') end) return e

local ok, e = pcall(function() return coroutine.resume() end) return e

local ok, e = pcall(function() return coroutine.status(1) end) return e

local co = coroutine.create(function(...) return select('#', ...), select('#', coroutine.yield(...)) end) local r = {coroutine.resume(co)} local s = {coroutine.resume(co, nil, nil)} return {#r, s[2], s[3]}

local co = coroutine.create(function(...) return ... end) return {coroutine.resume(co, 1, 2, 3)}

local co = coroutine.wrap(function() for i = 1, 3 do redis.call('set', 'k', i) coroutine.yield(redis.call('get', 'k')) end return 'done' end) return {co(), co(), co(), co()}

local co = coroutine.create(function() redis.call('nonsense') end) local ok, e = coroutine.resume(co) return {tostring(ok), type(e), type(e) == 'table' and e.err or e}

local co = coroutine.create(function() return redis.pcall('nonsense') end) local ok, e = coroutine.resume(co) return e

local f = coroutine.wrap(function() redis.call('nonsense') end) f()

local function deep(n) if n == 0 then return coroutine.yield('bottom') end return (deep(n - 1)) end local f = coroutine.wrap(deep) return {f(100), f('up')}

local function gen(n) return coroutine.wrap(function() for i = 2, n do coroutine.yield(i) end end) end local function filter(p, g) return coroutine.wrap(function() while true do local n = g() if n == nil then return end if math.fmod(n, p) ~= 0 then coroutine.yield(n) end end end) end local x, r = gen(60), {} while true do local n = x() if n == nil then break end r[#r + 1] = n x = filter(n, x) end return r

local function nest(n) local ok, e = coroutine.resume(coroutine.create(function() return nest(n + 1) end)) if ok then return e end return n .. ' ' .. tostring(e) end local r = nest(1) return r:gsub('%d+', 'N')

local co = coroutine.create(function() local a = {coroutine.yield(1)} local b = #a coroutine.yield(b) return a[2] end) local r = {} r[1] = select(2, coroutine.resume(co)) r[2] = select(2, coroutine.resume(co, 'x', 'y')) r[3] = select(2, coroutine.resume(co)) return r

local co = coroutine.create(function() local t = {coroutine.yield(1), coroutine.yield(2), k = coroutine.yield(3)} return #t .. t.k end) local r = {} for i = 1, 4 do r[i] = select(2, coroutine.resume(co, i)) end return r

local co = coroutine.create(function() local x = coroutine.yield(1) + coroutine.yield(2) * 2 return x .. '' .. (coroutine.yield(3) or 'n') end) local r = {} for i = 1, 4 do r[i] = select(2, coroutine.resume(co, i)) end return r

local co = coroutine.create(function() if coroutine.yield(1) and not coroutine.yield(2) then return 'no' end return 'yes' end) local r = {} for i = 1, 3 do r[i] = select(2, coroutine.resume(co, true)) end return r

local o = {v = 3} function o:get(a) return coroutine.yield(self.v + a) end local co = coroutine.wrap(function() return o:get(4) end) return {co(), co('back')}

local co = coroutine.wrap(function() return loadstring('local y = ... return y(8)')(coroutine.yield) end) return {co(), co(9)}

local ok, e = xpcall(function() coroutine.yield() end, function(m) return 'h:' .. m end) return e

local co = coroutine.create(function() error('deep', 2) end) local ok, e = coroutine.resume(co) return e

local co = coroutine.create(function() local function f() error('deep', 3) end f() end) local ok, e = coroutine.resume(co) return e

local co = coroutine.create(function() local function f() error('deep', 2) end f() end) local ok, e = coroutine.resume(co) return e

local co = coroutine.create(function() end) return cjson.encode({co})

local co = coroutine.create(function() end) local t = {[co] = 1} return {t[co], tostring(co):sub(1, 8), co == co, co}

local co = coroutine.create(function() end) return co

local co = coroutine.create(function() end) return co + 1

local co = coroutine.create(function() end) return co()

local co = coroutine.create(function() end) return co < co

local co = coroutine.create(function() end) return co.x
