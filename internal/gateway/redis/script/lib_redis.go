package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

const (
	logWarning = 3 // the highest log level
	replAll    = 3 // replicate to replicas and to the append-only file
)

func redisConstants() map[string]lua.LValue {
	return map[string]lua.LValue{
		"LOG_DEBUG": lua.LNumber(0), "LOG_VERBOSE": lua.LNumber(1), "LOG_NOTICE": lua.LNumber(2),
		"LOG_WARNING": lua.LNumber(logWarning),
		"REPL_NONE":   lua.LNumber(0), "REPL_AOF": lua.LNumber(1), "REPL_SLAVE": lua.LNumber(2),
		"REPL_REPLICA": lua.LNumber(2), "REPL_ALL": lua.LNumber(replAll),
		// The version that INFO reports.
		"REDIS_VERSION": lua.LString("7.2.0"), "REDIS_VERSION_NUM": lua.LNumber(0x070200),
	}
}

func redisFunctions() map[string]builtin {
	return map[string]builtin{
		"call":               redisCall,
		"pcall":              func(r *run, l *lua.LState) int { return push(l, r.fromReply(l, r.command(l))) },
		"error_reply":        redisErrorReply,
		"status_reply":       redisStatusReply,
		"sha1hex":            redisSHA1Hex,
		"log":                redisLog,
		"setresp":            redisSetResp,
		"set_repl":           redisSetRepl,
		"replicate_commands": func(_ *run, l *lua.LState) int { return push(l, lua.LTrue) },
		"acl_check_cmd":      unsupported("redis.acl_check_cmd"),
		"breakpoint":         unsupported("redis.breakpoint"),
		"debug":              unsupported("redis.debug"),
	}
}

func redisCall(r *run, l *lua.LState) int {
	reply := r.command(l)
	if reply.Kind == resp.Error {
		r.raiseReply(l, reply.Str)
	}
	return push(l, r.fromReply(l, reply))
}

// command runs the command in the arguments of redis.call or redis.pcall.
func (r *run) command(l *lua.LState) resp.Value {
	if l.GetTop() == 0 {
		return resp.NewError("ERR Please specify at least one argument for this redis lib call")
	}
	args := make([]string, l.GetTop())
	r.step(callSteps + len(args))
	for i := range args {
		switch arg := l.Get(i + 1).(type) {
		case lua.LString:
			args[i] = string(arg)
		case lua.LNumber:
			args[i] = formatNumber(float64(arg), 17)
		default:
			return resp.NewError("ERR Lua redis lib command arguments must be strings or integers")
		}
		r.scan(len(args[i]))
	}
	before := r.engine.clock()
	reply, err := r.call(args)
	if err != nil {
		r.abort(err)
	}
	r.excludeTimeSince(before)
	return reply
}

// raiseReply raises an error that reaches the client without a position prefix.
func (r *run) raiseReply(l *lua.LState, text string) {
	l.Error(r.fromReply(l, resp.NewError(text)), 0)
}

func redisErrorReply(r *run, l *lua.LState) int {
	arg, ok := l.Get(1).(lua.LString)
	if !ok || l.GetTop() != 1 {
		return pushArgumentError(r, l)
	}
	text := strings.TrimPrefix(string(arg), "-")
	if !strings.Contains(text, " ") { // a single word is a message without a code
		text = "ERR " + text
	}
	return push(l, r.fromReply(l, resp.NewError(strings.TrimRight(text, "\r\n"))))
}

func redisStatusReply(r *run, l *lua.LState) int {
	if l.Get(1).Type() != lua.LTString || l.GetTop() != 1 {
		return pushArgumentError(r, l)
	}
	return push(l, r.tagged(l, "ok", l.Get(1)))
}

func pushArgumentError(r *run, l *lua.LState) int {
	return push(l, r.tagged(l, "err", lua.LString("ERR wrong number or type of arguments")))
}

func redisSHA1Hex(r *run, l *lua.LState) int {
	if l.GetTop() != 1 {
		r.raiseReply(l, "ERR wrong number of arguments")
	}
	var data string
	if lua.LVCanConvToString(l.Get(1)) {
		data = toString(l.Get(1))
	}
	r.step(callSteps)
	r.scan(len(data))
	digest := sha1Hex(data)
	r.allocateString(len(digest))
	return pushString(l, digest)
}

// redisLog discards the message. A script can run several times for one command, and clients must
// not be able to flood the log of the gateway.
func redisLog(r *run, l *lua.LState) int {
	level, ok := r.toNumber(l.Get(1))
	switch {
	case l.GetTop() < 2:
		r.raiseReply(l, "ERR redis.log() requires two arguments or more.")
	case !ok:
		r.raiseReply(l, "ERR First argument must be a number (log level).")
	case level < 0 || level > logWarning:
		r.raiseReply(l, "ERR Invalid debug level.")
	}
	return 0
}

func redisSetResp(r *run, l *lua.LState) int {
	if l.GetTop() != 1 {
		r.raiseReply(l, "ERR redis.setresp() requires one argument.")
	}
	version, _ := r.toNumber(l.Get(1))
	if version != 2 && version != 3 {
		r.raiseReply(l, "ERR RESP version must be 2 or 3.")
	}
	r.resp3 = version == 3
	return 0
}

func redisSetRepl(r *run, l *lua.LState) int {
	if l.Get(1) != lua.LNumber(replAll) {
		r.fatal = true
		r.raiseReply(l, "ERR redis.set_repl() supports only redis.REPL_ALL, because lockd replicates every change")
	}
	return 0
}
