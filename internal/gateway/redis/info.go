package redis

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// redisVersion is the version that the server reports. Clients select commands by it, and this one
// has RESP3, CLIENT SETINFO and the options of EXPIRE.
const redisVersion = "7.2.0"

// outage returns the reason why health checks must fail, or nil. The gateway then responds to them
// like a replica that has lost its master. It does not report "loading", for which ioredis would
// queue commands and send them after the outage.
func (c *conn) outage() error { return c.server.gateway.Outage(c.credential) }

func (c *conn) isDown() bool { return c.outage() != nil }

// ping implements PING [message]. It does not contact the cluster.
func (x *execution) ping(_ context.Context, args []string) (resp.Value, error) {
	if err := x.conn.outage(); err != nil && x.tx == nil {
		return resp.Value{}, fmt.Errorf("%w: %w", errNotReady, err)
	}
	switch len(args) {
	case 1:
		return resp.NewStatus("PONG"), nil
	case 2:
		return resp.NewBulk(args[1]), nil
	}
	return resp.Value{}, wrongArity("ping")
}

// echo implements ECHO message.
func (x *execution) echo(_ context.Context, args []string) (resp.Value, error) {
	return resp.NewBulk(args[1]), nil
}

// clock implements TIME.
func (x *execution) clock(context.Context, []string) (resp.Value, error) {
	now := time.Now()
	return resp.NewArray(
		resp.NewBulk(strconv.FormatInt(now.Unix(), 10)),
		resp.NewBulk(strconv.Itoa(now.Nanosecond()/1000)),
	), nil
}

// info implements INFO [section ...]. It has the fields that clients check when they connect.
func (x *execution) info(_ context.Context, args []string) (resp.Value, error) {
	s := x.conn.server
	role := "role:master\n"
	if x.conn.isDown() {
		role = "role:slave\nmaster_link_status:down\n"
	}
	sections := []struct{ name, fields string }{
		{"Server", fmt.Sprintf(
			"redis_version:%s\nredis_mode:standalone\narch_bits:%d\nlockd_version:%s\nuptime_in_seconds:%d\n",
			redisVersion, strconv.IntSize, s.options.Version, time.Since(s.started)/time.Second)},
		{"Clients", fmt.Sprintf("connected_clients:%d\nmaxclients:%d\n",
			s.connections.Load(), s.options.MaxConnections)},
		{"Memory", "maxmemory_policy:noeviction\n"},
		{"Persistence", "loading:0\n"},
		{"Replication", role + "connected_slaves:0\n"},
		{"Cluster", "cluster_enabled:0\n"},
	}
	var parts []string
	for _, section := range sections {
		selects := func(arg string) bool {
			return slices.Contains([]string{lower(section.name), "default", "all", "everything"}, lower(arg))
		}
		if len(args) == 1 || slices.ContainsFunc(args[1:], selects) {
			parts = append(parts, "# "+section.name+"\n"+section.fields)
		}
	}
	return resp.NewVerbatim(strings.ReplaceAll(strings.Join(parts, "\n"), "\n", "\r\n")), nil
}

// role implements ROLE.
func (x *execution) role(context.Context, []string) (resp.Value, error) {
	if x.conn.isDown() {
		host := resp.NewBulk("")
		port := resp.NewInteger(0)
		offset := resp.NewInteger(-1)
		return resp.NewArray(resp.NewBulk("slave"), host, port, resp.NewBulk("connect"), offset), nil
	}
	return resp.NewArray(resp.NewBulk("master"), resp.NewInteger(0), resp.NewArray()), nil
}

// wait implements WAIT replicas timeout. A quorum has stored every change before its reply, so
// there is nothing to wait for. The gateway has no Redis replicas, and the reply agrees with INFO.
func (x *execution) wait(_ context.Context, args []string) (resp.Value, error) {
	if _, err := parseInt(args[1]); err != nil {
		return resp.Value{}, err
	}
	switch timeout, err := parseInt(args[2]); {
	case err != nil:
		return resp.Value{}, redisError("ERR timeout is not an integer or out of range")
	case timeout < 0:
		return resp.Value{}, redisError("ERR timeout is negative")
	}
	return resp.NewInteger(0), nil
}

// describeCommands implements COMMAND, COMMAND COUNT, COMMAND LIST and COMMAND INFO [name ...].
func (x *execution) describeCommands(_ context.Context, args []string) (resp.Value, error) {
	s := x.conn.server
	subcommand, names := "info", slices.Sorted(maps.Keys(s.commands))
	if len(args) > 1 {
		subcommand = lower(args[1])
	}
	var replies []resp.Value
	switch {
	case subcommand == "count" && len(args) == 2:
		return resp.NewInteger(int64(len(names))), nil
	case subcommand == "list" && len(args) == 2:
		for _, name := range names {
			replies = append(replies, resp.NewBulk(name))
		}
	case subcommand == "info":
		if len(args) > 2 {
			names = args[2:]
		}
		for _, name := range names {
			replies = append(replies, s.lookup(name).describe())
		}
	case subcommand == "count" || subcommand == "list":
		return resp.Value{}, wrongArity("command|" + subcommand)
	default:
		return resp.Value{}, unknownSubcommand("COMMAND", args[1], "COUNT, INFO and LIST")
	}
	return resp.NewArray(replies...), nil
}

// describe returns the command's entry in the reply to COMMAND, or a null if c is nil.
func (c *command) describe() resp.Value {
	if c == nil {
		return resp.Value{}
	}
	var (
		names             []resp.Value
		first, last, step int64 // positions of the keys
	)
	switch {
	case c.has(runsScript):
		names = append(names, resp.NewStatus("movablekeys"))
	case c.has(writes):
		names = append(names, resp.NewStatus("write"))
	case c.has(usesKeys):
		names = append(names, resp.NewStatus("readonly"))
	}
	if c.has(noScript) {
		names = append(names, resp.NewStatus("noscript"))
	}
	switch {
	case c.has(allKeys):
		first, last, step = 1, -1, 1
	case c.has(keyPairs):
		first, last, step = 1, -1, 2
	case c.has(usesKeys) && !c.has(runsScript):
		first, last, step = 1, 1, 1
	}
	none := resp.NewArray() // ACL categories, tips, key specifications and subcommands
	return resp.NewArray(resp.NewBulk(c.name), resp.NewInteger(int64(c.arity)), resp.NewArray(names...),
		resp.NewInteger(first), resp.NewInteger(last), resp.NewInteger(step), none, none, none, none)
}
