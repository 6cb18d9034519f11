package script_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/gateway/redis/script"
)

const unlock = `
local value = redis.call("GET", KEYS[1])
if value == ARGV[1] then
	return redis.call("DEL", KEYS[1])
end
return value and 0 or -1`

func TestUnlockScript(t *testing.T) {
	e := script.NewEngine()
	var calls [][]string
	reply, err := e.Run(t.Context(), mustCompile(t, e, unlock), []string{"job"}, []string{"owner"},
		func(args []string) (resp.Value, error) {
			calls = append(calls, args)
			if args[0] == "GET" {
				return resp.NewBulk("owner"), nil
			}
			return resp.NewInteger(1), nil
		})
	if err != nil || format(reply) != "1" {
		t.Errorf("Run = %s, %v; want 1", format(reply), err)
	}
	if diff := cmp.Diff([][]string{{"GET", "job"}, {"DEL", "job"}}, calls); diff != "" {
		t.Errorf("commands (-want +got):\n%s", diff)
	}
}

func TestScriptCannotCatchGoError(t *testing.T) {
	e := script.NewEngine()
	failure := errors.New("cluster unavailable")
	for _, source := range []string{
		`redis.call("get", "a")`,
		`redis.pcall("get", "a")`,
		`pcall(redis.call, "get", "a")`,
		`pcall(pcall, redis.pcall, "get", "a")`,
		`xpcall(function() redis.call("get", "a") end, function() redis.call("del", "a") end)`,
		`xpcall(error, function() redis.call("get", "a") end)`,
	} {
		calls := 0
		_, err := e.Run(t.Context(), mustCompile(t, e, source+` redis.call("del", "a")`), nil, nil,
			func([]string) (resp.Value, error) {
				calls++
				return resp.Value{}, failure
			})
		if !errors.Is(err, failure) || calls != 1 {
			t.Errorf("%s: Run returned %v after %d commands, want %v after 1", source, err, calls, failure)
		}
	}
}

// Redis runs each of these statements, so a script that caught the error would take another path.
func TestScriptCannotCatchErrorThatRedisLacks(t *testing.T) {
	e := stoppedEngine()
	for statement, want := range map[string]string{
		`cjson.decode("1")`:                                        "'cjson' is not supported",
		`table.foreach({}, type)`:                                  "'table.foreach' is not supported",
		`redis.set_repl(redis.REPL_NONE)`:                          "supports only redis.REPL_ALL",
		`unpack({}, 1, 5000)`:                                      "stack limit",
		`type(1, unpack({}, 1, 4095))`:                             "registry overflow",
		`string.find("", ("a?"):rep(600))`:                         "pattern exceeds",
		`local function f(n) return n == 0 or f(n - 1) end f(300)`: "stack overflow",
	} {
		for _, catch := range []string{"pcall(f)", "pcall(pcall, f)", "xpcall(f, type)", "xpcall(error, f)"} {
			source := "local function f() " + statement + " end " + catch + " return 1"
			if got := eval(t, e, source); !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want an error with %q", source, got, want)
			}
		}
	}
}

func TestTooManyUpvaluesAreRejected(t *testing.T) {
	var names []string
	for i := range 256 {
		names = append(names, fmt.Sprint("v", i))
	}
	source := fmt.Sprintf("local %s return function() local %s return function() return {%[1]s, %[2]s} end end",
		strings.Join(names[:128], ","), strings.Join(names[128:], ","))
	if got := eval(t, script.NewEngine(), source); !strings.Contains(got, "limit of 255 upvalues") {
		t.Errorf("got %s, want an error for the limit", got)
	}
}

func TestPanicEndsOnlyTheScript(t *testing.T) {
	e := script.NewEngine()
	s := mustCompile(t, e, `pcall(redis.call, "get", "a")`)
	_, err := e.Run(t.Context(), s, nil, nil, func([]string) (resp.Value, error) { panic("defect") })
	if want := "ERR internal error in a script: defect"; err == nil || err.Error() != want {
		t.Errorf("Run returned %v, want %s", err, want)
	}
}

