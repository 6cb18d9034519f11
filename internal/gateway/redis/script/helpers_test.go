package script_test

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/gateway/redis/script"
)

// fakeRedis responds like an empty Redis server to the commands in the test scripts.
func fakeRedis(args []string) (resp.Value, error) {
	switch strings.ToLower(args[0]) {
	case "echo":
		return resp.NewBulk(args[len(args)-1]), nil
	case "ping":
		return resp.NewStatus("PONG"), nil
	case "get":
		return resp.Value{}, nil
	case "pttl":
		return resp.NewInteger(-2), nil
	case "mget":
		return resp.NewArray(make([]resp.Value, len(args)-1)...), nil
	case "hello":
		return resp.NewMap(resp.NewBulk("mode"), resp.NewBulk("standalone")), nil
	}
	return resp.NewError("ERR Unknown Redis command called from script"), nil
}

// eval runs source with two keys and two arguments, and formats the reply or the error.
func eval(t testing.TB, e *script.Engine, source string) string {
	t.Helper()
	var reply resp.Value
	s, err := e.Compile(source)
	if err == nil {
		reply, err = e.Run(t.Context(), s, []string{"k1", "k2"}, []string{"a", "010"}, fakeRedis)
	}
	if err != nil {
		if _, ok := errors.AsType[*script.Error](err); !ok {
			t.Errorf("script %q: error %v has type %T, want *script.Error", source, err, err)
		}
		reply = resp.NewError(err.Error())
	}
	return format(reply)
}

// format formats a reply as a client of RESP2 sees it.
func format(v resp.Value) string {
	switch v.Kind {
	case resp.Status:
		return "+" + v.Str
	case resp.Error:
		return "-" + v.Str
	case resp.Integer:
		return strconv.FormatInt(v.Int, 10)
	case resp.Bulk, resp.Verbatim:
		return strconv.Quote(v.Str)
	case resp.Array, resp.Map:
		elems := make([]string, len(v.Elems))
		for i, elem := range v.Elems {
			elems[i] = format(elem)
		}
		return "[" + strings.Join(elems, " ") + "]"
	default:
		return "nil"
	}
}

func mustCompile(t testing.TB, e *script.Engine, source string) *script.Script {
	t.Helper()
	s, err := e.Compile(source)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
