//go:build unix

package script_test

import (
	"maps"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/tier"
)

// productions names each alternative and optional part of the syntax in section 8 of the Lua 5.1
// Reference Manual, followed by the lexical forms in section 2.1.
const productions = `
	block:empty stat:semicolon laststat:semicolon
	assign stat:call do while repeat if elseif else for for:step for:in local local:values local:function
	return:empty return:list break
	funcname funcname:field funcname:method
	varlist var:name var:index var:field namelist explist
	nil false true exp:varargs exp:function exp:parentheses
	call:method args:empty args:list args:table args:string
	parlist:empty parlist:names parlist:varargs parlist:both
	table:empty fieldlist fieldlist:trailing field:key field:name field:item fieldsep:comma fieldsep:semicolon
	+ - * / ^ % .. < <= > >= == ~= and or negation not #

	number:integer number:fraction number:exponent number:hex
	string:single string:double string:long string:level escape:letter escape:quote escape:decimal escape:newline
	comment comment:long comment:level
	space:tab space:formfeed space:vertical newline:lf newline:cr newline:crlf newline:lfcr`

// defaultPrograms is enough to cover every production.
const defaultPrograms = 500

func TestGeneratedProgramsMatchRedis(t *testing.T) {
	tier.System(t)
	covered, compared := comparePrograms(t, "program")
	if t.Failed() || compared < defaultPrograms/2 { // a replay of a few seeds
		return
	}
	want := slices.Sorted(strings.FieldsSeq(productions))
	if diff := cmp.Diff(want, slices.Sorted(maps.Keys(covered))); diff != "" {
		t.Errorf("productions in the compared programs (-want +got):\n%s", diff)
	}
}

func TestGeneratedLibraryCallsMatchRedis(t *testing.T) {
	tier.System(t)
	comparePrograms(t, "library")
}

// comparePrograms runs expansions of a rule on an engine and on Redis. It returns the productions
// and the number of the programs that both ran to the end.
func comparePrograms(t *testing.T, rule string) (covered map[string]bool, compared int) {
	t.Helper()
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skip("rounding and integer overflow in Redis depend on the platform; the engine follows linux/amd64")
	}
	rules, prelude := readGrammar(t), readFile(t, "testdata/prelude.lua")
	e, redis := stoppedEngine(), startRedis(t)
	limit := regexp.MustCompile(`^-ERR .*(exceed.* limit|registry overflow|directly after item|too many local)`)
	var mu sync.Mutex
	covered = map[string]bool{}
	rejected := 0
	seeds.Run(t, seeds.Count(t, defaultPrograms, defaultPrograms), func(t *testing.T, seed uint64) {
		g := newGenerator(rules, seed)
		program := g.join(g.derive(rule))
		source := prelude + program + " return log"
		got := eval(t, e, source)
		mu.Lock()
		defer mu.Unlock()
		if limit.MatchString(got) {
			rejected++
			return
		}
		want := redis.eval(t, source)
		if want.Kind != resp.Array {
			t.Fatalf("%q\nRedis returned %s", program, format(want))
		}
		if diff := cmp.Diff(strings.Split(format(want), `" "`), strings.Split(got, `" "`)); diff != "" {
			t.Fatalf("%q\nlog (-Redis +got):\n%s", program, diff)
		}
		compared++
		maps.Copy(covered, g.covered)
	})
	t.Logf("%d programs matched, and %d exceeded a limit", compared, rejected)
	if rejected > 5+compared/10 {
		t.Error("too many programs exceeded a limit")
	}
	return covered, compared
}

// TestGeneratedSyntaxErrorsMatchRedis damages statements, and checks that the engine compiles
// exactly those that Redis compiles.
func TestGeneratedSyntaxErrorsMatchRedis(t *testing.T) {
	tier.System(t)
	rules := readGrammar(t)
	e, redis := stoppedEngine(), startRedis(t)
	insertions := strings.Fields(`; , ( ) [ [[ ]] [= { } . .. ... : :: = " \ \256 -- 1 e x goto break`)
	insertions = append(insertions, "\n", "")
	var mu sync.Mutex
	seeds.Run(t, seeds.Count(t, defaultPrograms, defaultPrograms), func(t *testing.T, seed uint64) {
		mu.Lock()
		defer mu.Unlock()
		g := newGenerator(rules, seed)
		for range 20 {
			source := g.join(g.derive("statement"))
			i := g.IntN(len(source))
			source = source[:i] + insertions[g.IntN(len(insertions))] + source[i+g.IntN(2):]
			_, err := e.Compile(source)
			if err != nil && strings.Contains(err.Error(), "directly after item") {
				continue
			}
			if want := redis.do(t, "SCRIPT", "LOAD", source); (err != nil) != (want.Kind == resp.Error) {
				t.Fatalf("%q\nCompile returned %v, and Redis %s", source, err, format(want))
			}
		}
		redis.do(t, "SCRIPT", "FLUSH")
	})
}
