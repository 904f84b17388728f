local a=1 local function g() a=5 return 1 end local function f() return a+g() end return f()

local a=1 local function g() a=5 return 1 end local function f() return a==g() end return tostring(f())

local n=0 local t={} local function add() n=n+1 return 'v' end t[n]=add() return {tostring(t[0]),tostring(t[1])}

local n=0 local t={} local function add() n=n+1 return 'v' end local function f() t[n]=add() end f() return {tostring(t[0]),tostring(t[1])}

local t={'a'} local u=t local function g() t={'b'} return 1 end return t[g()]

local t={'a'} local function g() t={'b'} return 1 end local function f() return t[g()] end return f()

local t={'a'} local u=t local function g() t={'b'} return 1 end t.x=g() return {tostring(u.x),tostring(t.x)}

local t={'a'} local u=t local function g() t={'b'} return 1 end t.x,t.y=g(),2 return {tostring(u.x),tostring(t.x),tostring(u.y),tostring(t.y)}

local i=1 local t={} local function g() i=2 return 1 end t[i],t[i+1]=g(),'z' return {tostring(t[1]),tostring(t[2]),tostring(t[3])}

local a=1 local function g() a=5 return 1 end return {a..g(), a<g() and 'lt' or 'ge'}

local a=1 local function g() a=5 return 1 end return {a<=g() and 'le' or 'gt'}

local a=1 local function g() a=5 return 1 end local b,c=a,g() return {b,c}

local a=1 local function g() a=5 return 1 end return (a and g())+a

local a=1 local function g() a=5 return true end return g() and a or 'n'

local s={n=1} local function g() s={n=7} return 3 end return s.n+g()

local f=function() return 'old' end local function g() f=function() return 'new' end return 1 end return f(g())

local o={m=function(self,x) return 'old' end} local function g() o={m=function() return 'new' end} return 1 end return o:m(g())

local a=1 local function g() a=5 return 1 end return -a+g()

local a=1 local function g() a=5 return 1 end return a+a*g()

local a=1 local function g() a=5 return 1 end return a+(g()+a)

local a=2 local function g() a=5 return 2 end return a~=g() and 'ne' or 'eq'

local a=2 local function g() a=5 return 2 end if a==g() then return 'eq' else return 'ne' end

local k=1 local function g() k=k+1 return 'v'..k end local t={[k]=g(),[k]=g(),x=k} return {tostring(t[1]),tostring(t[2]),tostring(t[3]),t.x}

local k=1 local function g() k=k+1 return 'v'..k end local function f() return {[k]=g(),[k]=g()} end local t=f() return {tostring(t[1]),tostring(t[2]),tostring(t[3])}
