package redis_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
)

func TestWritesNeedProofOfOwnership(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		owner, other := f.dial(), f.dial()
		owner.run("SET held v NX => +OK")
		for _, key := range []string{"free", "held"} {
			other.runf(`
				SET %s x => -ERR 'set' could overwrite a lock or store cache data...
				SET %[1]s x IFNE y => -ERR 'set' could overwrite...
				SETEX %[1]s 1 x => -ERR 'setex' could overwrite...
				PSETEX %[1]s 1 x => -ERR 'psetex' could overwrite...
				MSET %[1]s x => -ERR 'mset' could overwrite...
				GETSET %[1]s x => -ERR 'getset' could overwrite...
				EVAL "redis.call('get', 'other') redis.call('set', KEYS[1], 'x')" 1 %[1]s => -ERR 'set' could...
				MULTI => +OK
				EVAL "redis.call('get', KEYS[1])" 1 %[1]s => +QUEUED
				GET %[1]s => +QUEUED
				SET %[1]s x => +QUEUED
				EXEC => -ERR 'set' could overwrite...`, key)
		}
		other.run(`
			SET held x XX => -ERR 'set' with XX would overwrite a lock that another connection acquired...
			EVAL "redis.call('exists', 'held') redis.call('set', 'held', 'x')" 0 => -ERR 'set' could overwrite...
			MGET free held => [$-1 "v"]
			SET held v XX PX 900 => +OK`)
		owner.run("SET held w XX => +OK\nSET held x XX => +OK")
		other.run(`
			EVAL "redis.call('exists', 'free') return redis.call('psetex', 'free', 700, 'x')" 0 => +OK
			PTTL free => :700
			EVAL "redis.call('getrange', 'held', 0, 0) return redis.call('getset', 'held', 'y')" 0 => "x"`)
		owner.run("SET held z XX => -ERR 'set' with XX would overwrite...")
	})
}

func TestTokenChangesWithTheValue(t *testing.T) {
	withServer(t, setup{}, func(t *testing.T, f *fixture) {
		c := f.dial()
		c.run("LOCKD.TOKEN k => $-1\nSET k v NX => +OK")
		first := c.token("k")
		c.runf(`
			PEXPIRE k 5000 => :1
			SET k v IFEQ v PX 100 => +OK
			LOCKD.TOKEN k v => :%d
			EVAL "return redis.call('lockd.token', 'k')" 0 => :%[1]d
			LOCKD.TOKEN k other => $-1
			SET k w IFEQ v => +OK`, first)
		if second := c.token("k"); second <= first {
			t.Errorf("token after a new value = %d, want more than %d", second, first)
		}
		c.run(`
			EVAL "redis.call('setnx', 'a', 'v') return redis.call('lockd.token', 'a')" 0 => -ERR 'lockd.token' cannot...
			MULTI => +OK
			SET a v NX => +QUEUED
			LOCKD.TOKEN a v => +QUEUED
			SET a w IFEQ v => +QUEUED
			LOCKD.TOKEN a w => +QUEUED`)
		got := c.do("EXEC")
		info, err := f.native().Get(t.Context(), "a")
		check(t, err)
		if want := fmt.Sprintf("[+OK $-1 +OK :%d]", info.Holders[0].Token); got != want {
			t.Errorf("EXEC returned %s, want %s", got, want)
		}
	})
}

func TestNativeAndRedisClientsExcludeEachOther(t *testing.T) {
	withServer(t, setup{}, func(t *testing.T, f *fixture) {
		c, native := f.dial(), f.native()
		lock, err := native.Lock(t.Context(), "k")
		check(t, err)
		c.runf(`
			SET k v NX => $-1
			EXISTS k => :1
			GET k => "lockd:held"
			LOCKD.TOKEN k => :%d
			LOCKD.TOKEN k lockd:held => $-1
			SET k v IFEQ lockd:held => $-1
			DELIFEQ k lockd:held => :0
			DELIFEQ k "" => :0
			DEL k => -WRONGTYPE 'del' failed: the lock is in use through another lockd interface
			PEXPIRE k 1 => -WRONGTYPE...
			PERSIST k => -WRONGTYPE...
			SET k v XX => -WRONGTYPE...
			EVAL "redis.call('get', 'k') redis.pcall('set', 'k', 'v') return 1" 0 => -WRONGTYPE 'set' failed...`,
			lock.Token())
		check(t, lock.Unlock(t.Context()))
		c.run("SET k v NX => +OK\nCLIENT SETNAME billing-1 => +OK\nSET named v NX => +OK")
		if _, err := native.TryLock(t.Context(), "k"); !errors.Is(err, client.ErrNotAcquired) {
			t.Errorf("TryLock of a Redis key: got %v, want ErrNotAcquired", err)
		}
		for name, want := range map[string]string{"k": c.LocalAddr().String(), "named": "billing-1"} {
			info, err := native.Get(t.Context(), name)
			check(t, err)
			if h := info.Holders[0]; h.Identity != want || h.Host != "app" {
				t.Errorf("holder of %s is %q on %q, want %q on app", name, h.Identity, h.Host, want)
			}
		}
	})
}

