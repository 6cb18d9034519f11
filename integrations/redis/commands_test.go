//go:build unix

package redis_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// A form is a command with placeholders, which generator.expand describes.
type form struct {
	template string
	// outcomes lists the kinds of replies that the test must receive; see outcome.
	outcomes string
}

// commandForms returns the commands that the gateway accepts in every state.
func commandForms() []form {
	return []form{
		{"SET <key> <value> NX", "ok null"},
		{"SET <key> <value> NX <expiry>", "ok null"},
		{"SET <key> <value> <expiry> NX", "ok null"},
		{"SET <key> <value> NX GET <expiry>", "ok null"},
		{"SET <key> <value> IFEQ <value>", "ok null"},
		{"SET <key> <value> IFEQ <value> <expiry>", "ok null"},
		{"SET <key> <value> IFEQ <value> KEEPTTL", "ok null"},
		{"SET <key> <value> IFEQ <value> GET", "ok null"},
		{"SETNX <key> <value>", "ok 0"},
		{"MSETNX <key> <value> <key> <value>", "ok 0"},
		{"GET <key>", "ok null"},
		{"MGET <keys>", "ok"},
		{"GETRANGE <key> <index> <index>", "ok empty"},
		{"STRLEN <key>", "ok 0"},
		{"EXISTS <keys>", "ok 0"},
		{"TYPE <key>", "ok"},
		{"TTL <key>", "ok -1 -2"},
		{"PTTL <key>", "ok -1 -2"},
		{"EXPIRETIME <key>", "ok -1 -2"},
		{"PEXPIRETIME <key>", "ok -1 -2"},
		{"EXPIREAT <key> <unix-seconds>", "ok 0"},
		{"PEXPIREAT <key> <unix-milliseconds> <comparison>", "ok 0"},
		{"EXPIREAT <key> 1000", "ok 0"},
		{"EXPIRE <key> <seconds>", "ok 0"},
		{"PEXPIRE <key> <milliseconds>", "ok 0"},
		{"EXPIRE <key> <seconds> <comparison>", "ok 0"},
		{"PEXPIRE <key> <milliseconds> <comparison>", "ok 0"},
		{"PEXPIRE <key> <nonpositive>", "ok 0"},
		{"PERSIST <key>", "ok 0"},
		{"GETEX <key> <expiry>", "ok null"},
		{"GETEX <key> PERSIST", "ok null"},
		{"GETDEL <key>", "ok null"},
		{"DEL <keys>", "ok 0"},
		{"UNLINK <keys>", "ok 0"},
		{"DELEX <key>", "ok 0"},
		{"DELEX <key> IFEQ <value>", "ok 0"},
		{"DELEX <key> IFNE <value>", "ok 0"},
		{"SELECT <database>", "ok"},
		{"PING", "ok"},
		{"PING <value>", "ok"},
		{"ECHO <value>", "ok"},
	}
}

// invalidForms returns commands that fail when they are executed.
func invalidForms() []form {
	return []form{
		{"SET <key> <value> NX PX <nonpositive>", "error"},
		{"SET <key> <value> NX EX <nonnumber>", "error"},
		{"SET <key> <value> NX EX 9223372036854775807", "error"},
		{"SET <key> <value> NX XX", "error"},
		{"SET <key> <value> NX IFEQ <value>", "error"},
		{"SET <key> <value> NX KEEPTTL <expiry>", "error"},
		{"SET <key> <value> NX EX <seconds> PX <milliseconds>", "error"},
		{"SET <key> <value> NX PX", "error"},
		{"SET <key> <value> NX SOON", "error"},
		{"MSETNX <key> <value> <key>", "error"},
		{"GETRANGE <key> <index> <nonnumber>", "error"},
		{"PEXPIRE <key> <nonnumber>", "error"},
		{"EXPIRE <key> <seconds> NX GT", "error"},
		{"EXPIRE <key> <seconds> GT LT", "error"},
		{"EXPIRE <key> <seconds> SOON", "error"},
		{"DELEX <key> IFEQ", "error"},
		{"GETEX <key> KEEPTTL", "error"},
		{"SELECT 16", "error"},
	}
}

// malformedForms returns commands with a wrong number of arguments, which abort a MULTI block.
func malformedForms() []form {
	return []form{
		{"GET", "error"},
		{"GET <key> <key>", "error"},
		{"SET <key>", "error"},
		{"PEXPIRE <key>", "error"},
		{"DEL", "error"},
	}
}

// writeForms returns the commands that the gateway accepts only after a script has read the key.
func writeForms() []form {
	return []form{
		{"SET <key> <value>", "ok"},
		{"SET <key> <value> <expiry>", "ok"},
		{"SET <key> <value> KEEPTTL", "ok"},
		{"SET <key> <value> XX <expiry>", "ok null"},
		{"SET <key> <value> GET", "ok null"},
		{"SET <key> <value> IFNE <value>", "ok null"},
		{"GETSET <key> <value>", "ok null"},
		{"MSET <key> <value>", "ok"},
		{"SETEX <key> <seconds> <value>", "ok"},
		{"PSETEX <key> <milliseconds> <value>", "ok"},
	}
}

// A command is a generated request.
type command struct {
	label string // the name under which its outcome is counted
	args  []string
	// parts are the commands whose replies are the elements of this command's reply.
	parts []command
	// codeOnly restricts the comparison of an error reply to its code.
	codeOnly bool
}

