package script_test

import (
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/internal/gateway/redis/script"
)

// An example is a script in testdata/scripts.txt with its reply.
type example struct {
	line         int
	source, want string
}

func readExamples(t testing.TB) []example {
	t.Helper()
	data, err := os.ReadFile("testdata/scripts.txt")
	if err != nil {
		t.Fatal(err)
	}
	var examples []example
	lines := strings.Split(strings.ReplaceAll(string(data), "\r\n", "\n"), "\n")
	for i, line := range lines {
		if want, ok := strings.CutPrefix(line, "\t"); ok {
			examples = append(examples, example{line: i, source: lines[i-1], want: want})
		}
	}
	if len(examples) == 0 {
		t.Fatal("testdata/scripts.txt has no examples")
	}
	return examples
}

// TestExamples runs all examples concurrently on one engine, so that it also detects state that
// leaks between runs.
func TestExamples(t *testing.T) {
	e := script.NewEngine()
	examples := readExamples(t)
	suffix := regexp.MustCompile(` script: [0-9a-f]{40}, on @user_script:1\.$`)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for _, ex := range examples {
				if got := suffix.ReplaceAllString(eval(t, e, ex.source), ""); got != ex.want {
					t.Errorf("scripts.txt:%d: %s\n got %s\nwant %s", ex.line, ex.source, got, ex.want)
				}
			}
		})
	}
	wg.Wait()
}

func TestErrorNamesScriptAndLine(t *testing.T) {
	const source = "#!lua\nlocal a = 1\nreturn redis.call('nope')"
	e := script.NewEngine()
	sha, _ := e.Load(source)
	want := "-ERR Unknown Redis command called from script script: " + sha + ", on @user_script:3."
	if got := eval(t, e, source); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

// TestSpecialCases covers the differences from Redis, and scripts of more than one line.
func TestSpecialCases(t *testing.T) {
	e := script.NewEngine()
	for source, want := range map[string]string{
		`return {tostring(2^53 - 1), "" .. 2^53 - 2}`:          `["9007199254740991" "9007199254740990"]`,
		`return table.concat({2^53 - 1})`:                      `"9007199254740991"`,
		`return {tostring({}):sub(1, 9), 1e100}`:               `["table: 0x" -9223372036854775808]`,
		`return server.call("ping")`:                           "+PONG",
		`return redis.call("hello")`:                           `["mode" "standalone"]`,
		`redis.setresp(3) return redis.call("hello").map.mode`: `"standalone"`,
		`error({})`:                                     "-ERR table script:",
		`return cjson.encode({})`:                       "'cjson' is not supported",
		`return os.time()`:                              "'os' is not supported",
		`return coroutine`:                              "'coroutine' is not supported",
		`return loadstring("return 1")`:                 "'loadstring' is not supported",
		`return getmetatable("")`:                       "'getmetatable' is not supported",
		`return string.dump(type)`:                      "'string.dump' is not supported",
		`redis.set_repl(redis.REPL_NONE)`:               "supports only redis.REPL_ALL",
		"#!lua":                                         "-ERR Invalid script shebang",
		"#!js\nreturn 1":                                "-ERR Unexpected engine in script shebang: #!js",
		"#!lua name=x\nreturn 1":                        "-ERR Unknown lua shebang option: name=x",
		"#!lua flags=no-cluster,fast\nreturn 1":         "-ERR Unexpected flag in script shebang: fast",
		"#!lua flags=\r\nreturn 'ok'":                   `"ok"`,
		"-- comment\nreturn [[a\nb]] --[[ comment\n ]]": `"a\nb"`,
	} {
		if got := eval(t, e, source); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", source, got, want)
		}
	}
}

// FuzzScript checks that no script panics, hangs or causes an internal error.
func FuzzScript(f *testing.F) {
	for _, ex := range readExamples(f) {
		f.Add(ex.source)
	}
	e := script.NewEngine()
	f.Fuzz(func(t *testing.T, source string) {
		if got := eval(t, e, source); strings.HasPrefix(got, "-ERR internal error") {
			t.Errorf("%q: %s", source, got)
		}
	})
}