func TestBreakLooksLikeALostLock(t *testing.T) {
	withServer(t, setup{}, func(t *testing.T, f *fixture) {
		// Like the script of redis-py, this one ignores the result of PEXPIRE.
		const extend = `EVAL "if redis.call('get', 'k') ~= 'v' then return 0 end ` +
			`redis.call('pexpire', 'k', 9e5) return 1" 0`
		c := f.dial()
		c.run("SET k v NX PX 60000 => +OK\n" + extend + " => :1")
		check(t, f.native().Break(t.Context(), "k", c.token("k"), client.BreakOptions{Reason: "stuck"}))
		advance(time.Second)
		c.run(extend + ` => :0
			SET k v IFEQ v PX 900000 => $-1
			PEXPIRE k 900000 => -BROKEN 'pexpire' failed...
			SET k other NX => $-1
			DELIFEQ k v => :1
			SET k other NX => +OK`)
	})
}

func TestUnknownOutcomeHasACodeThatClientsDoNotRetry(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		c := f.dial()
		c.run("SET a v NX => +OK")
		f.cluster.Net.CutOneWay(f.cluster.Name(0), "gateway")
		c.run(`
			SET k v NX => -UNCERTAIN 'set' failed: the change may have been applied...
			GET k => -TRYAGAIN 'get' failed...
			PING => +PONG`)
		f.cluster.Net.Heal(f.cluster.Name(0), "gateway")
		advance(time.Minute)
		c.run("GET k => $-1") // the acquisition was undone
	})
}

// writeAccessFile returns rules in which ann and bob may hold jobs/. Their credentials are their
// names.
func writeAccessFile(t *testing.T) string {
	t.Helper()
	rules := "identities:\n"
	for _, name := range []string{"ann", "bob"} {
		rules += fmt.Sprintf("  %s: { credentials: [sha256:%x], may: [{ hold: jobs/ }] }\n",
			name, sha256.Sum256([]byte(name)))
	}
	path := filepath.Join(t.TempDir(), "access.yaml")
	check(t, os.WriteFile(path, []byte(rules), 0o600))
	return path
}

func TestAuthentication(t *testing.T) {
	withServer(t, setup{accessFile: writeAccessFile(t)}, func(_ *testing.T, f *fixture) {
		f.dial().run(`
			PING => -NOAUTH Authentication required.
			SCRIPT LOAD "return 1" => -NOAUTH...
			HELLO 3 => -NOAUTH...
			AUTH "" => -WRONGPASS...
			AUTH ann wrong => -WRONGPASS...
			HELLO 3 AUTH default wrong => -WRONGPASS...
			GET jobs/a => -NOAUTH...
			AUTH ann => +OK
			AUTH wrong => -WRONGPASS...
			SET jobs/a v NX => +OK
			SET secret v NX => -NOPERM 'set' failed...
			GET secret => -NOPERM...
			HELLO 3 AUTH ann bob => {"server"...
			DEL jobs/a => -NOPERM...
			AUTH default ann => +OK
			DEL jobs/a => :1
			RESET => +RESET
			GET jobs/a => -NOAUTH...`)
	})
}

func TestLimitsBeforeAuthentication(t *testing.T) {
	withServer(t, setup{accessFile: writeAccessFile(t)}, func(_ *testing.T, f *fixture) {
		many := "EXISTS" + strings.Repeat(" jobs/a", 10)
		f.dial().run(many +
			" => -ERR Protocol error: command has too many arguments (maximum 10) before authentication")
		large, idle, authenticated := f.dial(), f.dial(), f.dial()
		large.send("*1\r\n$16385\r\n")
		large.expect("-ERR Protocol error: command is too large (maximum 16384 bytes) before authentication")
		authenticated.run("AUTH ann => +OK")
		advance(29 * time.Second)
		idle.run("PING => -NOAUTH...")
		idle.expect("closed")
		advance(time.Minute)
		authenticated.run(many + " => :0")
	})
}
