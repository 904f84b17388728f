return {tostring(7.0), 9/3, 9/3 .. '', 7/2 .. '', string.format('%d', 2.9), math.pow(3, 3)}

return {tostring(2^53), tostring(2^52 + 1), tostring(1e14), tostring(1e14 - 1), tostring(1e15), tostring(-1e15)}

return {tostring(0.1 + 0.2), tostring(1/3), tostring(2/3), tostring(1e-4), tostring(1e-5), tostring(123.456e300)}

return {tostring(12345678901234.5), tostring(12345678901235.5), tostring(0.5), tostring(1.5), tostring(2.5)}

return {tostring(1/0), tostring(-1/0), tostring(0/0), tostring(-0.0)}

return {tostring(0), tostring(-0)}

return {tonumber('0x1F'), tonumber('0X10'), tonumber('1e2'), tonumber(' 7 '), tonumber('\t7\n'), tostring(tonumber('0x.8p1'))}

return {tostring(tonumber('')), tostring(tonumber(' ')), tostring(tonumber('7 7')), tostring(tonumber('7x')), tostring(tonumber('0x')), tostring(tonumber('1e')), tostring(tonumber('.')), tostring(tonumber('- 1'))}

return {tostring(tonumber('.25')), tostring(tonumber('4.')), tostring(tonumber('-.5')), tostring(tonumber('+3')), tostring(tonumber('infinity')), tostring(tonumber('NAN'))}

return {tostring(tonumber('1010', 2)), tostring(tonumber('zZ', 36)), tostring(tonumber('9', 9)), tostring(tonumber('-ff', 16)), tostring(tonumber('0x1f', 16)), tostring(tonumber(' 11 ', 2)), tostring(tonumber('1.5', 8))}

return tonumber('1', 1)

return tonumber('1', 37)

return tonumber({}, 16)

return {7 % 4, -7 % 4, 7 % -4, -7 % -4, tostring(5.5 % 2), tostring(-0.5 % 3), tostring(5 % 0), tostring(3 % math.huge)}

return {2^10, 2^-1 * 4, -2^2, 2^3^2, tostring(2^0.5), tostring((-8)^(1/3))}

return {'10' + 5, '3' * '4', 10 .. 20, '0x10' - 1, -'2', '6' / 2, ' 5 ' % 3}

return {1 < 2, 2 <= 2, 3 > 4, 4 >= 5, 1 == 1.0, 1 ~= 1, '1' == 1}

return {math.floor(3.7), math.floor(-3.2), math.ceil(3.2), math.ceil(-3.7), math.abs(-5), math.max(3, 9, 4), math.min(3, -9, 4)}

return {math.fmod(7, 3), math.fmod(-7, 3), math.mod(7, -3), math.sqrt(81), tostring(math.pi), tostring(math.huge), tostring(-math.huge)}

return {math.modf(3.75), tostring(select(2, math.modf(3.75))), tostring(select(2, math.modf(-3))), tostring(math.modf(-1/0))}

return {math.frexp(10), select(2, math.frexp(10)), math.frexp(0), tostring(math.frexp(0.3)), math.ldexp(3, 4)}

return {tostring(math.sin(1)), tostring(math.cos(1)), tostring(math.tan(1)), tostring(math.asin(1)), tostring(math.acos(0.5)), tostring(math.atan(1)), tostring(math.atan2(1, 2))}

return {tostring(math.exp(1)), tostring(math.log(10)), tostring(math.log10(1000)), tostring(math.deg(1)), tostring(math.rad(180)), tostring(math.sinh(1)), tostring(math.cosh(1)), tostring(math.tanh(1))}

math.randomseed(42) return {tostring(math.random()), math.random(6), math.random(10, 20), math.random(1000000), tostring(math.random())}

math.randomseed(-1) return {math.random(100), math.random(-5, 5)}

return math.random(0)

return math.random(5, 1)

return math.random(1, 2, 3)

return math.floor()

return math.floor('x')

return math.max()

return math.max(1, {})

return {bit.band(12, 10), bit.bor(12, 10), bit.bxor(12, 10), bit.bnot(5), bit.band(), 1}

return {bit.lshift(1, 31), bit.lshift(1, 33), bit.rshift(-1, 4), bit.arshift(-16, 2), bit.rol(0x12345678, 4), bit.ror(0x12345678, 4), bit.bswap(0x01020304)}

return {bit.tobit(2^32 + 7), bit.tobit(0xffffffff), bit.tobit(1.5), bit.tobit(2.5), bit.tobit(-1.5), bit.tohex(255), bit.tohex(255, 4), bit.tohex(-1, -4), bit.tohex(5, 0)}

return bit.band('x', 1)

return bit.bor(1, 'x', true)

return 3.99

return -3.99

return 1e18

return 2^63

return -2^63

return 1e300

return 0/0

return string.format('%.17g %.14g %g', 1.5e200, 1.25e-100, 1e10)

return {string.format('%o', 0/0), string.format('%x', 0/0), string.format('%X', -1e30), string.format('%x', 1e30), string.format('%u', 2^63)}
