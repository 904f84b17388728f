return "tab\tquote\"back\\slash\065\10end"

return 'it\'s' .. [[long
text]] .. [==[with ]] in it]==]

return [[
first newline goes]]

return {('AbC'):upper(), ('AbC'):lower(), ('ab'):rep(3), ('ab'):rep(0), ('ab'):rep(-1), ('abc'):reverse(), ('abc'):len(), #'a\0b'}

return {('abcdef'):sub(2), ('abcdef'):sub(2, 3), ('abcdef'):sub(-2), ('abcdef'):sub(-4, -3), ('abcdef'):sub(0), ('abcdef'):sub(5, 2), ('abcdef'):sub(10), ('abcdef'):sub(-100, 2)}

return {('abc'):byte(), ('abc'):byte(2), ('abc'):byte(-1), ('abc'):byte(1, -1)}

return {('abc'):byte(10), ('abc'):byte(0)}

return {('a'):byte(-3), ('abc'):byte(-5), ('abc'):byte(-5, -2)}

return string.char(72, 105, 0, 255)

return string.char()

return string.char(256)

return string.char(-1)

return {string.find('hello world', 'wor'), string.find('hello', 'l'), string.find('hello', 'xyz'), string.find('hello', '')}

return {string.find('a+b', '+', 1, true), string.find('a+b', '%+'), string.find('abcabc', 'b', 3), string.find('abcabc', 'b', -2), string.find('abc', '', 4), string.find('abc', '', 9)}

return {string.find('key=value', '(%w+)=(%w+)')}

return {string.match('2024-05-06', '(%d+)-(%d+)-(%d+)')}

return {string.match('  padded  ', '^%s*(.-)%s*$'), string.match('no digits', '%d+'), string.match('abc', '()b()')}

return {string.match('f(a(b)c)d', '%b()'), string.match('THE (quick) fox', '%f[%a]%a+'), string.match('aXb', '%u'), string.match('x123', '%D')}

return {string.match('[[x]]', '%[%[(.-)%]%]'), string.match('a]b', '[]]'), string.match('a-b', '[a%-]+'), string.match('a-b', '[%a-]+'), string.match('x^y', '[x^]+'), string.match('abc', '[^a]+')}

return {string.match('abab', '(ab)%1'), string.match('"it"', '(["\'])(.-)%1')}

return {string.match('\0a', '%z'), string.match('a1_', '%w+'), string.match('\127', '%c'), string.match('a b', '%S+ %S+'), string.match('!?', '%p+'), string.match('fG', '%x+')}

return string.gsub('hello world', 'o', '0')

return {string.gsub('hello', 'l', 'L', 1), string.gsub('hello', '', '-'), string.gsub('abc', '%w', '%0%0'), string.gsub('ab', '(a)(b)', '%2%1')}

return {string.gsub('$name is $age', '%$(%w+)', {name = 'Ann', age = 7}), string.gsub('abc', '%w', function(c) if c == 'b' then return 'X' end end)}

return {string.gsub('abc', 'b', '%%'), string.gsub('a,b,,c', ',', ';'), string.gsub('abc def', '^%w+', 'X'), string.gsub('x', 'x*', '-')}

local t = {} for k, v in string.gmatch('a=1, b=2', '(%w+)=(%w+)') do t[#t + 1] = k .. v end for w in ('one two'):gmatch('%a+') do t[#t + 1] = w end return t

return string.find('a', '[a')

return string.find('a', '%')

return string.find('a', '(a')

return string.find('a', 'a)')

return string.find('a', '%1')

return string.find('a', '%f')

return string.find('a', '%ba')

return string.gsub('abc', 'b', '%2')

return string.gsub('abc', 'b', function() return {} end)

return string.gsub('abc', 'b', true)

return {string.format('%5d|%-5d|%05d|%+d|% d', 42, 42, 42, 42, 42), string.format('%x|%X|%#x|%o|%u', 255, 255, 255, 8, 3)}

return {string.format('%.3f|%10.2f|%-10.2f|%+.1f', 3.14159, 2.5, 2.5, 1), string.format('%e|%.2e|%E', 12345.678, 0.00012, 1e100)}

return {string.format('%g|%g|%g|%G|%.3g|%.10g|%#g', 0.0001, 1e20, 100000, 1e-10, 1234.5, 0.1, 1)}

return {string.format('%s|%10s|%-10s|%.2s', 'abc', 'abc', 'abc', 'abc'), string.format('%c%c', 72, 105), string.format('%%')}

return string.format('%q', 'a "quoted"\nline\\ \0 \r end')

return {string.format('%d', -3.7), string.format('%d', '12'), string.format('%5.1f', 2.25), string.format('%.0f', 0.5), string.format('%.0f', 1.5), string.format('%.20f', 0.1), string.format('%x', -1)}

return string.format('%.14g %.17g %.1f', 0.1, 0.1, 0.05)

local s, r = 'a\0b', string.rep('x', 97) return {string.format('%s', s), string.format('%4s|%-4s|%.2s', s, s, s), string.format('%s', s .. r), string.format('%.9s', s .. r), string.format('%s', (s .. r):sub(1, 99))}

return string.format('%s %s', 1)

return string.format('%d', 'x')

return string.format('%s', true)

return string.format('%y', 1)

return string.format('%123d', 1)

local s = 'a\0b' return {string.find(s, '\0'), string.find(s, 'b\0'), string.find(s, 'b+\0'), string.match(s, 'a%z\0x'), string.gsub(s, '\0', '-')}

return string.gsub('a\0b', '[a\0]', '')

return {string.gsub('abc', 'b', '%'), string.gsub('abc', 'b', '%%')}

return string.format('%123y', 1)

return string.format('%#.0f|%#.0e|%#.0g|%#.1G|%+#.0f|%#06.0f|%#.2f|%#.0o|%#.0x', 2.4, 1234, 1e15, 1e15, 2^63, -7, 1, 0, 0)

return ('x'):rep()

return ('x'):nope()

return ('x').y.z

return string.rep()

return string.len()

return {1 .. 2, 'a' .. 1 .. 'b', 1.5 .. ''}

return {'a' < 'b', 'a' < 'B', 'Z' < 'a', 'ab' < 'abc', 'a\0b' < 'a\0c', '' < 'a', '10' < '9'}

local s = {} for i = 0, 255 do s[#s + 1] = string.char(i) end s = table.concat(s) return {#s, s, s:upper(), s:lower(), (s:gsub('%w', '')), (s:gsub('%p', '')), (s:gsub('%c', '')), (s:gsub('%s', '')), (s:gsub('%X', ''))}
