package script_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/gateway/redis/script"
)

// stoppedEngine returns an engine whose time limit is never reached, however slow the machine is.
func stoppedEngine() *script.Engine {
	e := script.NewEngine()
	e.SetClock(func() time.Duration { return 0 })
	return e
}

func TestRunawayScriptsReachLimit(t *testing.T) {
	const (
		steps  = "limit of 1000000 instructions"
		memory = "memory limit of 4 MiB"
		big    = `local s = ("x"):rep(1e5) `
		// maxAllocated includes garbage, such as the old copies of a growing slice.
		maxAllocated = 64 << 20
	)
	e := stoppedEngine()
	for _, test := range []struct{ source, want string }{
		{`while true do end`, steps},
		{`for i = 1, 0, 0 do end`, steps},
		{`local function f() return f() end f()`, "stack overflow"},
		{`while true do redis.call("ping") end`, memory},
		{`while true do redis.call("get", "a") end`, steps},
		{`pcall(function() while true do end end) return 1`, steps},
		{`xpcall(error, function() while true do end end) return 1`, steps},
		{`while true do pcall(error) end`, steps},
		{`pcall(string.rep, "x", 1e8) return 1`, memory},
		{`local function f() pcall(f) end f()`, "8 nested pcalls"},
		{`local function f() f() end f()`, "stack overflow"},
		{`local function f() ("a"):gsub(".", f) end f()`, "stack overflow"},
		{`local function f(...) return f(1, ...) end f(unpack({}, 1, 1000))`, "overflow"},
		{`return unpack({}, 1, 1e9)`, "stack limit of 4096 values"},
		{big + `return s:byte(1, -1)`, "stack limit of 4096 values"},

		{`local s = "x" for i = 1, 27 do s = s .. s end`, memory},
		{`local t = {} t[6e6] = 1`, memory},
		{`local t, u = {}, {} t.a, u[6e6] = 1, 1`, memory},
		{`return {[6e6] = 1}`, memory},
		{`local k = 6e6 return {[k] = 1}`, memory},
		{`local function f(...) return arg end while true do f() end`, memory},
		{`rawset({}, 6e6, 1)`, memory},
		{`table.insert({}, 6e6, 1)`, memory},
		{`table.insert({}, -1e9, 1)`, steps},
		{`local t = {} for i = 1, 1e9 do t[-i] = i end`, memory},
		{`local t while true do t = {t} end`, memory},
		{`local t while true do t = {} t.a = t end`, memory},
		{`local f while true do local g = f f = function() return g end end`, memory},
		{`local function f(...) local t while true do t = {t, ...} end end f(unpack({}, 1, 1000))`, memory},
		{`return ("x"):rep(1e18)`, memory},
		{big + `while true do s:upper() end`, memory},
		{big + `return s:gsub(".", s)`, memory},
		{big + `return s:gsub(".+", ("%0"):rep(1000))`, memory},
		{big + `local t = {} for i = 1, 99 do t[i] = s end return ("%s"):rep(99):format(unpack(t))`, memory},
		{big + `local t = {} for i = 1, 1000 do t[i] = i end return table.concat(t, s)`, memory},
		{big + `while true do pcall(error, s) end`, memory},
		{big + `while true do redis.sha1hex(s) end`, steps},
		{big + `while true do s:find("y") end`, steps},
		{big + `return s:find(".-y")`, steps},
		{big + `return s:find("%bxy")`, steps},
		{`return ("a"):rep(40):find(("a?"):rep(40) .. ("a"):rep(40))`, steps},
		{`return ("a"):find(("a?"):rep(1000))`, "pattern exceeds the size limit of 1024 bytes"},
		{`local t = {} for i = 1, 3e4 do t[i] = i end while true do table.sort(t) end`, memory},

		{`local t = {} t[1] = t return t`, "32 nested tables"},
		{`local t = {} t.map = t return t`, "32 nested tables"},
		{`local t = {} for i = 1, 30 do t = {t, t} end return t`, "size limit of 1 MiB"},
		{big + `local t = {} for i = 1, 1000 do t[i] = s end return t`, "size limit of 1 MiB"},
		{big + `error(s)`, "xxx... script:"},

		{"return 1" + strings.Repeat(" ", 32<<10), "size limit of 32768 bytes"},
		{"return " + strings.Repeat("{", 10_000) + strings.Repeat("}", 10_000), "limit of 200 levels"},
		{"return " + strings.Repeat("not ", 8000) + "1", "limit of 200 levels"},
		{"return 1" + strings.Repeat("+1", 15_000), "limit of 200 levels"},
		{"return KEYS" + strings.Repeat(".a", 15_000), "limit of 200 levels"},
		{strings.Repeat("do ", 4000) + strings.Repeat("end ", 4000), "limit of 200 levels"},
		{"return {" + strings.Repeat("1,", 50) + "x = 2}", "directly after item 50"},
		{"return {" + strings.Repeat("1,", 100) + "unpack(KEYS)}", "directly after item 100"},
		{"return 1" + strings.Repeat(" ..1", 8000), "Error compiling script"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := eval(t, e, test.source)
		runtime.ReadMemStats(&after)
		if !strings.HasPrefix(got, "-ERR ") || !strings.Contains(got, test.want) || len(got) > 1200 {
			t.Errorf("%.100s: got %.200s, want an error with %q", test.source, got, test.want)
		}
		if n := after.TotalAlloc - before.TotalAlloc; n > maxAllocated {
			t.Errorf("%.100s: allocated %d MiB", test.source, n>>20)
		}
		if got := eval(t, e, `return KEYS[1] .. "!"`); got != `"k1!"` {
			t.Fatalf("%.100s: the next script returned %s", test.source, got)
		}
	}
}

func TestComputeTimeLimit(t *testing.T) {
	e := script.NewEngine()
	var now time.Duration
	e.SetClock(func() time.Duration {
		now += 100 * time.Millisecond
		return now
	})
	if got := eval(t, e, `pcall(function() while true do end end)`); !strings.Contains(got, "time limit of 1s") {
		t.Errorf("got %s, want an error for the time limit", got)
	}
}

func TestWaitingForCommandsIsNotComputeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := script.NewEngine()
		s := mustCompile(t, e, `for i = 1, 100 do redis.call("get", "a") end`)
		_, err := e.Run(t.Context(), s, nil, nil, func([]string) (resp.Value, error) {
			time.Sleep(time.Minute)
			return resp.Value{}, nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestCancellationEndsScript(t *testing.T) {
	e := stoppedEngine()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := mustCompile(t, e, `redis.call("get", "a") for i = 1, 1000 do end`)
	_, err := e.Run(ctx, s, nil, nil, func([]string) (resp.Value, error) {
		cancel()
		return resp.Value{}, nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Run returned %v, want %v", err, context.Canceled)
	}
}

func TestHeavyScriptsDoNotDelayLightScripts(t *testing.T) {
	for name, source := range map[string]string{
		"instructions": `for i = 1, 11000 do end redis.call("get", "a") for i = 1, 1000 do end`,
		"memory":       `string.rep("x", 2e5) redis.call("get", "a") for i = 1, 1000 do end`,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testThrottle(t, source) })
		})
	}
}

