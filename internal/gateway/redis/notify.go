package redis

import (
	"context"
	"strings"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// Some libraries notify their waiters in the script that releases a lock. No client can wait for
// such a notification, so the gateway discards it. Other uses of these commands are rejected,
// because an application would lose its messages.

const errSignalList rejection = "ERR lockd cannot store a value in the signal list of python-redis-lock"

// publish implements PUBLISH and SPUBLISH, whose reply is the number of subscribers.
func (x *execution) publish(_ context.Context, args []string) (resp.Value, error) {
	if x.seen == nil && x.changes == 0 {
		return resp.Value{}, unknownCommand(args[0])
	}
	return resp.NewInteger(0), nil
}

// push implements LPUSH key element [element ...] for a signal list.
func (x *execution) push(_ context.Context, args []string) (resp.Value, error) {
	list, elements := args[1], args[2:]
	if !x.isSignalList(list) {
		return resp.Value{}, unknownCommand(args[0])
	}
	return resp.NewInteger(int64(len(elements))), nil
}

// isSignalList reports whether redisKey is the list that python-redis-lock pairs with the first key
// of the running script. Such a list is not a lock: it never exists, and needs no access rule.
//
// Only the name can identify the list, because the script deletes it before the first LPUSH.
func (x *execution) isSignalList(redisKey string) bool {
	name, ok := strings.CutPrefix(redisKey, "lock-signal:")
	return ok && x.seen != nil && len(x.args) > 0 && x.args[0] == "lock:"+name
}
