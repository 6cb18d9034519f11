package script

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"strings"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// An Engine compiles, caches and runs scripts. It is safe for concurrent use.
type Engine struct {
	cache    *cache
	throttle *throttle
	sandbox  *sandbox
	states   sync.Pool            // of *lua.LState
	clock    func() time.Duration // monotonic
}

// A Script is a compiled script. It remains valid after it is evicted from the cache.
type Script struct {
	sha      string
	main     *lua.LFunction
	readOnly bool
	size     int // estimated bytes of memory
}

// ReadOnly reports whether the script declares the flag no-writes in its shebang line. The call
// function that is passed to Run must enforce the flag.
func (s *Script) ReadOnly() bool { return s.readOnly }

// NewEngine returns an Engine with an empty cache.
func NewEngine() *Engine {
	start := time.Now()
	e := &Engine{
		cache:    newCache(),
		throttle: newThrottle(),
		sandbox:  newSandbox(),
		clock:    func() time.Duration { return time.Since(start) },
	}
	e.states.New = func() any { return e.sandbox.newState() }
	return e
}

// Compile returns the cached script for source, or compiles and caches it. The error is an *Error.
// Compiling a long script can wait for up to maxHeavyWait.
func (e *Engine) Compile(source string) (*Script, error) {
	if len(source) > maxSourceBytes {
		return nil, errorf("ERR script of %d bytes exceeds the size limit of %d bytes", len(source), maxSourceBytes)
	}
	sha := sha1Hex(source)
	if s := e.cache.get(sha); s != nil {
		return s, nil
	}
	if len(source) > maxLightSourceBytes {
		if err := e.throttle.acquire(nil); err != nil {
			return nil, err
		}
		defer e.throttle.release()
	}
	code, readOnly, err := parseShebang(source)
	if err != nil {
		return nil, err
	}
	proto, err := compile(code)
	if err != nil {
		return nil, err
	}
	s := &Script{
		sha:      sha,
		main:     &lua.LFunction{Env: e.sandbox.env, Proto: proto},
		readOnly: readOnly,
		size:     len(source) + compact(proto),
	}
	e.cache.add(s)
	return s, nil
}

// Load is like Compile, but returns the SHA-1 digest of source in hexadecimal.
func (e *Engine) Load(source string) (sha string, err error) {
	s, err := e.Compile(source)
	if err != nil {
		return "", err
	}
	return s.sha, nil
}

// Lookup returns the cached script with the given digest in either case, or nil. A full cache
// evicts the least recently used scripts, so Lookup can return nil even right after Load.
func (e *Engine) Lookup(sha string) *Script { return e.cache.get(strings.ToLower(sha)) }

// Flush empties the cache.
func (e *Engine) Flush() { e.cache.flush() }

// Run runs s and returns its result, which can be an error reply.
//
// Run invokes call for each redis.call and redis.pcall, with at least one argument. A reply of kind
// Error is an error that the script can catch. A Go error from call ends the script, and Run
// returns it unchanged. If the script raises an error or exceeds a limit, Run returns an *Error. If
// ctx ends first, Run can return the error of ctx.
func (e *Engine) Run(
	ctx context.Context, s *Script, keys, args []string, call func(args []string) (resp.Value, error),
) (resp.Value, error) {
	r := &run{call: call, keys: keys, args: args}
	r.start(ctx, e)
	defer r.finish()
	return r.execute(s)
}

func sha1Hex(s string) string {
	sum := sha1.Sum([]byte(s))
	return hex.EncodeToString(sum[:])
}
