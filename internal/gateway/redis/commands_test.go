package redis_test

import (
	"strings"
	"testing"
	"time"
)

func TestStringCommands(t *testing.T) {
	runTranscript(t, `
		GET k => $-1
		TYPE k => +none
		SET k v XX => $-1
		SET k v IFEQ v => $-1
		set k value nx px 1500 => +OK
		SET k other NX => $-1
		SET k other NX GET => "value"
		SETNX k other => :0
		MSETNX free 1 k 2 => :0
		MSETNX a 1 b 2 a 3 => :1
		MGET a b free k => ["3" "2" $-1 "value"]
		EXISTS a a free => :2
		TYPE k => +string
		STRLEN k => :5
		GETRANGE k 1 -2 => "alu"
		GETRANGE k -99 99 => "value"
		GETRANGE k 0 -99 => "v"
		GETRANGE k -7 -9 => ""
		GETRANGE k 5 6 => ""
		GETRANGE free 0 -1 => ""
		SET k new IFEQ wrong => $-1
		SET k new IFNE value => $-1
		SET k new IFEQ value KEEPTTL GET => "value"
		PTTL k => :1500
		SET k new XX => +OK
		PTTL k => :-1
		DELEX k IFEQ old => :0
		DELEX k IFNE new => :0
		DELIFEQ k old => :0
		DELEX k IFEQ new => :1
		DELIFEQ a 3 => :1
		GETDEL b => "2"
		SETNX a "" => :1
		GET a => ""
		DELIFEQ free "" => :0
		UNLINK a a b => :1
		EXISTS a b k => :0`)
}

func TestInvalidArguments(t *testing.T) {
	runTranscript(t, `
		GET => -ERR wrong number of arguments for 'get' command
		MSETNX a 1 b => -ERR wrong number of arguments for 'msetnx' command
		SET k v NX XX => -ERR syntax error
		SET k v NX EX 1 PX 1 => -ERR syntax error
		SET k v NX PX => -ERR syntax error
		SET k v NX PERSIST => -ERR syntax error
		GETEX k KEEPTTL => -ERR syntax error
		SET k v IFDEQ 1 => -ERR syntax error: lockd does not support IFDEQ...
		SET k v NX PX +1 => -ERR value is not an integer or out of range
		SET k v NX PX 0 => -ERR invalid expire time in 'set' command
		SET k v NX EX 9223372036854775807 => -ERR invalid expire time in 'set' command
		PEXPIRE k 9223372036854775807 => -ERR invalid expire time in 'pexpire' command
		SET k v NX EX 2592001 => -ERR 'set' sets an expiry more than 30 days away...
		EXPIRE k 1 NX GT => -ERR NX and XX, GT or LT options at the same time are not compatible
		EXPIRE k 1 LT GT => -ERR GT and LT options at the same time are not compatible
		EXPIRE k 1 "\x1b[2J" => -ERR Unsupported option \x1b[2J
		"hset\r\n+OK" k f v => -ERR unknown command 'hset\r\n+OK': lockd supports only...
		SET k lockd:held NX => -ERR 'set' cannot store the value 'lockd:held'...
		SET k `+strings.Repeat("v", 2049)+` NX => -ERR 'set' failed: invalid: a value of 2049 bytes exceeds...
		GET "\xff" => -ERR 'get' failed: invalid: a lock name must be...
		EXISTS k => :0
		SET k v NX EX 2592000 => +OK`)
}

