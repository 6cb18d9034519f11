package redis

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// setOptions are the options of SET and GETEX, in lowercase.
type setOptions struct {
	condition string // nx, xx, ifeq, ifne or empty
	compared  string // argument of ifeq or ifne
	expiry    string // ex, px, exat, pxat, keepttl, persist or empty
	amount    string // argument of expiry
	get       bool
}

// parseSetOptions parses the options of SET, or of GETEX if isSet is false. As in Redis, an option
// may be repeated but not combined with an alternative.
func parseSetOptions(args []string, isSet bool) (setOptions, error) {
	var o setOptions
	for len(args) > 0 {
		option := lower(args[0])
		args = args[1:]
		var group, argument *string
		switch {
		case option == "ex" || option == "px" || option == "exat" || option == "pxat":
			group, argument = &o.expiry, &o.amount
		case option == "keepttl" && isSet, option == "persist" && !isSet:
			group = &o.expiry
		case !isSet:
			return o, errSyntax
		case option == "nx" || option == "xx":
			group = &o.condition
		case option == "ifeq" || option == "ifne":
			group, argument = &o.condition, &o.compared
		case option == "ifdeq" || option == "ifdne":
			return o, errDigest
		case option == "get":
			o.get = true
			continue
		default:
			return o, errSyntax
		}
		if (*group != "" && *group != option) || (argument != nil && len(args) == 0) {
			return o, errSyntax
		}
		*group = option
		if argument != nil {
			*argument, args = args[0], args[1:]
		}
	}
	return o, nil
}

const errDigest rejection = "ERR syntax error: lockd does not support IFDEQ and IFDNE; use IFEQ or IFNE"

// matches reports whether k satisfies the condition.
func (o *setOptions) matches(k key) bool {
	switch o.condition {
	case "nx":
		return !k.Held
	case "xx":
		return k.Held
	case "ifeq":
		return k.equals(o.compared)
	case "ifne":
		return !k.equals(o.compared)
	}
	return true
}

// checkOwnership returns an error unless the client has shown that k is free or that the client
// holds k. The condition of o must match k.
func (x *execution) checkOwnership(command string, k key, value string, o *setOptions) error {
	switch {
	case o.condition == "nx" || o.condition == "ifeq":
		return nil
	case !k.Held && x.seen[k.name] >= knowsExistence:
		return nil
	case k.Held && (x.seen[k.name] == knowsValue || slices.Contains(x.created, k.name)):
		return nil
	case o.condition != "xx":
		return rejectf(command, "could overwrite a lock or store cache data, which lockd does not allow; "+
			"use SET with NX or IFEQ, or GET the key first in a script")
	case x.hideBreaking && k.Breaking:
		return k.brokenError()
	case k.Foreign:
		return fmt.Errorf("lock %q: %w", k.name, gateway.ErrForeign)
	case k.equals(value) || x.conn.created.contains(k.Token):
		return nil
	}
	return rejectf(command, "with XX would overwrite a lock that another connection acquired; "+
		"use SET with IFEQ, or ShedLock 6.7 or later")
}

// store sets a key if the condition of o matches. It returns the previous state of the key.
func (x *execution) store(command, redisKey, value string, o setOptions) (old key, stored bool, err error) {
	ttl, err := o.ttl(command)
	if err != nil {
		return key{}, false, err
	}
	if value == foreignValue {
		return key{}, false, rejectf(command, "cannot store the value %s, which lockd reserves", quote(value))
	}
	if x.isSingleCommand() && o.condition == "nx" && !o.get {
		x.tx.DeclareTry()
	}
	old, err = x.lookup(redisKey)
	if err != nil || !o.matches(old) {
		if o.condition == "nx" {
			x.noteContention(old, value)
		}
		if o.condition == "ifne" || (o.get && old.equals(value)) {
			x.tx.Confirm(old.name)
		}
		return old, false, err
	}
	if err := x.checkOwnership(command, old, value, &o); err != nil {
		return old, false, err
	}
	if o.expiry == "keepttl" && old.Held {
		if old.equals(value) {
			x.tx.Confirm(old.name)
			return old, true, nil
		}
		if ttl, err = x.remaining(old); err != nil {
			return old, false, err
		}
	}
	switch {
	case ttl <= 0:
		err = x.remove(old)
	case old.equals(value):
		err = x.setTTL(old, ttl)
	default:
		err = x.put(old, value, ttl)
	}
	return old, true, err
}

