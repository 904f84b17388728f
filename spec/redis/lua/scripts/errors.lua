error('plain')

error('without position', 0)

error({err = 'CODE from a table'})

error({err = 5})

error()

error(5)

error(true)

error('at the caller', 2)


local function f() error('deep', 2) end
local function g()
  f()
end
g()

local function f() error('deep', 2) end local function g() return f() end g()

local function f() error('deep', 3) end local function g() return f() end g()

return {pcall(error, 'x')}

return {pcall(error)}

return {pcall(error, {1, 2})}

return {pcall(error, {err = 'text'})}

return {pcall(function() error('x') end)}

return {pcall(function() error('x', 2) end)}

return {pcall(function(...) return ... end, 1, 2, 3)}

return {pcall(pcall, error, 'x')}

return {pcall(nil)}

return {pcall()}

return {pcall(string.rep)}

return {xpcall(function() error('a') end, function(e) return 'handled: ' .. e end)}

return {xpcall(function() return 1, 2 end, error)}

return xpcall(error)

return {xpcall(function() error('a') end, function() error('b') end)}

return {xpcall(function() error('a', 0) end, function(e) if e == 'a' then error('b', 0) end return e end)}

return select('#all', 1, 2)

return {pcall(function() local x = nil return x.y end)}

local x return x.y

local x = {} return x.y.z

local x = {} x.y.z = 1

local x = {} local k = 'a' return x[k].b

local x = {} x.f()

local x = {} x:f()

local x = 5 x()

local x = 5 local function f() return x.y end return f()

x()

return y

return _G.y

return _G[{}]

return (nil)()

return ({})()

return (1).x

return 1 + nil

return {} + 1

return 'a' + 1

local t = {} return t.a + 1

local t = {} return 2 * t

local t = {} return -t.x

return #5

return 1 .. {}

local t = {} return 'a' .. t.b .. 'c'

local t = {} return 1 .. 2 .. t .. 3

return nil .. 'a'

return 1 < '2'

return {} < {}

return {} < 1

return 1 > {}

return nil >= 1

return type < type

local t = {
  a = 1,
  b = nil + 1
}

return 1 +
  2 +
  {}

local function f()
  return 1 + {}
end

return f()

for i = 'a', 2 do end

for i = 1, {} do end

for i = 1, 2, {} do end

for k in 5 do end

for k in nil do end

for k in string.rep do end

for k in pairs(nil) do end

for k in ipairs() do end

return string.gsub('abc', 'b', error)

local t = setmetatable({}, {__index = string.rep}) return t.x

return type()

return tostring()

return tonumber()

return ipairs()

return select('x')

return select(0, 1)

return rawset({}, 1)

return rawget({})

return rawequal(1)

return getmetatable()

return setmetatable(1, {})

return {assert(1, 2), pcall(assert, false), pcall(assert, nil, 'message'), pcall(assert)}

assert(false)

assert(nil, 'with a message')

return {pcall(error, setmetatable({}, {__index = function(_, k) return k .. ' through a metatable' end}))}
