package redis

import (
	"context"
	"slices"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// get implements GET key.
func (x *execution) get(_ context.Context, args []string) (resp.Value, error) {
	return x.readValue(args[1], knowsValue)
}

func (x *execution) readValue(redisKey string, reveals knowledge) (resp.Value, error) {
	k, err := x.read(redisKey, reveals)
	return k.reply(), err
}

// mget implements MGET key [key ...].
func (x *execution) mget(_ context.Context, args []string) (resp.Value, error) {
	values := make([]resp.Value, len(args)-1)
	for i, redisKey := range args[1:] {
		var err error
		if values[i], err = x.readValue(redisKey, knowsValue); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.NewArray(values...), nil
}

// getRange implements GETRANGE key start end. A part of the value counts as the value, because
// bsm/redislock identifies the holder by a prefix.
func (x *execution) getRange(_ context.Context, args []string) (resp.Value, error) {
	start, err := parseInt(args[2])
	if err != nil {
		return resp.Value{}, err
	}
	end, err := parseInt(args[3])
	if err != nil {
		return resp.Value{}, err
	}
	value, err := x.readValue(args[1], knowsValue)
	if err != nil || (end < 0 && start < 0 && start > end) {
		return resp.NewBulk(""), err
	}
	size := int64(len(value.Str))
	if start < 0 {
		start = max(size+start, 0)
	}
	if end < 0 {
		end = max(size+end, 0)
	}
	end = min(end, size-1)
	if start > end {
		return resp.NewBulk(""), nil
	}
	return resp.NewBulk(value.Str[start : end+1]), nil
}

// strlen implements STRLEN key.
func (x *execution) strlen(_ context.Context, args []string) (resp.Value, error) {
	value, err := x.readValue(args[1], knowsExistence)
	return resp.NewInteger(int64(len(value.Str))), err
}

// exists implements EXISTS key [key ...].
func (x *execution) exists(_ context.Context, args []string) (resp.Value, error) {
	var count int64
	for _, redisKey := range args[1:] {
		k, err := x.read(redisKey, knowsExistence)
		if err != nil {
			return resp.Value{}, err
		}
		if k.Held {
			x.noteContention(k, x.args...)
			count++
		}
	}
	return resp.NewInteger(count), nil
}

// keyType implements TYPE key.
func (x *execution) keyType(_ context.Context, args []string) (resp.Value, error) {
	k, err := x.read(args[1], knowsExistence)
	if k.Held {
		return resp.NewStatus("string"), err
	}
	return resp.NewStatus("none"), err
}

// A pendingToken is a LOCKD.TOKEN command in a MULTI block whose hold the same block creates. The
// cluster assigns the token when the transaction commits.
type pendingToken struct {
	name     string
	position int // index of the reply
}

// token implements LOCKD.TOKEN key [value].
func (x *execution) token(_ context.Context, args []string) (resp.Value, error) {
	if len(args) > 3 {
		return resp.Value{}, wrongArity("lockd.token")
	}
	k, err := x.lookup(args[1])
	switch {
	case err != nil || (len(args) == 3 && !k.equals(args[2])):
		return resp.Value{}, err
	case slices.Contains(x.created, k.name):
		if x.seen != nil {
			return resp.Value{}, rejectf("lockd.token",
				"cannot return the token of a key that has just been set; send it after the script")
		}
		x.pending = append(x.pending, pendingToken{name: k.name, position: x.position})
		return resp.Value{}, nil
	case k.Token == 0:
		return resp.Value{}, nil
	}
	if len(args) == 3 {
		x.tx.Confirm(k.name)
	}
	return resp.NewInteger(int64(k.Token)), nil
}