// set implements SET key value [option ...].
func (x *execution) set(_ context.Context, args []string) (resp.Value, error) {
	o, err := parseSetOptions(args[3:], true)
	if err != nil {
		return resp.Value{}, err
	}
	old, stored, err := x.store("set", args[1], args[2], o)
	switch {
	case err != nil:
		return resp.Value{}, err
	case o.get:
		x.reveal(old, knowsValue)
		return old.reply(), nil
	case stored:
		return okReply(), nil
	}
	if o.condition == "nx" || o.condition == "xx" {
		x.reveal(old, knowsExistence)
	}
	return resp.Value{}, nil
}

// setNX implements SETNX key value.
func (x *execution) setNX(_ context.Context, args []string) (resp.Value, error) {
	_, stored, err := x.store("setnx", args[1], args[2], setOptions{condition: "nx"})
	return boolReply(stored), err
}

// setEX implements SETEX and PSETEX, whose arguments are the key, the TTL and the value.
func (x *execution) setEX(_ context.Context, args []string) (resp.Value, error) {
	command, o := lower(args[0]), setOptions{expiry: "ex", amount: args[2]}
	if command == "psetex" {
		o.expiry = "px"
	}
	_, _, err := x.store(command, args[1], args[3], o)
	return okReply(), err
}

// getSet implements GETSET key value.
func (x *execution) getSet(_ context.Context, args []string) (resp.Value, error) {
	old, _, err := x.store("getset", args[1], args[2], setOptions{})
	return old.reply(), err
}

// mset implements MSET key value [key value ...].
func (x *execution) mset(_ context.Context, args []string) (resp.Value, error) {
	if len(args)%2 == 0 {
		return resp.Value{}, wrongArity("mset")
	}
	for pair := range slices.Chunk(args[1:], 2) {
		if _, _, err := x.store("mset", pair[0], pair[1], setOptions{}); err != nil {
			return resp.Value{}, err
		}
	}
	return okReply(), nil
}

// msetNX implements MSETNX key value [key value ...].
func (x *execution) msetNX(_ context.Context, args []string) (resp.Value, error) {
	if len(args)%2 == 0 {
		return resp.Value{}, wrongArity("msetnx")
	}
	for pair := range slices.Chunk(args[1:], 2) {
		if k, err := x.lookup(pair[0]); err != nil || k.Held {
			x.noteContention(k, pair[1])
			return boolReply(false), err
		}
	}
	for pair := range slices.Chunk(args[1:], 2) {
		o := setOptions{condition: "nx"}
		if slices.Contains(x.created, x.lockName(pair[0])) {
			o.condition = "" // the last value of a repeated key applies
		}
		if _, _, err := x.store("msetnx", pair[0], pair[1], o); err != nil {
			return resp.Value{}, err
		}
	}
	return boolReply(true), nil
}

// ttl returns the TTL that the options specify, or gateway.Forever. An expiry time in the past
// yields a TTL that is not positive.
func (o *setOptions) ttl(command string) (time.Duration, error) {
	if o.expiry == "" || o.expiry == "keepttl" || o.expiry == "persist" {
		return gateway.Forever, nil
	}
	amount, err := parseInt(o.amount)
	if err != nil {
		return 0, err
	}
	if amount <= 0 {
		return 0, invalidExpiry(command)
	}
	ms, err := formatOf(o.expiry).millisecondsLeft(command, amount)
	if err != nil {
		return 0, err
	}
	return toTTL(command, ms)
}
