return {#{}, #{1, 2, 3}, #{1, nil, 3}, #{nil, nil, 3}, #{1, nil}, #{nil, 2, nil}, #{n = 1}}

local t = {} for i = 1, 10 do t[i] = i end t[10] = nil t[9] = nil return {#t, t}

local t = {1, 2, 3} t[#t + 1] = 4 t[2] = nil return {#t, t[4], tostring(t[2])}

return {1, 2, x = 3, [4] = 4, [3] = 'three'}

return {[1] = 'a', 'b', [2] = 'c'}

local t = {[1] = 'a', [2] = 'b', [1] = 'c', x = 1, x = 2, [-1] = 3, [-1] = 4, [2] = nil} return {t[1], tostring(t[2]), t.x, t[-1], #t}

return {cjson.encode({[1] = {}, [-1] = true, [3] = {}}), cjson.encode({[1] = 1, [100] = 2, a = 3}), cjson.encode({'x', [2] = 'y', [3] = 'z', [-1] = 0})}

local function f() return 1, 2, 3 end return {{f()}, {f(), f()}, {f(), (f())}, {(f())}, {f(), 9}}

local t = {} t.x = 1 t['y z'] = 2 t[1.5] = 3 t[-1] = 4 t[0] = 5 t[true] = 6 return {t.x, t['y z'], t[1.5], t[-1], t[0], t[true], #t}

local t = {} t[{}] = 1 t[t] = 2 return {t[t], tostring(t[{}])}

local t = {} t[nil] = 1

local t = {} t[0/0] = 1

local t = {} return {tostring(t[nil]), tostring(t[0/0])}

local t = {} t.constructor = 1 t.__proto__ = 2 t.length = 3 return {t.constructor, t.__proto__, t.length, tostring(t.toString), #t}

local t = {} t[3] = 3 t[2] = 2 t[1] = 1 t[4] = 4 return {#t, t}

local t = {10, 20, 30} local s = 0 for k, v in pairs(t) do s = s + k * v end for i, v in ipairs({1, 2, nil, 4}) do s = s + v end return s

local t = {a = 1, b = 2, c = 3} local n = 0 for k, v in pairs(t) do n = n + v t[k] = nil end return {n, tostring(next(t))}

return {next({}), 1}

return {next({7})}

return {next({7, 8}, 1)}

return next({}, 'x')

return next(5)

local t = {3, 1, 2} table.sort(t) return t

local t = {'b', 'c', 'a'} table.sort(t, function(a, b) return a > b end) return t

local t = {} for i = 1, 60 do t[i] = {k = i * 7 % 5, i = i} end table.sort(t, function(a, b) return a.k < b.k end) local r = {} for i, v in ipairs(t) do r[i] = v.i end return r

local n = 0 local t = {} for i = 1, 100 do t[i] = i * 7919 % 101 end table.sort(t, function(a, b) n = n + 1 return a < b end) return {n, t}

local t = {1, 'x', 2} table.sort(t)

local t = {3, 1, 2, 5, 4, 9, 8, 7, 6} table.sort(t, function() return true end) return t

table.sort({3, 2, 1}, error)

local t = {1, 2, 3} table.insert(t, 4) table.insert(t, 1, 0) table.insert(t, 3, 'x') return t

local t = {1, 2, 3} return {table.remove(t), table.remove(t, 1), t, tostring(table.remove({})), #t}

local t = {1, 2, 3, 4, 5} table.remove(t, 2) table.insert(t, 2, 'y') table.remove(t) table.remove(t) return {#t, t}

local t = {} table.insert(t, 5, 'far') return {#t, t[5]}

table.insert({}, 1, 2, 3)

table.insert({})

table.insert(nil, 1)

table.insert({1}, 'x', 2)

return {table.concat({1, 2, 3}), table.concat({1, 2, 3}, ', '), table.concat({1, 2, 3}, '-', 2), table.concat({1, 2, 3}, '-', 2, 2), table.concat({}, 'x'), table.concat({'a', 1.5, 'b'}, '')}

return table.concat({1, {}, 3})

return table.concat({1, nil, 3}, ',', 1, 3)

return {unpack({1, 2, 3})}

return {unpack({1, 2, 3}, 2), unpack({1, 2, 3}, 2, 3)}

return {select('#', unpack({}, 1, 3)), select('#', unpack({})), select('#', unpack({1, nil, 3}))}

return unpack({}, 1, 1e7)

return {table.getn({1, 2}), table.maxn({1, 2, [10] = 3, [2.5] = 1}), table.foreach({a = 5}, function(k, v) return k .. v end), table.foreachi({7, 8}, function(i, v) if v == 8 then return i end end)}

table.setn({}, 1)

local t = setmetatable({}, {__index = function(t, k) return k .. '!' end}) return {t.x, t[1], tostring(rawget(t, 'x'))}

local t = setmetatable({}, {__index = {a = 1, b = {c = 2}}}) return {t.a, t.b.c, tostring(t.z)}

local log = {} local t = setmetatable({}, {__newindex = function(t, k, v) rawset(t, k, v * 2) end}) t.a = 1 t.a = 5 t.b = 2 return {t.a, t.b}

local store = {} local t = setmetatable({}, {__newindex = store}) t.a = 1 return {tostring(rawget(t, 'a')), store.a}

local mt = {__add = function(a, b) return 'add' end, __sub = function() return 'sub' end, __mul = function() return 'mul' end, __div = function() return 'div' end, __mod = function() return 'mod' end, __pow = function() return 'pow' end, __unm = function() return 'unm' end, __concat = function() return 'concat' end} local t = setmetatable({}, mt) return {t + 1, 1 + t, t - 1, t * 1, t / 1, t % 1, t ^ 1, -t, t .. 'x', 'x' .. t, 1 .. t}

local mt = {__eq = function() return true end, __lt = function() return true end, __le = function() return false end} local a, b = setmetatable({}, mt), setmetatable({}, mt) return {a == b, a ~= b, a < b, a <= b, a > b, a >= b, a == 1}

local mt = {__lt = function(a, b) return a.v < b.v end} local a, b = setmetatable({v = 1}, mt), setmetatable({v = 2}, mt) return {a < b, a <= b, b <= a}

local t = setmetatable({}, {__call = function(self, a, b) return a + b end, __tostring = function() return 'shown' end, __len = function() return 9 end}) return {t(1, 2), tostring(t), #t}

local t = setmetatable({}, {__metatable = 'locked'}) return {getmetatable(t), pcall(setmetatable, t, {})}

return setmetatable({}, 5)

return {type(getmetatable('')), type(getmetatable('').__index), tostring(getmetatable({})), tostring(getmetatable(5))}

local t = {} t.__index = t setmetatable(t, t) return t.x

local t = {one = 1, two = 2, three = 3, four = 4, five = 5} local r = {} for k, v in pairs(t) do r[#r + 1] = k .. v end return r

local t = {} for w in ('the order in which keys come out of a table depends on their hashes'):gmatch('%a+') do t[w] = #w end return cjson.encode(t)

local t = {} for i = 1, 40 do t['key:' .. i] = i end for i = 1, 40, 3 do t['key:' .. i] = nil end for i = 100, 110 do t['key:' .. i] = i end local r = {} for k in pairs(t) do r[#r + 1] = k end return r

local t = {1, 2, 3, x = 1} t[5] = 5 t[4] = 4 t.y = 2 t[1.5] = 3 t[-1] = 4 t[true] = 5 t[10] = 6 local r = {#t} for k, v in pairs(t) do r[#r + 1] = tostring(k) .. '=' .. v end return r

local t = {} for i = 20, 1, -1 do t[i] = i end local r = {#t} for k in pairs(t) do r[#r + 1] = k end return r

local t = {} t[1], t[2], t[4], t[8], t[16] = 1, 2, 4, 8, 16 return {#t, cmsgpack.pack(t)}

local t = {1, 2, 3, 4, 5, 6, 7, 8} t[4] = nil local a = #t t[8] = nil local b = #t t[6], t[7] = nil, nil return {a, b, #t}

local t = cjson.decode('{"name": "x", "id": 1, "tags": [1, 2], "nested": {"b": 1, "a": 2}, "last": null}') return {cjson.encode(t), cmsgpack.pack(t)}

local t = {5, 'x', 7, a = 3} t.a = nil t[4] = 7 t.a = nil t[4] = nil t[2] = nil return {#t}

local t = cjson.decode('[1, 2, 3]') t[2] = nil local n = #t t[4] = 4 local r = {n, #t} for k in pairs(t) do r[#r + 1] = k end return r

ARGV[3], ARGV[4], ARGV[5] = 'c', 'd', 'e' ARGV[4] = nil return #ARGV
