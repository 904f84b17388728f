return {cjson.encode({1, 2, 3}), cjson.encode({}), cjson.encode({a = 1}), cjson.encode('text'), cjson.encode(1.5), cjson.encode(true), cjson.encode(nil)}

return cjson.encode('quote " slash / back \\ control \1\10\127 high \200')

return {cjson.encode(1e20), cjson.encode(0.1), cjson.encode(12345678901234567), cjson.encode(-0.5), cjson.encode(100)}

return {cjson.encode({1, nil, 3}), cjson.encode({[1] = 1, [2] = 2, [4] = 4}), cjson.encode({[1.5] = 1}), cjson.encode({{}, {{}}}), cjson.encode(cjson.null), cjson.encode({cjson.null})}

return cjson.encode({[100] = 1})

return cjson.encode({[true] = 1})

return cjson.encode(function() end)

return cjson.encode({a = function() end})

return cjson.encode(1/0)

return cjson.encode()

local t = {} t.a = t return cjson.encode(t)

local t = cjson.decode('{"a": [1, 2.5, "x\\u00e9\\n\\ud83d\\ude00", null, true, {"b": {}}], "c": -1e3}') return {t.a[1], tostring(t.a[2]), t.a[3], tostring(t.a[4] == cjson.null), t.a[5], #t.a, t.c}

return {cjson.decode('[1, [2, []]]'), cjson.decode('"x"'), cjson.decode(' 5 '), cjson.decode('true'), tostring(cjson.decode('null'))}

return cjson.decode('[1, 2')

return cjson.decode('{"a" 1}')

return cjson.decode('{a: 1}')

return cjson.decode('{"a": 1,}')

return cjson.decode('[1 2]')

return cjson.decode('[1, ]')

return cjson.decode('')

return cjson.decode('nope')

return cjson.decode('"open')

return cjson.decode('"a\\qb"')

return cjson.decode('"\\ud800x"')

return cjson.decode('1 2')

return cjson.decode('[1]]')

return cjson.decode({})

return cjson.decode()

return cjson.decode(('['):rep(1001))

cjson.encode_max_depth(2) local r = {pcall(cjson.encode, {{{1}}})} cjson.encode_max_depth(1000) return r

return {cjson.encode_number_precision(), cjson.decode_max_depth(), tostring(cjson.encode_invalid_numbers()), cjson._NAME, cjson._VERSION}

local r, texts = {}, {'nan', '-inf', '0x10', '01', '-0', '+1', '1', 'Infinity', 'x'} cjson.decode_invalid_numbers(false) for i, text in ipairs(texts) do r[i] = {pcall(cjson.decode, '[' .. text .. ']')} end cjson.decode_invalid_numbers(true) return r

return cjson.encode_max_depth(0)

return cjson.encode_number_precision(99)

local json = cjson.new() json.encode_max_depth(1) return {pcall(json.encode, {{1}}), cjson.encode({{1}})}

return cmsgpack.pack(0, 1, 127, 128, 255, 256, 65535, 65536, 2^32 - 1, 2^32, 2^53)

return cmsgpack.pack(-1, -32, -33, -128, -129, -32768, -32769, -2^31, -2^31 - 1)

return cmsgpack.pack(1.5, 0.1, 1/0, 0/0, 2^63, 2^64, -2^63, 1e300)

return cmsgpack.pack('', 'a', ('x'):rep(31), ('x'):rep(32), true, false, nil, cjson.null, type)

return {#cmsgpack.pack(('x'):rep(255)), #cmsgpack.pack(('x'):rep(256)), #cmsgpack.pack(('x'):rep(65536))}

return cmsgpack.pack({}, {1, 2}, {a = 1}, {[1] = 1, [3] = 3}, {1, {2, {3}}}, {1, nil, 3})

local t = {} t[1] = t return cmsgpack.pack(t)

return {cmsgpack.unpack(cmsgpack.pack(1, -1, 200, 70000, -70000, 2^40, -2^40, 1.5, 'text', true, false))}

return {cmsgpack.unpack(cmsgpack.pack({1, {2, 'x'}}, {a = {b = 5}}).a or cmsgpack.pack({1, 2}))}

return {cmsgpack.unpack_one('\1\2\3'), cmsgpack.unpack_one('\1\2\3', 2), cmsgpack.unpack_limit('\1\2\3', 2), cmsgpack.unpack_limit('\1\2\3', 2, 1)}

return cmsgpack.unpack_one('\1\2\3', 4)

return cmsgpack.unpack_one('\1\2\3', -1)

return cmsgpack.unpack('\193')

return cmsgpack.unpack('\217')

return cmsgpack.unpack('\129\192\1')

return cmsgpack.unpack({})

return cmsgpack.pack()

return {struct.pack('>I2', 513), struct.pack('<i4', -2), struct.pack('bBhH', 1, 2, 3, 4), struct.pack('>d', 1.5), struct.pack('f', 0.1), struct.pack('lLT', 1, 2, 3)}

return {struct.pack('s', 'abc'), struct.pack('c2', 'abc'), struct.pack('c0', 'abc'), struct.pack('Bc0', 3, 'abc'), struct.pack('bxxb', 1, 2), struct.pack('c', 'abc')}

return {struct.pack('!bi', 1, 2), struct.pack('!2bi', 1, 2), struct.pack('>!4 b i4', 1, 2), struct.size('!bd'), struct.size('!4c5i'), struct.size('bhi')}

return {struct.unpack('>I2', '\2\1'), struct.unpack('<i4', '\254\255\255\255'), struct.unpack('>I2bs', '\2\1\255abc\0d')}

return {struct.unpack('Bc0', '\3abcd'), struct.unpack('c2', 'abcd', 2), tostring(struct.unpack('>d', struct.pack('>d', 0.1))), tostring(struct.unpack('f', struct.pack('f', 0.1)))}

return struct.unpack('I4', 'ab')

return struct.unpack('I4', 'abcd', 0)

return struct.unpack('I4', 'abcd', -1)

return bit.tohex(5, nil)

return struct.unpack('s', 'abc')

return struct.unpack('c0', 'abc')

return struct.pack('z', 1)

return struct.pack('i', 'x')

return struct.pack('i33', 1)

return struct.pack('!3i', 1)

return struct.pack('c5', 'abc')

return struct.size('s')

return {select(2, pcall(struct.pack, 'i')), select(2, pcall(struct.pack, 'ii', 1)), select(2, pcall(struct.pack, 'sc0', 'x'))}

return struct.pack('iii', 1)
