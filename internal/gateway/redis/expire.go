package redis

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// A timeFormat is the way in which a command or an option expresses an expiry.
type timeFormat struct {
	unit     int64 // in milliseconds
	absolute bool  // Unix time on the gateway's clock, as opposed to a duration
}

// formatOf returns the format of a lowercase command or option.
func formatOf(word string) timeFormat {
	switch word {
	case "ex", "expire", "ttl":
		return timeFormat{unit: 1000}
	case "px", "pexpire", "pttl":
		return timeFormat{unit: 1}
	case "exat", "expireat", "expiretime":
		return timeFormat{unit: 1000, absolute: true}
	case "pxat", "pexpireat", "pexpiretime":
		return timeFormat{unit: 1, absolute: true}
	}
	panic(fmt.Sprintf("redis: %q has no time format", word))
}

// millisecondsLeft returns the time until an expiry, or 0 if it has passed.
func (f timeFormat) millisecondsLeft(command string, amount int64) (int64, error) {
	if amount > math.MaxInt64/f.unit || amount < math.MinInt64/f.unit {
		return 0, invalidExpiry(command)
	}
	ms, now := amount*f.unit, time.Now().UnixMilli()
	switch {
	case f.absolute:
		return max(ms, now) - now, nil
	case ms > math.MaxInt64-now:
		return 0, invalidExpiry(command)
	}
	return max(ms, 0), nil
}

func invalidExpiry(command string) error {
	return redisError(fmt.Sprintf("ERR invalid expire time in '%s' command", command))
}

// toTTL converts milliseconds to a TTL that the cluster accepts.
func toTTL(command string, ms int64) (time.Duration, error) {
	if ms > locktypes.MaxLeaseTTL.Milliseconds() {
		return 0, rejectf(command, "sets an expiry more than %d days away; use a shorter expiry or none",
			locktypes.MaxLeaseTTL/(24*time.Hour))
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// remaining returns the TTL of a held key in whole milliseconds, or gateway.Forever. It rounds up,
// so that a script that writes the result back does not shorten the key.
func (x *execution) remaining(k key) (time.Duration, error) {
	return roundUp(x.tx.TTL(k.name))
}

func roundUp(ttl time.Duration, err error) (time.Duration, error) {
	if err != nil || ttl == gateway.Forever {
		return ttl, err
	}
	return (ttl + time.Millisecond - 1).Truncate(time.Millisecond), nil
}

// expireConditions are the options of EXPIRE.
type expireConditions struct{ nx, xx, gt, lt bool }

func parseExpireConditions(args []string) (expireConditions, error) {
	var c expireConditions
	for _, arg := range args {
		switch lower(arg) {
		case "nx":
			c.nx = true
		case "xx":
			c.xx = true
		case "gt":
			c.gt = true
		case "lt":
			c.lt = true
		default:
			return c, redisError("ERR Unsupported option " + escape(resp.Truncate(arg, maxQuoted)))
		}
	}
	switch {
	case c.nx && (c.xx || c.gt || c.lt):
		return c, redisError("ERR NX and XX, GT or LT options at the same time are not compatible")
	case c.gt && c.lt:
		return c, redisError("ERR GT and LT options at the same time are not compatible")
	}
	return c, nil
}

// allow reports whether a key with the current TTL may get a TTL of ms milliseconds.
func (c expireConditions) allow(current time.Duration, ms int64) bool {
	if current == gateway.Forever {
		return !c.xx && !c.gt
	}
	return !c.nx && (!c.gt || ms > current.Milliseconds()) && (!c.lt || ms < current.Milliseconds())
}

// expire implements EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT: key time [NX | XX | GT | LT].
func (x *execution) expire(_ context.Context, args []string) (resp.Value, error) {
	command := lower(args[0])
	conditions, err := parseExpireConditions(args[3:])
	if err != nil {
		return resp.Value{}, err
	}
	amount, err := parseInt(args[2])
	if err != nil {
		return resp.Value{}, err
	}
	ms, err := formatOf(command).millisecondsLeft(command, amount)
	if err != nil {
		return resp.Value{}, err
	}
	k, err := x.lookup(args[1])
	if err != nil || !k.Held {
		return boolReply(false), err
	}
	if conditions != (expireConditions{}) {
		if current, err := x.remaining(k); err != nil || !conditions.allow(current, ms) {
			var implied time.Duration
			if conditions.gt && current != gateway.Forever { // the key already lasts that long
				implied = time.Duration(ms) * time.Millisecond
			}
			x.tx.ConfirmFor(k.name, implied)
			return boolReply(false), err
		}
	}
	ttl, err := toTTL(command, ms)
	if err != nil {
		return resp.Value{}, err
	}
	return boolReply(true), x.setTTL(k, ttl)
}

// persist implements PERSIST key.
func (x *execution) persist(_ context.Context, args []string) (resp.Value, error) {
	k, err := x.lookup(args[1])
	if err != nil || !k.Held {
		return boolReply(false), err
	}
	if current, err := x.remaining(k); err != nil || (current == gateway.Forever && !k.Foreign) {
		x.tx.Confirm(k.name)
		return boolReply(false), err
	}
	return boolReply(true), x.setTTL(k, gateway.Forever)
}

// getEx implements GETEX key [EX seconds | PX ms | EXAT time | PXAT time | PERSIST].
func (x *execution) getEx(_ context.Context, args []string) (resp.Value, error) {
	o, err := parseSetOptions(args[2:], false)
	if err != nil {
		return resp.Value{}, err
	}
	k, err := x.read(args[1], knowsValue)
	if err != nil || !k.Held {
		return resp.Value{}, err
	}
	if o.expiry != "" {
		ttl, err := o.ttl("getex")
		if err != nil {
			return resp.Value{}, err
		}
		if err := x.setTTL(k, ttl); err != nil {
			return resp.Value{}, err
		}
	}
	return k.reply(), nil
}

// ttl implements TTL, PTTL, EXPIRETIME and PEXPIRETIME.
func (x *execution) ttl(_ context.Context, args []string) (resp.Value, error) {
	const noKey, noExpiry = -2, -1
	k, err := x.read(args[1], knowsExistence)
	if err != nil || !k.Held {
		return resp.NewInteger(noKey), err
	}
	ttl, err := roundUp(x.tx.ReportTTL(k.name))
	if err != nil || ttl == gateway.Forever {
		return resp.NewInteger(noExpiry), err
	}
	format, ms := formatOf(lower(args[0])), ttl.Milliseconds()
	if format.absolute {
		ms += time.Now().UnixMilli()
	}
	return resp.NewInteger((ms + format.unit/2) / format.unit), nil
}
