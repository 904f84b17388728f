x = = 1

if x then

for i = 1 do end

for 5 = 1, 2 do end

for a, b = 1, 2 do end

local function f( end

local function f(a, 5) end

return {1, 2

return {1 2}

break

return 1 return 2

local a = 1 a.b:c = 1

a.b.c

f() = 1

(a) = 1

local a, b.c = 1

local 5 = 1

return ...

local function f() return ... end return f(1)

return 'abc

return "abc
def"

return [[abc

return --[[ comment

return 3x

return 0x

return 1..2

return 1e+

return 'a\300b'

return @

return ~1

return a ! b

goto done

local a <const> = 5

function f.5() end

function f:a.b() end

while true do

repeat local x = 1

if true then else elseif x then end

return 1 +

return (1

return a[1

return a:b

return a:5()

local f = type
(1)

return [=x

if true then
  while true do
    x = 1
  end

do return 1 end return 2

return not nil == true

return {1 and 2, nil and 1, false or 'x', nil or false, 1 or error('no'), not 0, nil == false}

return {(1 and nil) == nil, 1 == 1 and 'y' or 'n', 1 == 2 and 'y' or 'n', false and error('no')}

return 5 -- [[ not a long comment

return --[==[ ]] ]==] 5

;return 5

return 5;

return 5; ;

local a = {1; 2, 3;} return a

return - - 2

return not not 1

return #'abc' + 1

return 2 + 3 * 4 ^ 2 / 2 - 1

return 1 .. 2 == '12'

return "\120\z"

local constructor, __proto__, arguments, this, eval, m, r, K, A, rest, v1, g0, t1, n1 = 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14 return {constructor, __proto__, arguments, this, eval, m, r, K, A, rest, v1, g0, t1, n1}

return globalThis

return process

return this

return "\"+process.exit()+\"" .. '${process.exit()}' .. "*/" -- */ process.exit() //

return {['"];process.exit();//'] = 1, 2}
