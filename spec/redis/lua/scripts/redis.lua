return {KEYS[1], ARGV[1], ARGV[2], tostring(KEYS[2]), #KEYS, #ARGV}

KEYS[1] = 'changed' return KEYS[1]

return redis.call('set', 'k', 'v')

return {redis.call('set', 'k', 'v').ok, redis.call('get', 'k'), redis.call('get', 'nothing')}

return redis.call('get', 'nothing')

return {redis.call('incr', 'n'), redis.call('incr', 'n') + 1, redis.call('get', 'n')}

redis.call('set', 'k', 'text')
return redis.call('incr', 'k')

redis.call('set', 'k', 'text') return redis.pcall('incr', 'k')

redis.call('set', 'k', 'text') return redis.pcall('incr', 'k').err

redis.call('set', 'k', 'text') return {pcall(redis.call, 'incr', 'k')}

redis.call('set', 'k', 'text') return cjson.encode(redis.pcall('incr', 'k'))

return cjson.encode({redis.pcall('nosuch'), redis.error_reply('a b'), redis.pcall()})

redis.call('set', 'k', 'text') local ok, e = pcall(redis.call, 'incr', 'k') error(e)

return redis.call('nosuch')

return redis.call('get')

return redis.call()

return redis.pcall()

return redis.call('echo', {})

return redis.pcall('echo', nil)

return redis.call('echo', true)

return {redis.call('echo', 3), redis.call('echo', 3.5), redis.call('echo', 0.1), redis.call('echo', 1e16), redis.call('echo', 1e17), redis.call('echo', 1e20), redis.call('echo', 2^53 + 2)}

return redis.call('echo', 'a\0b\255')

return redis.error_reply('CODE message')

return redis.error_reply('-CODE message')

return redis.error_reply('word')

return redis.error_reply('')

return redis.error_reply('two\nlines here')

return redis.error_reply()

return redis.error_reply(5)

return redis.status_reply('FINE')

return redis.status_reply({})

return {redis.error_reply('A b'), redis.status_reply('ok')}

return {err = 'CODE message'}

return {ok = 'fine'}

return {err = 5}

return {double = 1.5}

return {map = {a = 1}}

return {set = {a = true}}

return {verbatim_string = {string = 'text', format = 'txt'}}

return {map = {a = {1, {2}, {ok = 'x'}}}}

return {redis.sha1hex(''), redis.sha1hex('abc'), redis.sha1hex(12), redis.sha1hex({})}

return redis.sha1hex()

return {true, false, 'x', {1, {2}}, 3.9}

return {1, nil, 3}

return true

return false

return nil

return function() end

redis.setresp(3) return true

redis.setresp(3) return {true, false}

redis.setresp(3) return type(redis.call('get', 'nothing'))

return redis.setresp(4)

return redis.setresp()

return redis.log(redis.LOG_DEBUG, 'a message')

return redis.log(1)

return redis.log('x', 'y')

return redis.log(9, 'y')

return {redis.replicate_commands(), redis.set_repl(redis.REPL_ALL), 1}

return redis.set_repl(99)

return {tostring(redis.breakpoint()), redis.REDIS_VERSION, redis.REDIS_VERSION_NUM, redis.LOG_WARNING, redis.REPL_NONE}

return redis.acl_check_cmd('get', 'k')

return redis.acl_check_cmd()

x = 1

function x() end

_G.x = 1

redis.x = 1

string.x = 1

rawset(_G, 'x', 1)

setmetatable(_G, {})

table.insert(redis, 1)

getmetatable('').__index = 1

return os

return io

return require

return print

return tostring(redis.nosuch)

return {loadstring('return 1 + 1')(), loadstring('return ...')(5), loadstring('return KEYS[1]')()}

return {loadstring('x x')}

return {select(2, loadstring('x x'))}

return {select(2, loadstring('x x', '=name'))}

return {select(2, loadstring('x x', '@a file'))}

loadstring('error("inner")')()

loadstring('\n\nerror("inner")', '@other')()

local n = 0 return load(function() n = n + 1 if n == 1 then return 'return 7' end end)()

#!lua
return 1

#!lua flags=no-writes
error('on line two')

#!lua flags=allow-stale,no-cluster
return 1

#!lua flags=nosuch
return 1

#!lua name=x
return 1

#!luajit
return 1

#!lua
