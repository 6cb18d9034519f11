package redis

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/gateway/redis/script"
)

// maxQuoted is the number of bytes of a client's text that an error repeats.
const maxQuoted = 128

// A redisError is an error that Redis would also return. Its text is the reply. A script can catch
// it, and the other commands of a MULTI block still run.
type redisError string

func (e redisError) Error() string { return string(e) }

// Unwrap classifies the error for metrics.
func (e redisError) Unwrap() error {
	if e == errNoAuth || e == errWrongPass || e == errNoRules {
		return gateway.ErrUnauthenticated
	}
	return client.ErrInvalid
}

const (
	errSyntax     redisError = "ERR syntax error"
	errNotInteger redisError = "ERR value is not an integer or out of range"
	errNoAuth     redisError = "NOAUTH Authentication required."
	errWrongPass  redisError = "WRONGPASS invalid username-password pair or user is disabled."
	errNoRules    redisError = "WRONGPASS the gateway requires a credential, but the cluster has no access rules"
	errNoScript   redisError = "NOSCRIPT No matching script. Please use EVAL."
)

// errNotReady is the error of PING during an outage.
var errNotReady = errors.New("the gateway is not ready")

// A rejection is an error for a command that Redis might have accepted. Its text is the reply.
//
// A script cannot catch it. Scripts such as those of node-redlock ignore the result of redis.pcall,
// and would report success for a write that did not happen.
type rejection string

func (e rejection) Error() string { return string(e) }

// Unwrap classifies the error for metrics.
func (e rejection) Unwrap() error { return client.ErrInvalid }

// rejectf returns a rejection with the code ERR that names the command.
func rejectf(command, format string, args ...any) error {
	return rejection("ERR " + quote(lower(command)) + " " + fmt.Sprintf(format, args...))
}

// unknownCommand starts with Redis's words, on which some libraries fall back to another command.
func unknownCommand(name string) error {
	const mustPoll = "lockd sends no notifications to Redis clients; configure the lock library to poll"
	reason := "lockd supports only the commands that locks need"
	switch lower(name) {
	case "keys", "scan", "dbsize":
		reason = "use the lockd command or the web UI to list locks"
	case "flushdb", "flushall":
		reason = "lockd does not end all holds with one command; delete keys by name"
	case "subscribe", "psubscribe", "ssubscribe":
		reason = mustPoll + " (Spring: setRedisLockType(RedisLockType.SPIN_LOCK))"
	case "blpop", "brpop":
		reason = mustPoll + " (python-redis-lock: retry acquire(blocking=False))"
	case "publish", "spublish":
		reason = mustPoll
	case "cluster", "sentinel", "readonly", "readwrite":
		reason = "the lockd gateway acts as a standalone server; turn off the client's cluster or Sentinel mode"
	}
	return rejection(fmt.Sprintf("ERR unknown command %s: %s", quote(name), reason))
}

func unknownSubcommand(command, subcommand, supported string) error {
	return rejection(fmt.Sprintf("ERR unknown subcommand %s: lockd supports only %s %s",
		quote(subcommand), command, supported))
}

// A commandError attributes an error from the gateway to a command in a script or a MULTI block.
type commandError struct {
	command string
	err     error
}

func (e *commandError) Error() string { return e.err.Error() }
func (e *commandError) Unwrap() error { return e.err }

// errorReply returns the reply for a command that failed with err.
func errorReply(command string, err error) resp.Value {
	if inner, ok := errors.AsType[*commandError](err); ok {
		command = inner.command
	}
	_, isRedis := errors.AsType[redisError](err)
	_, isRejection := errors.AsType[rejection](err)
	_, isScript := errors.AsType[*script.Error](err)
	if isRedis || isRejection || isScript {
		return resp.NewError(err.Error())
	}
	return resp.NewError(fmt.Sprintf("%s '%s' failed: %s", errorCode(err), command, escape(err.Error())))
}

// errorCode returns the first word of the reply for an error from the gateway.
//
// Client libraries repeat a command after TRYAGAIN, LOADING, BUSY and similar codes. A repeated
// acquisition would fail on the client's own hold, and a repeated DEL could end the next hold, so
// an unknown outcome has a code that no library retries.
func errorCode(err error) string {
	is := func(target error) bool { return errors.Is(err, target) }
	switch {
	case is(gateway.ErrOutcomeUnknown):
		return "UNCERTAIN"
	case is(errNotReady):
		return "MASTERDOWN"
	case is(gateway.ErrUnauthenticated):
		return "NOAUTH"
	case is(client.ErrForbidden):
		return "NOPERM"
	case is(gateway.ErrForeign):
		return "WRONGTYPE"
	case is(client.ErrBroken):
		return "BROKEN"
	case is(client.ErrStateFull), is(client.ErrDiskFull):
		return "OOM"
	case is(gateway.ErrContended), is(client.ErrUnavailable):
		return "TRYAGAIN"
	}
	return "ERR"
}

// quote returns the start of a client's text in single quotes, safe for terminals and logs.
func quote(text string) string { return "'" + escape(resp.Truncate(text, maxQuoted)) + "'" }

// escape replaces unprintable characters with escape sequences.
func escape(text string) string {
	var b strings.Builder
	for _, r := range text {
		if strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
