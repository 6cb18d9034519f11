package redis

import (
	"context"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// del implements DEL and UNLINK. As in Redis, they need no proof of ownership: ShedLock releases
// its locks this way, and so does forceRelease in Laravel.
func (x *execution) del(_ context.Context, args []string) (resp.Value, error) {
	var count int64
	for _, redisKey := range args[1:] {
		deleted, err := x.deleteIf(redisKey, setOptions{})
		if err != nil {
			return resp.Value{}, err
		}
		count += deleted.Int
	}
	return resp.NewInteger(count), nil
}

// delEx implements DELEX key [IFEQ value | IFNE value].
func (x *execution) delEx(_ context.Context, args []string) (resp.Value, error) {
	if len(args) == 2 {
		return x.deleteIf(args[1], setOptions{})
	}
	if len(args) != 4 {
		return resp.Value{}, wrongArity("delex")
	}
	switch condition := lower(args[2]); condition {
	case "ifeq", "ifne":
		return x.deleteIf(args[1], setOptions{condition: condition, compared: args[3]})
	case "ifdeq", "ifdne":
		return resp.Value{}, errDigest
	}
	return resp.Value{}, redisError("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
}

// delIfEq implements DELIFEQ key value.
func (x *execution) delIfEq(_ context.Context, args []string) (resp.Value, error) {
	return x.deleteIf(args[1], setOptions{condition: "ifeq", compared: args[2]})
}

// deleteIf deletes a key if the condition of o matches, and replies with 1 or 0.
func (x *execution) deleteIf(redisKey string, o setOptions) (resp.Value, error) {
	k, err := x.lookup(redisKey)
	if err != nil || !k.Held || !o.matches(k) {
		if o.condition == "ifne" {
			x.tx.Confirm(k.name)
		}
		return boolReply(false), err
	}
	return boolReply(true), x.remove(k)
}

// getDel implements GETDEL key.
func (x *execution) getDel(_ context.Context, args []string) (resp.Value, error) {
	k, err := x.read(args[1], knowsValue)
	if err != nil {
		return resp.Value{}, err
	}
	return k.reply(), x.remove(k)
}
