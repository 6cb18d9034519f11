package redis

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/gateway/redis/script"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Limits of one MULTI block.
const (
	maxQueuedArguments = 4096
	maxQueuedSize      = 1 << 20         // total length of the arguments
	maxExecReplySize   = 16 << 20        // approximate, in bytes
	maxExecTime        = 2 * time.Second // of one run, which bounds a block of many slow scripts
)

// A multi is an open MULTI block.
type multi struct {
	commands  []queued
	arguments int
	size      int
	failed    bool // a command could not be queued, so EXEC must discard the block
}

type queued struct {
	cmd  *command
	args []string
}

func (m *multi) add(cmd *command, args []string) error {
	if cmd.has(noMulti) {
		return rejectf(cmd.name, "cannot be part of a transaction in lockd; send it before MULTI")
	}
	m.arguments += len(args)
	for _, arg := range args {
		m.size += len(arg)
	}
	if m.arguments > maxQueuedArguments || m.size > maxQueuedSize {
		return rejectf(cmd.name, "makes the transaction too large (maximum %d arguments and %d bytes)",
			maxQueuedArguments, maxQueuedSize)
	}
	m.commands = append(m.commands, queued{cmd, args})
	return nil
}

// startMulti implements MULTI.
func (x *execution) startMulti(context.Context, []string) (resp.Value, error) {
	if x.conn.multi != nil {
		return resp.Value{}, redisError("ERR MULTI calls can not be nested")
	}
	x.conn.multi = new(multi)
	return okReply(), nil
}

// discard implements DISCARD.
func (x *execution) discard(context.Context, []string) (resp.Value, error) {
	if x.conn.multi == nil {
		return resp.Value{}, redisError("ERR DISCARD without MULTI")
	}
	x.conn.multi, x.conn.watches = nil, watches{}
	return okReply(), nil
}

// exec implements EXEC.
func (x *execution) exec(ctx context.Context, _ []string) (resp.Value, error) {
	c := x.conn
	block, watched := c.multi, c.watches
	if block == nil {
		return resp.Value{}, redisError("ERR EXEC without MULTI")
	}
	c.multi, c.watches = nil, watches{}
	if block.failed {
		return resp.Value{}, redisError("EXECABORT Transaction discarded because of previous errors.")
	}
	if watched.failed {
		return resp.Value{Kind: resp.NullArray}, nil
	}
	return c.transact(ctx, func(x *execution) (resp.Value, error) {
		for name, before := range watched.holds {
			if k, err := x.load(name); err != nil || holdOf(k) != before {
				return resp.Value{Kind: resp.NullArray}, err
			}
		}
		return x.runBlock(ctx, block.commands)
	})
}

func (x *execution) runBlock(ctx context.Context, commands []queued) (resp.Value, error) {
	replies := make([]resp.Value, len(commands))
	start, size := time.Now(), 0
	for i, q := range commands {
		if time.Since(start) > maxExecTime {
			return resp.Value{}, rejectf("exec", "ran for more than %v", maxExecTime)
		}
		x.position, x.args = i, q.args
		changes := x.changes
		reply, err := x.runNested(ctx, q.cmd, q.args)
		if err != nil {
			// A transaction cannot discard only the changes of one failed script.
			_, isRedis := errors.AsType[redisError](err)
			_, isScript := errors.AsType[*script.Error](err)
			if (!isRedis && !isScript) || x.changes != changes {
				return resp.Value{}, err
			}
			reply = errorReply(q.cmd.name, err)
		}
		size += sizeOf(reply)
		if size > maxExecReplySize {
			return resp.Value{}, rejectf("exec", "has a reply of more than %d bytes", maxExecReplySize)
		}
		replies[i] = reply
	}
	return resp.NewArray(replies...), nil
}

// sizeOf returns the approximate memory that v uses.
func sizeOf(v resp.Value) int {
	const overhead = 64
	size := overhead + len(v.Str)
	for _, elem := range v.Elems {
		size += sizeOf(elem)
	}
	return size
}

// watches is the result of the WATCH commands that precede a MULTI block.
type watches struct {
	holds map[string]hold // by lock name

	// failed makes EXEC abort. WATCH does not fail in Redis, so a client may ignore its reply.
	failed bool
}

// A hold is the part of a key's state that WATCH compares. A new value implies a new token.
type hold struct {
	held, foreign bool
	token         uint64
}

func holdOf(k key) hold { return hold{held: k.Held, foreign: k.Foreign, token: k.Token} }

// watch implements WATCH key [key ...].
func (x *execution) watch(ctx context.Context, args []string) (resp.Value, error) {
	c := x.conn
	if c.multi != nil {
		return resp.Value{}, redisError("ERR WATCH inside MULTI is not allowed")
	}
	var watched map[string]hold
	reply, err := c.transact(ctx, func(x *execution) (resp.Value, error) {
		watched = make(map[string]hold)
		for _, redisKey := range args[1:] {
			k, err := x.lookup(redisKey)
			if err != nil {
				return resp.Value{}, err
			}
			watched[k.name] = holdOf(k)
		}
		maps.Copy(watched, c.watches.holds) // a key that is already watched keeps its earlier state
		if len(watched) > locktypes.MaxNames {
			return resp.Value{}, rejectf("watch", "has too many keys (maximum %d)", locktypes.MaxNames)
		}
		return okReply(), nil
	})
	if err != nil {
		c.watches.failed = true
		return resp.Value{}, err
	}
	c.watches.holds = watched
	return reply, nil
}

// unwatch implements UNWATCH. Inside a MULTI block it has no effect, because EXEC has already
// cleared the watched keys.
func (x *execution) unwatch(context.Context, []string) (resp.Value, error) {
	x.conn.watches = watches{}
	return okReply(), nil
}