func TestExpiry(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		c := f.dial()
		c.run(`
			TTL k => :-2
			PEXPIRE k 100 => :0
			SETNX k v => :1
			TTL k => :-1
			PERSIST k => :0
			EXPIRE k 10 XX => :0
			EXPIRE k 10 GT => :0
			EXPIRE k 10 LT => :1
			EXPIRE k 20 NX => :0
			EXPIRE k 20 LT => :0
			EXPIRE k 5 GT => :0
			PEXPIRE k 20500 XX GT => :1
			TTL k => :21
			PERSIST k => :1
			GETEX k EX 7 => "v"
			PTTL k => :7000
			GETEX k PERSIST => "v"
			PEXPIRETIME k => :-1`)
		at := time.Now().Add(50 * time.Millisecond).UnixMilli()
		c.runf("PEXPIREAT k %d => :1\nPEXPIRETIME k => :%[1]d", at)
		advance(49 * time.Millisecond)
		c.run(`GET k => "v"`)
		advance(200 * time.Millisecond)
		c.run(`
			GET k => $-1
			SET k v NX EXAT 1 => +OK
			MSETNX k v a v => :1
			PEXPIRE k 0 => :1
			EXPIREAT a -5 => :1
			EXISTS k a => :0`)
	})
}

func TestDatabasesArePrefixes(t *testing.T) {
	runTranscript(t, `
		SELECT 16 => -ERR DB index is out of range
		SELECT 3 => +OK
		SET k three NX => +OK
		GET "" => -ERR 'get' failed: invalid: a lock name must be...
		EVAL "redis.call('select', 0) return redis.call('mget', 'k', 'db3/k')" 0 => [$-1 "three"]
		GET k => "three"
		MULTI => +OK
		GET k => +QUEUED
		SELECT 4 => +QUEUED
		EXEC => ["three" +OK]
		GET k => $-1
		RESET => +RESET
		GET db3/k => "three"`)
}

func TestScripts(t *testing.T) {
	const sha = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db" // of "return 1"
	runTranscript(t, `
		EVALSHA `+sha+` 0 => -NOSCRIPT No matching script. Please use EVAL.
		SCRIPT LOAD "return 1" => "`+sha+`"
		SCRIPT EXISTS `+sha+` other => [:1 :0]
		EVALSHA_RO `+strings.ToUpper(sha)+` 0 => :1
		SCRIPT FLUSH ASYNC => +OK
		EVALSHA `+sha+` 0 => -NOSCRIPT...
		SCRIPT KILL => -ERR unknown subcommand 'KILL'...
		EVAL "return {KEYS, ARGV}" 1 a b c => [["a"] ["b" "c"]]
		EVAL "return 1" 1 => -ERR Number of keys can't be greater than number of args
		EVAL "return 1" -1 => -ERR Number of keys can't be negative
		EVAL "return (" 0 => -ERR Error compiling script...
		EVAL "return redis.pcall('set', 'k', 'v', 'nx', 'xx').err" 0 => "ERR syntax error"
		EVAL "return redis.call('get')" 0 => -ERR Wrong number of args calling Redis command from script...
		EVAL "return redis.call('auth', 'x')" 0 => -ERR This Redis command is not allowed from script...
		EVAL_RO "return redis.call('del', 'k')" 0 => -ERR Write commands are not allowed...
		EVAL "#!lua flags=no-writes\nreturn redis.call('del', 'k')" 0 => -ERR Write commands are not allowed...`)
}

func TestFailedScriptChangesNothing(t *testing.T) {
	runTranscript(t, `
		EVAL "redis.call('setnx', 'k', 'v') error('no')" 0 => -ERR...
		EVAL "redis.call('setnx', 'k', 'v') redis.pcall('incr', 'n') return 1" 0 => -ERR unknown command 'incr'...
		EVAL "redis.call('setnx', 'k', 'v') redis.pcall('set', 'a', 'v') return 1" 0 => -ERR 'set' could overwrite...
		MULTI => +OK
		EVAL "redis.call('setnx', 'k', 'v') error('no')" 0 => +QUEUED
		EXEC => -ERR...
		EXISTS k a => :0`)
}

