package redis

import (
	"context"
	"strings"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// A command is a row of the command table.
type command struct {
	name string // lowercase

	// arity is the number of arguments, including the name. A negative arity is a minimum.
	arity int

	flags flags

	// run executes the command. A redisError is an ordinary reply and implies that the command
	// changed nothing. Any other error discards the enclosing script or MULTI block.
	run func(x *execution, ctx context.Context, args []string) (resp.Value, error)
}

type flags uint16

const (
	usesKeys   flags = 1 << iota // needs a transaction
	writes                       // may change a key, so read-only scripts cannot call it
	allKeys                      // every argument is a key
	keyPairs                     // the arguments are alternating keys and values
	runsScript                   // the keys follow the script and their number
	noScript                     // scripts cannot call it
	noMulti                      // has effects outside the transaction, which may run repeatedly
	notQueued                    // runs immediately inside MULTI
	beforeAuth                   // is allowed before authentication
)

// commandTable returns all supported commands.
func commandTable() []command {
	const (
		read    = usesKeys
		write   = usesKeys | writes
		eval    = usesKeys | runsScript | noScript
		setup   = noScript | noMulti
		control = noScript | notQueued
	)
	return []command{
		{"set", -3, write, (*execution).set},
		{"setnx", 3, write, (*execution).setNX},
		{"msetnx", -3, write | keyPairs, (*execution).msetNX},
		{"setex", 4, write, (*execution).setEX},
		{"psetex", 4, write, (*execution).setEX},
		{"mset", -3, write | keyPairs, (*execution).mset},
		{"getset", 3, write, (*execution).getSet},

		{"get", 2, read, (*execution).get},
		{"mget", -2, read | allKeys, (*execution).mget},
		{"getrange", 4, read, (*execution).getRange},
		{"strlen", 2, read, (*execution).strlen},
		{"exists", -2, read | allKeys, (*execution).exists},
		{"type", 2, read, (*execution).keyType},
		{"lockd.token", -2, read, (*execution).token},

		{"del", -2, write | allKeys, (*execution).del},
		{"unlink", -2, write | allKeys, (*execution).del},
		{"getdel", 2, write, (*execution).getDel},
		{"delex", -2, write, (*execution).delEx},
		{"delifeq", 3, write, (*execution).delIfEq},

		{"expire", -3, write, (*execution).expire},
		{"pexpire", -3, write, (*execution).expire},
		{"expireat", -3, write, (*execution).expire},
		{"pexpireat", -3, write, (*execution).expire},
		{"persist", 2, write, (*execution).persist},
		{"getex", -2, write, (*execution).getEx},
		{"ttl", 2, read, (*execution).ttl},
		{"pttl", 2, read, (*execution).ttl},
		{"expiretime", 2, read, (*execution).ttl},
		{"pexpiretime", 2, read, (*execution).ttl},

		{"publish", 3, writes, (*execution).publish},
		{"spublish", 3, writes, (*execution).publish},
		{"lpush", -3, write, (*execution).push},

		{"eval", -3, eval, (*execution).eval},
		{"evalsha", -3, eval, (*execution).eval},
		{"eval_ro", -3, eval, (*execution).eval},
		{"evalsha_ro", -3, eval, (*execution).eval},
		{"script", -2, setup, (*execution).script},

		{"multi", 1, control, (*execution).startMulti},
		{"exec", 1, control, (*execution).exec},
		{"discard", 1, control, (*execution).discard},
		{"watch", -2, control | allKeys, (*execution).watch},
		{"unwatch", 1, noScript, (*execution).unwatch},

		{"hello", -1, setup | beforeAuth, (*execution).hello},
		{"auth", -2, setup | beforeAuth, (*execution).auth},
		{"client", -2, setup, (*execution).client},
		{"select", 2, 0, (*execution).selectDB},
		{"reset", 1, control | beforeAuth, (*execution).reset},
		{"quit", -1, control | beforeAuth, (*execution).quit},

		{"ping", -1, 0, (*execution).ping},
		{"echo", 2, 0, (*execution).echo},
		{"time", 1, 0, (*execution).clock},
		{"info", -1, 0, (*execution).info},
		{"role", 1, noScript, (*execution).role},
		{"wait", 3, 0, (*execution).wait},
		{"command", -1, setup, (*execution).describeCommands},
	}
}

// has reports whether the command has any of the flags in f.
func (c *command) has(f flags) bool { return c.flags&f != 0 }

// accepts reports whether args has a valid length for the command.
func (c *command) accepts(args []string) bool {
	return len(args) == c.arity || (c.arity < 0 && len(args) >= -c.arity)
}

// lookup returns the command with the given name in any case, or nil.
func (s *Server) lookup(name string) *command { return s.commands[lower(name)] }

// lower converts the name of a command or an option to lowercase. Like Redis, it converts only
// ASCII letters.
func lower(word string) string {
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, word)
}