// maxHours is the longest generated TTL, which is below the gateway's limit of 30 days.
const maxHours = 700

// A generator creates the commands of one round, which has its own keys.
type generator struct {
	*rand.Rand

	keys []string
	// hours contains the unused TTLs. With two equal TTLs, the result of EXPIRE GT would depend on
	// whether the clock had advanced between the commands.
	hours []int
}

func newGenerator(random *rand.Rand, round int) *generator {
	g := &generator{Rand: random, hours: random.Perm(maxHours)}
	for _, name := range []string{"a", "jobs/b", "{c}: é"} {
		g.keys = append(g.keys, fmt.Sprint(round, "/", name))
	}
	return g
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) key() string { return pick(g, g.keys...) }

// value prefers two values, so that comparisons often succeed.
func (g *generator) value() string {
	if g.IntN(5) > 0 {
		return pick(g, "owner-a", "owner-b")
	}
	return pick(g, "", "1", "OWNER-A", "owner-a ", "\x00\xff\r\n+OK", strings.Repeat("long", 200))
}

func (g *generator) ttl() time.Duration {
	hours := g.hours[0] + 1
	g.hours = g.hours[1:]
	return time.Duration(hours) * time.Hour
}

// expand returns the arguments for one word of a template.
func (g *generator) expand(word string) []string {
	integer := func(n int64) string { return strconv.FormatInt(n, 10) }
	switch word {
	case "<key>":
		word = g.key()
	case "<keys>":
		return []string{g.key(), g.key(), g.key()}[:pick(g, 1, 1, 2, 3)]
	case "<value>":
		word = g.value()
	case "<seconds>":
		word = integer(g.ttl().Milliseconds() / 1000)
	case "<milliseconds>":
		word = integer(g.ttl().Milliseconds())
	case "<unix-seconds>":
		word = integer(time.Now().Add(g.ttl()).Unix())
	case "<unix-milliseconds>":
		word = integer(time.Now().Add(g.ttl()).UnixMilli())
	case "<expiry>":
		return g.arguments(pick(g,
			"EX <seconds>", "PX <milliseconds>", "EXAT <unix-seconds>", "PXAT <unix-milliseconds>"))
	case "<database>":
		word = pick(g, "0", "0", "0", "3")
	case "<comparison>":
		return g.arguments(pick(g, "NX", "XX", "GT", "LT", "XX GT", "XX LT"))
	case "<index>":
		word = integer(g.Int64N(21) - 10)
	case "<nonpositive>":
		word = pick(g, "0", "-1", "-5000")
	case "<nonnumber>":
		word = pick(g, "", "ten", "1.5", "1e3", "+5", "05", " 5", "-0", "9223372036854775808")
	default:
		word = pick(g, word, strings.ToLower(word))
	}
	return []string{word}
}

func (g *generator) arguments(template string) []string {
	var args []string
	for word := range strings.FieldsSeq(template) {
		args = append(args, g.expand(word)...)
	}
	return args
}

func (g *generator) from(forms []form) command {
	template := pick(g, forms...).template
	return command{label: template, args: g.arguments(template)}
}

// simple returns a command that a server queues in a MULTI block and accepts from a script.
func (g *generator) simple() command {
	switch n := g.IntN(10); {
	case n == 0:
		return g.from(invalidForms())
	case n < 3:
		return g.from(commandForms()[:4]) // keep the keys in use
	}
	return g.from(commandForms())
}

// transaction returns a MULTI block, which may depend on watched keys.
func (g *generator) transaction() []command {
	var commands []command
	if g.IntN(3) == 0 {
		change := pick(g, "SETNX <key> <value>", "DEL <key>")
		commands = []command{{args: g.arguments("WATCH <keys>")}, {args: g.arguments(change)}}
	}
	commands = append(commands, command{args: []string{"MULTI"}})
	end := command{label: "EXEC", args: []string{"EXEC"}}
	for range g.IntN(5) {
		queued := g.simple()
		if g.IntN(6) == 0 {
			queued = g.script()
		}
		end.parts = append(end.parts, queued)
		commands = append(commands, command{args: queued.args})
	}
	switch g.IntN(12) {
	case 0:
		end = command{label: "DISCARD", args: []string{"DISCARD"}}
	case 1:
		commands = append(commands, g.from(malformedForms()))
	}
	return append(commands, end)
}

// batch returns the commands for one write to a connection.
func (g *generator) batch() []command {
	var commands []command
	for range pick(g, 1, 1, 1, 2, 5) {
		switch n := g.IntN(40); {
		case n < 4:
			commands = append(commands, g.transaction()...)
		case n < 10:
			commands = append(commands, g.script())
		case n < 13:
			commands = append(commands, g.cachedScript()...)
		case n < 17:
			commands = append(commands, g.expressionScript())
		case n < 18:
			commands = append(commands, g.failingScript())
		case n < 19:
			commands = append(commands, g.from(malformedForms()))
		default:
			commands = append(commands, g.simple())
		}
	}
	return commands
}

// state returns the commands that read the value and the TTL of every key.
func (g *generator) state() []command {
	commands := []command{{args: append([]string{"MGET"}, g.keys...)}}
	for _, key := range g.keys {
		commands = append(commands, command{args: []string{"PTTL", key}})
	}
	return commands
}
