package redis_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// signalingRelease sends the commands of python-redis-lock's release. Its arguments are the lock,
// the signal list and the value.
const signalingRelease = `EVAL "local lock, list = unpack(KEYS) ` +
	`if redis.call('get', lock) ~= ARGV[1] then return 'lost' end ` +
	`redis.call('del', list) redis.call('lpush', list, 1) redis.call('pexpire', list, 1000) ` +
	`return redis.call('del', lock)" 2`

func TestReleaseNeedsNoAccessToTheSignalList(t *testing.T) {
	rules := filepath.Join(t.TempDir(), "access.yaml")
	text, err := os.ReadFile(writeAccessFile(t))
	check(t, err)
	check(t, os.WriteFile(rules, []byte(strings.ReplaceAll(string(text), "jobs/", `"lock:"`)), 0o600))
	withServer(t, setup{accessFile: rules}, func(_ *testing.T, f *fixture) {
		// The second signal list has a name that is too long for a lock.
		for _, name := range []string{"a", strings.Repeat("a", 507)} {
			f.dial().runf(`
				AUTH ann => +OK
				SET lock:%s v NX => +OK
				%s lock:%[1]s lock-signal:%[1]s other => "lost"
				%[2]s lock:%[1]s lock-signal:%[1]s v => :1
				EXISTS lock:%[1]s => :0`, name, signalingRelease)
		}
	})
}

func TestOnlySignalsAreDiscarded(t *testing.T) {
	runTranscript(t, `
		SET lock:a v NX => +OK
		LPUSH lock-signal:a 1 => -ERR unknown command 'LPUSH'...
		PUBLISH news hello => -ERR unknown command 'PUBLISH'...
		`+signalingRelease+` lock:a queue v => -ERR unknown command 'lpush'...
		GET lock:a => "v"
		SET lock-signal:a w NX => +OK
		EVAL "return redis.call('setnx', KEYS[2], 'x')" 2 lock:a lock-signal:a => -ERR lockd cannot store...
		`+signalingRelease+` lock:a lock-signal:a v => :1
		GET lock-signal:a => "w"`)
}

func TestReleaseCanPublish(t *testing.T) {
	runTranscript(t, `
		MSETNX a v b v => :1
		EVAL "redis.call('UNLINK', KEYS[1]) return redis.call('PUBLISH', ARGV[1], KEYS[1])" 1 a released => :0
		MULTI => +OK
		DEL b => +QUEUED
		SPUBLISH released b => +QUEUED
		EXEC => [:1 :0]
		EXISTS a b => :0`)
}

func TestErrorsNameTheLibrarySetting(t *testing.T) {
	withServer(t, setup{}, func(t *testing.T, f *fixture) {
		f.dial().run("SET k v NX => +OK")
		for command, setting := range map[string]string{
			"BLPOP lock-signal:a 0": "blocking=False",
			"SUBSCRIBE released":    "SPIN_LOCK",
			"PSUBSCRIBE released:*": "SPIN_LOCK",
			"SET k w XX PX 1000":    "ShedLock 6.7",
		} {
			if got := f.dial().do(command); !strings.HasPrefix(got, "-ERR") || !strings.Contains(got, setting) {
				t.Errorf("%s: got %s, want an error that names %s", command, got, setting)
			}
		}
	})
}

// Without safeUpdate, ShedLock sends these commands on any connection of its pool.
func TestShedLockNeedsNoSafeUpdate(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		f.dial().run("SET job v NX PX 60000 => +OK")
		f.dial().run(`
			SET job v XX PX 90000 => +OK
			SET job v XX PX 500 => +OK
			PTTL job => :500
			DEL job => :1`)
	})
}
