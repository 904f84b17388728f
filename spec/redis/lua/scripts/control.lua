local a, b = 1 return {a, tostring(b)}

local a, b, c = (function() return 1, 2 end)() return {a, b, tostring(c)}

local a, b = 1, 2, 3 a, b = b, a return {a, b}

local i, t = 1, {} i, t[i] = i + 1, 20 return {i, t[1], tostring(t[2])}

local a, b, c = 0, (function() return 1, 2, 3 end)() a, b = (function() return 7 end)() return {a, tostring(b), c}

local t = {} t.a, t.b, t.c = (function() return 1, 2 end)() return {t.a, t.b, tostring(t.c)}

local x = 1 do local x = 2 end local x = x + 5 return x

local function f(...) return select('#', ...) end return {f(), f(nil), f(1, nil), f((f(1, 2))), f(f(), f())}

local function f(...) local a, b = ... return {a, tostring(b), ...} end return f(1, 2, 3)

local function f(...) return arg.n, arg[1] end return {f(7, 8)}

local function f(...) local x = ... return tostring(arg) end return f(1)

local t = {} for i = 3, 1, -1 do t[#t + 1] = i end for i = 1, 0 do t[#t + 1] = 'no' end for i = 1, 2, 0.25 do t[#t + 1] = tostring(i) end return t

local t = {} for i = 0.1, 1, 0.3 do t[#t + 1] = string.format('%.17g', i) end return t

for i = '1', '3' do if i == 2 then return i end end

local t = {} for i = 1, 3 do t[i] = function() i = i + 1 return i end end return {t[1](), t[1](), t[2](), t[3]()}

local t = {} for i = 1, 3 do local j = i i = 10 t[#t + 1] = j + i end return t

local t = {} for _, v in ipairs({1, 2, 3}) do t[#t + 1] = function() return v end end return {t[1](), t[2](), t[3]()}

local t, i = {}, 0 repeat local x = i i = i + 1 t[i] = function() return x end until x >= 2 return {t[1](), t[2](), t[3]()}

local i = 0 while true do i = i + 1 if i > 5 then break end end return i

local n = 0 for i = 1, 3 do for j = 1, 3 do if j == 2 then break end n = n + 1 end end return n

local n = 0 repeat n = n + 1 if n == 3 then break end until false return n

local function it(s, c) if c < s then return c + 1, c * 2, 'x' end end local t = {} for a, b, c in it, 3, 0 do t[#t + 1] = a t[#t + 1] = b t[#t + 1] = c end return t

local function f(n) if n == 0 then return 'done' end return f(n - 1) end return f(200)

local function fib(n) if n < 2 then return n end return fib(n - 1) + fib(n - 2) end return fib(15)

local t = {n = 0} function t.inc(by) t.n = t.n + by end function t:add(by) self.n = self.n + by end t.inc(2) t:add(3) return t.n

local a = 1 local function f() a = 5 return 1 end return a + f()

local s = 0 for i = 1, 100000 do s = s + i % 7 end return s

local function counter() local n = 0 return function() n = n + 1 return n end end local a, b = counter(), counter() return {a(), a(), b()}

if nil then return 1 elseif false then return 2 elseif 0 then return 3 else return 4 end

return 1, 2

return

local t = {} for i = 1, 5 do if i % 2 == 0 then t[#t + 1] = i end end return t