// testThrottle runs copies of a heavy script, which block in their command and thereby keep their
// slots.
func testThrottle(t *testing.T, source string) {
	const maxWaiting, excess = 64, 10
	e := script.NewEngine()
	heavy := mustCompile(t, e, source)
	results, proceed := make(chan error, 100), make(chan struct{})
	start := func(n int) {
		for range n {
			go func() {
				_, err := e.Run(t.Context(), heavy, nil, nil, func([]string) (resp.Value, error) {
					<-proceed
					return resp.Value{}, nil
				})
				results <- err
			}()
		}
	}
	expect := func(when string, n int, busy bool) {
		t.Helper()
		synctest.Wait()
		if len(results) != n {
			t.Errorf("%s: %d scripts ended, want %d", when, len(results), n)
		}
		for len(results) > 0 {
			if err := <-results; (err != nil) != busy || busy && !strings.HasPrefix(err.Error(), "BUSY ") {
				t.Errorf("%s: Run returned %v", when, err)
			}
		}
	}
	start(e.HeavySlots() + maxWaiting + excess)
	expect("with a full queue", excess, true)

	// The longest scripts of lock libraries run two commands for each of 64 keys.
	const light = `local n = 0
		for i = 1, 64 do if not redis.call("get", "key" .. i) then n = n + 1 end end
		for i = 1, 64 do redis.call("ping") end
		return n`
	if got := eval(t, e, light); got != "64" {
		t.Errorf("light script returned %s, want 64", got)
	}
	if got := eval(t, e, "return 1"+strings.Repeat(" ", 5000)); !strings.HasPrefix(got, "-BUSY ") {
		t.Errorf("long source returned %s, want BUSY", got)
	}
	time.Sleep(5 * time.Second)
	expect("after the maximum wait", maxWaiting, true)

	start(3)
	time.Sleep(2 * time.Second) // longer than the time limit
	synctest.Wait()
	close(proceed)
	expect("after the slots became free", e.HeavySlots()+3, false)
}
