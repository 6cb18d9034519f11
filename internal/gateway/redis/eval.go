package redis

import (
	"context"
	"errors"
	"strings"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/gateway/redis/script"
)

// eval implements EVAL, EVALSHA and their read-only forms: script numkeys [key ...] [arg ...].
func (x *execution) eval(ctx context.Context, args []string) (resp.Value, error) {
	const shaLength = 40
	command, readOnly := strings.CutSuffix(lower(args[0]), "_ro")
	if command == "evalsha" && len(args[1]) != shaLength {
		return resp.Value{}, errNoScript
	}
	count, err := parseInt(args[2])
	rest := args[3:]
	switch {
	case err != nil:
		return resp.Value{}, err
	case count > int64(len(rest)):
		return resp.Value{}, redisError("ERR Number of keys can't be greater than number of args")
	case count < 0:
		return resp.Value{}, redisError("ERR Number of keys can't be negative")
	}
	engine := x.conn.server.scripts
	var compiled *script.Script
	if command == "eval" {
		if compiled, err = engine.Compile(args[1]); err != nil {
			return resp.Value{}, err
		}
	} else {
		compiled = engine.Lookup(args[1])
		if compiled == nil {
			return resp.Value{}, errNoScript
		}
	}
	readOnly = readOnly || compiled.ReadOnly()

	// A script's SELECT and its knowledge of keys end with the script.
	defer func(db int) { x.db, x.seen = db, nil }(x.db)
	x.seen, x.args = make(map[string]knowledge), rest
	result, err := engine.Run(ctx, compiled, rest[:count], rest[count:], func(args []string) (resp.Value, error) {
		reply, err := x.callFromScript(ctx, args, readOnly)
		if ordinary, ok := errors.AsType[redisError](err); ok {
			return resp.NewError(string(ordinary)), nil
		}
		return reply, err
	})
	// A script can recognize its value without having it as an argument. Scripts that poll
	// another client's lock return nil or 0.
	if result.Int > 0 || result.Str != "" || len(result.Elems) > 0 {
		for name, known := range x.seen {
			if known == knowsValue {
				x.tx.Adopt(name)
			}
		}
	}
	return result, err
}

// callFromScript implements redis.call and redis.pcall.
func (x *execution) callFromScript(ctx context.Context, args []string, readOnly bool) (resp.Value, error) {
	cmd := x.conn.server.lookup(args[0])
	switch {
	case cmd == nil:
		return resp.Value{}, unknownCommand(args[0])
	case !cmd.accepts(args):
		return resp.Value{}, redisError("ERR Wrong number of args calling Redis command from script")
	case len(args) > maxArguments:
		return resp.Value{}, rejectf(cmd.name, "has too many arguments (maximum %d)", maxArguments)
	case cmd.has(noScript):
		return resp.Value{}, redisError("ERR This Redis command is not allowed from script")
	case readOnly && cmd.has(writes):
		return resp.Value{}, redisError("ERR Write commands are not allowed from read-only scripts.")
	}
	return x.runNested(ctx, cmd, args)
}

// runNested runs a command of a script or a MULTI block.
func (x *execution) runNested(ctx context.Context, cmd *command, args []string) (resp.Value, error) {
	reply, err := cmd.run(x, ctx, args)
	if err != nil && !cmd.has(runsScript) {
		err = &commandError{command: cmd.name, err: err}
	}
	return reply, err
}

// script implements SCRIPT LOAD, SCRIPT EXISTS and SCRIPT FLUSH.
func (x *execution) script(_ context.Context, args []string) (resp.Value, error) {
	engine := x.conn.server.scripts
	switch subcommand, rest := lower(args[1]), args[2:]; subcommand {
	case "load":
		if len(rest) != 1 {
			return resp.Value{}, wrongArity("script|load")
		}
		sha, err := engine.Load(rest[0])
		return resp.NewBulk(sha), err
	case "exists":
		if len(rest) == 0 {
			return resp.Value{}, wrongArity("script|exists")
		}
		found := make([]resp.Value, len(rest))
		for i, sha := range rest {
			found[i] = boolReply(engine.Lookup(sha) != nil)
		}
		return resp.NewArray(found...), nil
	case "flush":
		if len(rest) > 1 || (len(rest) == 1 && lower(rest[0]) != "sync" && lower(rest[0]) != "async") {
			return resp.Value{}, redisError("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
		}
		engine.Flush()
		return okReply(), nil
	}
	return resp.Value{}, unknownSubcommand("SCRIPT", args[1], "LOAD, EXISTS and FLUSH")
}
