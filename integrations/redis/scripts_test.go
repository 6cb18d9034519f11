//go:build unix

package redis_test

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A scriptBuilder collects the statements and arguments of a script.
type scriptBuilder struct {
	*generator

	source string
	argv   []string
}

// operand returns a Lua expression for a command argument.
func (b *scriptBuilder) operand(arg string) string {
	if i := slices.Index(b.keys, arg); i >= 0 {
		return fmt.Sprintf("KEYS[%d]", i+1)
	}
	n, err := strconv.ParseInt(arg, 10, 32)
	isNumber := err == nil && strconv.FormatInt(n, 10) == arg
	if isNumber && b.IntN(3) == 0 {
		return arg
	}
	if arg != "" && strings.Trim(strings.ToLower(arg), "abcdefghijklmnopqrstuvwxyz") == "" {
		return strconv.Quote(arg)
	}
	b.argv = append(b.argv, arg)
	if isNumber && b.IntN(2) == 0 {
		return fmt.Sprintf("tonumber(ARGV[%d])", len(b.argv))
	}
	return fmt.Sprintf("ARGV[%d]", len(b.argv))
}

// call returns a Lua expression that runs a command. It uses redis.pcall for a command that fails,
// because only the gateway discards the changes of a failed script.
func (b *scriptBuilder) call(c command) string {
	function := pick(b.generator, "call", "pcall")
	if slices.Contains(invalidForms(), form{c.label, "error"}) {
		function = "pcall"
	}
	var operands []string
	for _, arg := range c.args {
		operands = append(operands, b.operand(arg))
	}
	return fmt.Sprintf("redis.%s(%s)", function, strings.Join(operands, ", "))
}

// addStatement adds a statement that appends one reply to the table r, and returns the command that
// the reply is counted for.
func (b *scriptBuilder) addStatement() command {
	if b.IntN(2) == 0 {
		c := b.simple()
		b.source += fmt.Sprintf("r[#r + 1] = %s\n", b.call(c))
		return c
	}
	write := b.from(writeForms())
	key := b.operand(write.args[1])
	var label, condition string
	switch b.IntN(4) {
	case 0:
		label, condition = "if GET equals", fmt.Sprintf(`redis.call("get", %s) == %s`, key, b.operand(b.value()))
	case 1:
		label, condition = "if MGET differs", fmt.Sprintf(`redis.call("mget", %s)[1] ~= %s`, key, b.operand(b.value()))
	case 2:
		label, condition = "if not EXISTS", fmt.Sprintf(`redis.call("exists", %s) == 0`, key)
	default:
		b.source += fmt.Sprintf("redis.call('get', %s)\ntable.insert(r, %s)\n", key, b.call(write))
		return write
	}
	b.source += fmt.Sprintf("if %s then r[#r + 1] = {%s} else r[#r + 1] = 0 end\n", condition, b.call(write))
	return command{label: label, parts: []command{write}}
}

func (b *scriptBuilder) eval(label string) command {
	args := []string{"EVAL", b.source, strconv.Itoa(len(b.keys))}
	return command{label: label, args: slices.Concat(args, b.keys, b.argv)}
}

// script returns an EVAL that runs random commands and returns their replies.
func (g *generator) script() command {
	b := &scriptBuilder{generator: g, source: "local r = {}\n"}
	var parts []command
	for range 1 + g.IntN(4) {
		parts = append(parts, b.addStatement())
	}
	b.source += "return r"
	c := b.eval("EVAL")
	c.parts = parts
	return c
}

// cachedScript returns an EVALSHA that is usually preceded by SCRIPT LOAD.
func (g *generator) cachedScript() []command {
	run := g.script()
	// The comment makes the script unique. Each gateway has its own cache, but redis-server has
	// one.
	source := fmt.Sprintf("%s -- %d", run.args[1], g.Uint64())
	sha := fmt.Sprintf("%x", sha1.Sum([]byte(source)))
	run.label, run.args[0], run.args[1] = "EVALSHA", "EVALSHA", pick(g, sha, strings.ToUpper(sha))
	commands := []command{{args: []string{"SCRIPT", "LOAD", source}}, {args: []string{"SCRIPT", "EXISTS", sha}}, run}
	return commands[pick(g, 0, 0, 1):]
}

// failingScript returns an EVAL that fails before it has changed a key.
func (g *generator) failingScript() command {
	b := &scriptBuilder{generator: g, source: pick(g,
		`return redis.call("pexpire", KEYS[1], "soon")`, `return redis.call("get")`, `return redis.call()`,
		`return redis.call("get", {})`, `error("failed")`, `error({err = "BUSY failed"})`, `return KEYS[1] + 1`,
		`return undefined`, `global = 1`, `return (`, `return nil .. "x"`, `assert(false)`,
		`return redis.error_reply("LOCKED by another client")`, `return {err = "LOCKED"}`)}
	c := b.eval("EVAL that fails")
	c.codeOnly = true
	return c
}

// expressionScript returns an EVAL that tests the Lua library and the conversion of results.
func (g *generator) expressionScript() command {
	b := &scriptBuilder{generator: g, argv: []string{g.value(), strconv.Itoa(g.IntN(500))}}
	b.source = "return " + g.expression(pick(g, "<any>", "{<any>, <any>, <any>}"), 3)
	return b.eval("EVAL of an expression")
}

// expression replaces each placeholder in a template with a Lua expression of that type, whose
// nesting is at most depth.
func (g *generator) expression(template string, depth int) string {
	before, rest, found := strings.Cut(template, "<")
	kind, after, _ := strings.Cut(rest, ">")
	if !found {
		return template
	}
	var leaves, nested []string
	switch kind {
	case "number":
		leaves = []string{"0", "1", "(-3)", "7", "2.5", "(-0.75)", "#KEYS", "#ARGV[1]", "tonumber(ARGV[2])"}
		nested = []string{
			"(<number> + <number>)", "(<number> - <number>)", "(<number> * 3)", "(<number> / 4)", "(<number> % 3)",
			"math.floor(<number>)", "math.max(<number>, <number>)", "math.abs(<number>)", "string.len(<string>)",
			"(ARGV[2] + <number>)", "(tonumber(<string>) or 9)", `(string.find(<string>, "-", 1, true) or 0)`,
		}
	case "string":
		leaves = []string{`""`, `"12"`, `"lock"`, "ARGV[1]", "ARGV[2]", "KEYS[3]"}
		nested = []string{
			"(<string> .. <string>)", `(<string> .. ":" .. (<number> + 0.5))`, "tostring(<boolean>)",
			"string.sub(<string>, 2, -2)", "string.upper(<string>)", "type(<any>)", "redis.sha1hex(<string>)",
			`string.format("%d/%s", <number>, KEYS[1])`, `table.concat({<string>, <string>}, ",")`,
			`(string.match(<string>, "^(%a+)%-") or "none")`, `(string.gsub(<string>, "%d", "#"))`,
		}
	case "boolean":
		leaves = []string{"true", "false", `(redis.call("get", KEYS[1]) == false)`}
		nested = []string{"(<number> == <number>)", "(<string> ~= <string>)", "(not <any>)"}
	default:
		leaves = []string{"nil", "{}", `redis.call("get", KEYS[2])`, `redis.status_reply("DONE")`, `{ok = "FINE"}`}
		nested = []string{"<number>", "<string>", "<boolean>", "{<any>, <any>}", "(<boolean> and <any> or <any>)"}
	}
	if depth == 0 || g.IntN(4) == 0 {
		nested = leaves
	}
	return before + g.expression(pick(g, nested...), depth-1) + g.expression(after, depth)
}