func TestReadOnlyLibraries(t *testing.T) {
	e := script.NewEngine()
	for _, library := range []string{"_G", "redis", "string", "table", "math"} {
		eval(t, e, "local t = "+library+" pcall(rawset, t, 1, 1) pcall(table.insert, t, 1) t[1] = 1")
		if got := eval(t, e, "return #"+library); got != "0" {
			t.Errorf("a later script found %s elements in %s, want 0", got, library)
		}
	}
}

func TestLoadLookupFlush(t *testing.T) {
	e := script.NewEngine()
	sha, err := e.Load("return 1")
	if want := "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"; sha != want || err != nil {
		t.Fatalf("Load = %q, %v; want %q", sha, err, want)
	}
	s := e.Lookup(strings.ToUpper(sha))
	if s == nil || s != mustCompile(t, e, "return 1") {
		t.Fatal("Lookup and Compile did not return the cached script")
	}
	e.Flush()
	if e.Lookup(sha) != nil {
		t.Error("the script is cached after Flush")
	}
	if reply, err := e.Run(t.Context(), s, nil, nil, nil); err != nil || reply.Int != 1 {
		t.Errorf("Run after Flush = %s, %v; want 1", format(reply), err)
	}
}

func TestCacheEvictsLeastRecentlyUsed(t *testing.T) {
	for name, test := range map[string]struct {
		count   int
		padding string
	}{
		"by count": {4096, ""},
		"by size":  {600, strings.Repeat(" ", 30_000)},
	} {
		t.Run(name, func(t *testing.T) {
			e := script.NewEngine()
			used, _ := e.Load("return 'used'")
			unused, _ := e.Load("return 'unused'")
			for i := range test.count {
				mustCompile(t, e, fmt.Sprint("return ", i, " --", test.padding))
				if e.Lookup(used) == nil {
					t.Fatalf("script %d evicted a script in use", i)
				}
			}
			if e.Lookup(unused) != nil {
				t.Error("the unused script is still cached")
			}
		})
	}
}

func TestReadOnlyFlag(t *testing.T) {
	e := script.NewEngine()
	for source, want := range map[string]bool{
		"return 1":                                  false,
		"#!lua flags=allow-oom\nreturn 1":           false,
		"#!lua flags=allow-oom,no-writes\nreturn 1": true,
	} {
		if got := mustCompile(t, e, source).ReadOnly(); got != want {
			t.Errorf("%q: ReadOnly = %v, want %v", source, got, want)
		}
	}
}

func BenchmarkUnlock(b *testing.B) {
	e := script.NewEngine()
	sha, _ := e.Load(unlock)
	keys, args := []string{"job"}, []string{"owner"}
	call := func([]string) (resp.Value, error) { return resp.NewBulk("owner"), nil }
	b.ReportAllocs()
	for b.Loop() {
		if _, err := e.Run(b.Context(), e.Lookup(sha), keys, args, call); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkExtend measures a script with loops and arithmetic.
func BenchmarkExtend(b *testing.B) {
	e := script.NewEngine()
	s := mustCompile(b, e, `
		for i = 1, #KEYS do if redis.call("GET", KEYS[i]) ~= ARGV[1] then return 0 end end
		local count = 0
		for _, key in ipairs(KEYS) do
			redis.call("PEXPIRE", key, tonumber(ARGV[2]) * 1000 + redis.call("PTTL", key))
			count = count + 1
		end
		return count`)
	keys, args := []string{"a", "b"}, []string{"owner", "30"}
	call := func(args []string) (resp.Value, error) {
		if args[0] == "GET" {
			return resp.NewBulk("owner"), nil
		}
		return resp.NewInteger(1), nil
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := e.Run(b.Context(), s, keys, args, call); err != nil {
			b.Fatal(err)
		}
	}
}
