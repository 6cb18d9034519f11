//go:build unix

package redis_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	redsyncpool "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredis "github.com/redis/go-redis/v9"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/nodeproject"
)

// A driver performs one operation with a lock library, without waiting for the lock. It keeps one
// client for each URL, so that the library has to reconnect after a gateway restart.
//
// The drivers in testdata are processes. They read one request per line from standard input and
// write one response per line to standard output, both as JSON.
type driver func(request) response

// A driverFactory starts a driver that trusts the CA in caFile for rediss:// URLs.
type driverFactory func(t *testing.T, caFile string) driver

type request struct {
	Op      string `json:"op"` // acquire, extend or release
	URL     string `json:"url"`
	Name    string `json:"name"`
	Seconds int    `json:"seconds"` // the new TTL; 0 for a lock that does not expire
	Value   string `json:"value"`   // for extend and release, the value that acquire returned
}

func (r request) ttl() time.Duration { return time.Duration(r.Seconds) * time.Second }

type response struct {
	OK    bool   `json:"ok"`    // false if another client holds the lock
	Value string `json:"value"` // the random value with which the library acquired the lock
	Error string `json:"error"` // any other failure
}

// newResponse returns the response for the result of a Go library.
func newResponse(value string, err error, isRejection bool) response {
	if err != nil && !isRejection {
		return response{Error: err.Error()}
	}
	return response{OK: err == nil, Value: value}
}

// goRedisClients returns a function that returns the client for a URL.
func goRedisClients(t *testing.T, caFile string, protocol int) func(url string) *goredis.Client {
	clients := map[string]*goredis.Client{}
	return func(url string) *goredis.Client {
		if clients[url] == nil {
			clients[url] = newGoRedis(t, url, caFile, protocol)
		}
		return clients[url]
	}
}

func redsyncDriver(protocol int) driverFactory {
	return func(t *testing.T, caFile string) driver {
		connect := goRedisClients(t, caFile, protocol)
		return func(r request) response {
			mutex := redsync.New(redsyncpool.NewPool(connect(r.URL))).NewMutex(r.Name,
				redsync.WithExpiry(r.ttl()), redsync.WithValue(r.Value))
			var err error
			switch r.Op {
			case "acquire":
				err = mutex.TryLockContext(t.Context())
			case "extend":
				_, err = mutex.ExtendContext(t.Context())
			case "release":
				_, err = mutex.UnlockContext(t.Context())
			}
			_, isTaken := errors.AsType[*redsync.ErrTaken](err)
			return newResponse(mutex.Value(), err, isTaken)
		}
	}
}

func redislockDriver(protocol int) driverFactory {
	return func(t *testing.T, caFile string) driver {
		connect := goRedisClients(t, caFile, protocol)
		// The library cannot restore a lock from its value. The driver therefore keeps the locks,
		// and replaces the client that they use.
		var current struct{ *goredis.Client }
		locks := map[string]*redislock.Lock{}
		return func(r request) response {
			current.Client = connect(r.URL)
			lock := locks[r.Value]
			var err error
			switch r.Op {
			case "acquire":
				lock, err = redislock.Obtain(t.Context(), &current, r.Name, r.ttl(), nil)
				if err == nil {
					r.Value = lock.Token()
					locks[r.Value] = lock
				}
			case "extend":
				err = lock.Refresh(t.Context(), r.ttl(), nil)
			case "release":
				err = lock.Release(t.Context())
			}
			return newResponse(r.Value, err,
				errors.Is(err, redislock.ErrNotObtained) || errors.Is(err, redislock.ErrLockNotHeld))
		}
	}
}

// findPython returns a Python with a redis-py whose major version satisfies a comparison, such as
// ">= 7".
func findPython(t *testing.T, version string) string {
	t.Helper()
	// Importing the package would take much longer than reading its metadata.
	const probe = "from importlib.metadata import version; assert int(version('redis').split('.')[0]) "
	return findProgram(t, "python3", "with redis-py "+version, func(path string) bool {
		return exec.Command(path, "-Ic", probe+version).Run() == nil
	})
}

func pythonDriver(version string, args ...string) driverFactory {
	return func(t *testing.T, caFile string) driver {
		python := findPython(t, version)
		return startDriver(t, python, append([]string{"-IB", "testdata/driver.py", caFile}, args...)...)
	}
}

func nodeDriver(library string, protocol int) driverFactory {
	return func(t *testing.T, caFile string) driver {
		for _, name := range []string{"ioredis", "redis-semaphore", "redlock4", "redlock5"} {
			nodeproject.Find(t, "../node_modules/"+name)
		}
		return startDriver(t, "node", "testdata/driver.mjs", caFile, library, strconv.Itoa(protocol))
	}
}

func laravelDriver(t *testing.T, caFile string) driver {
	const probe = `new Redis; require "Illuminate/Cache/autoload.php"; require "Illuminate/Redis/autoload.php";`
	php := findProgram(t, "php", "with phpredis and Laravel's cache and Redis packages", func(path string) bool {
		return exec.Command(path, "-r", probe).Run() == nil
	})
	return startDriver(t, php, "-d", "display_errors=stderr", "testdata/driver.php", caFile)
}

func startDriver(t *testing.T, program string, args ...string) driver {
	t.Helper()
	cmd := check.Command(t, program, args...)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	check.OK(t, err)
	out, err := cmd.StdoutPipe()
	check.OK(t, err)
	check.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills the process
	lines := bufio.NewScanner(out)
	return func(r request) response {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), replyTimeout)
		defer cancel()
		defer context.AfterFunc(ctx, func() { _ = out.Close() })()
		check.OK(t, json.NewEncoder(in).Encode(r))
		if !lines.Scan() {
			t.Fatalf("no response to %+v: %v", r, lines.Err())
		}
		var result response
		check.OK(t, json.Unmarshal(lines.Bytes(), &result))
		return result
	}
}