func TestMulti(t *testing.T) {
	runTranscript(t, `
		EXEC => -ERR EXEC without MULTI
		DISCARD => -ERR DISCARD without MULTI
		MULTI => +OK
		MULTI => -ERR MULTI calls can not be nested
		WATCH k => -ERR WATCH inside MULTI is not allowed
		SETNX k v => +QUEUED
		EXPIRE k soon => +QUEUED
		EVAL "return redis.call('get')" 0 => +QUEUED
		EXEC => [:1 -ERR value is not an integer or out of range -ERR Wrong number of args...
		MULTI => +OK
		DEL k => +QUEUED
		DISCARD => +OK
		MULTI => +OK
		DEL k => +QUEUED
		CLIENT SETNAME a => -ERR 'client' cannot be part of a transaction...
		EXEC => -EXECABORT Transaction discarded because of previous errors.
		MULTI => +OK
		DEL k => +QUEUED
		SET a v => +QUEUED
		EXEC => -ERR 'set' could overwrite...
		GET k => "v"
		MULTI => +OK`+strings.Repeat("\nEXISTS"+strings.Repeat(" k", 1023)+" => +QUEUED", 4)+`
		PING => -ERR 'ping' makes the transaction too large...
		EXEC => -EXECABORT...
		MULTI => +OK`+strings.Repeat("\nEVAL \"return string.rep('x', 1e6)\" 0 => +QUEUED", 17)+`
		EXEC => -ERR 'exec' has a reply of more than...`)
}

func TestWatchProtectsTheNextHolder(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		a, b := f.dial(), f.dial()
		const release = "MULTI => +OK\nDEL k => +QUEUED\nEXEC => "
		a.run("SET k a NX => +OK\nWATCH k => +OK")
		b.run("DEL k => :1\nSET k a NX => +OK")
		a.run("WATCH k other => +OK\n" + release + "*-1")
		a.run("WATCH k => +OK\n" + release + "[:1]")
		a.run("WATCH k => +OK\nUNWATCH => +OK")
		b.run("SET k b NX => +OK")
		a.run(release + "[:1]")
		for i := range 64 {
			a.runf("WATCH k%d => +OK", i)
		}
		b.run("SET k b NX => +OK")
		a.run("WATCH k => -ERR 'watch' has too many keys (maximum 64)\n" + release + "*-1")
		a.run(release + "[:1]")
	})
}

func TestHandshakeCommands(t *testing.T) {
	runTranscript(t, `
		PING => +PONG
		PING a => "a"
		ECHO "\x00" => "\x00"
		HELLO 4 => -NOPROTO unsupported protocol version
		HELLO 3 AUTH user => -ERR Syntax error in HELLO option 'AUTH'
		HELLO 3 SETNAME "a b" => -ERR Client names cannot contain spaces, newlines or special characters.
		CLIENT GETNAME => $-1
		HELLO 3 SETNAME app => {"server" "redis" "version" "7.2.0" "proto" :3 "id" :1 "mode" "standalone"...
		GET k => _
		CLIENT GETNAME => "app"
		CLIENT SETNAME `+strings.Repeat("n", 257)+` => -ERR Client names cannot be longer than 256 bytes.
		CLIENT SETINFO LIB-NAME go-redis(,go1.26) => +OK
		CLIENT SETINFO color red => -ERR Unrecognized option 'color'
		CLIENT MAINT_NOTIFICATIONS ON => -ERR unknown subcommand 'MAINT_NOTIFICATIONS'...
		CLIENT ID 1 => -ERR wrong number of arguments for 'client|id' command
		CLIENT INFO => "txt:id=1 addr=app:...
		HELLO 2 => ["server" "redis"...
		INFO => "# Server\r\nredis_version:7.2.0\r\n...
		INFO cluster Persistence => "# Persistence\r\nloading:0\r\n\r\n# Cluster\r\ncluster_enabled:0\r\n"
		ROLE => ["master" :0 []]
		WAIT 1 0 => :0
		TIME => ["9466...
		COMMAND INFO mset nothing => [["mset" :-3 [+write] :1 :-1 :2 [] [] [] []] $-1]
		COMMAND DOCS => -ERR unknown subcommand 'DOCS'...
		CLUSTER SLOTS => -ERR unknown command 'CLUSTER': the lockd gateway acts as a standalone server...
		RESET => +RESET
		CLIENT GETNAME => $-1
		QUIT => +OK
		PING => closed`)
}
