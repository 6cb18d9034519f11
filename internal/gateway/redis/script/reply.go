package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// fromReply converts the reply to a command to a Lua value.
func (r *run) fromReply(l *lua.LState, v resp.Value) lua.LValue {
	r.allocateString(len(v.Str))
	switch {
	case v.Kind == resp.Integer:
		return lua.LNumber(v.Int)
	case v.Kind == resp.Bulk, v.Kind == resp.Verbatim:
		return lua.LString(v.Str)
	case v.Kind == resp.Status:
		return r.tagged(l, "ok", lua.LString(v.Str))
	case v.Kind == resp.Error:
		return r.tagged(l, "err", lua.LString(v.Str))
	case v.Kind == resp.Map && r.resp3:
		t := r.newTable(l, 0, 0)
		for i := 0; i+1 < len(v.Elems); i += 2 {
			r.set(l, t, r.fromReply(l, v.Elems[i]), r.fromReply(l, v.Elems[i+1]))
		}
		return r.tagged(l, "map", t)
	case v.Kind == resp.Array, v.Kind == resp.Map:
		t := r.newTable(l, len(v.Elems), 0)
		for i, elem := range v.Elems {
			t.RawSetInt(i+1, r.fromReply(l, elem))
		}
		return t
	case r.resp3:
		return lua.LNil
	}
	return lua.LFalse
}

// tagged returns a table with one field, such as {ok = "OK"}.
func (r *run) tagged(l *lua.LState, tag string, value lua.LValue) *lua.LTable {
	t := r.newTable(l, 0, 1)
	t.RawSetString(tag, value)
	return t
}

// toReply converts the result of a script, or a part of it at the given depth, to a reply.
func (r *run) toReply(v lua.LValue, depth int) resp.Value {
	var reply resp.Value
	switch v := v.(type) {
	case lua.LString:
		reply = resp.NewBulk(string(v))
	case lua.LNumber:
		reply = resp.NewInteger(toInteger(float64(v)))
	case lua.LBool:
		if v {
			reply = resp.NewInteger(1)
		} else if r.resp3 {
			reply = resp.NewInteger(0)
		}
	case *lua.LTable:
		if depth >= maxResultDepth {
			r.abort(errorf("ERR script result exceeds the limit of %d nested tables", maxResultDepth))
		}
		reply = r.tableToReply(v, depth+1)
	}
	// A table can contain the same string or table many times, so a reply can be much larger than
	// the memory of the script.
	size := replyBytes + len(reply.Str)
	r.resultBytes += size
	if r.resultBytes > maxResultBytes {
		r.abort(errorf("ERR script result exceeds the size limit of %d MiB", maxResultBytes>>20))
	}
	r.step(1)
	r.allocate(1, size)
	return reply
}

func (r *run) tableToReply(t *lua.LTable, depth int) resp.Value {
	if text, ok := stringField(t, "err"); ok {
		return resp.NewError(oneLine(text))
	}
	if text, ok := stringField(t, "ok"); ok {
		return resp.NewStatus(oneLine(text))
	}
	if n, ok := field(t, "double").(lua.LNumber); ok {
		return resp.NewBulk(formatNumber(float64(n), 17))
	}
	if digits, ok := stringField(t, "big_number"); ok {
		return resp.NewBulk(oneLine(digits))
	}
	if text, ok := stringField(field(t, "verbatim_string"), "string"); ok {
		return resp.NewVerbatim(text)
	}
	var elems []resp.Value
	if entries, ok := field(t, "map").(*lua.LTable); ok {
		for key, value := r.next(entries, lua.LNil); key != lua.LNil; key, value = r.next(entries, key) {
			elems = append(elems, r.toReply(key, depth), r.toReply(value, depth))
		}
		return resp.NewMap(elems...)
	}
	if members, ok := field(t, "set").(*lua.LTable); ok {
		for key, _ := r.next(members, lua.LNil); key != lua.LNil; key, _ = r.next(members, key) {
			elems = append(elems, r.toReply(key, depth))
		}
		return resp.NewArray(elems...)
	}
	for i := 1; t.RawGetInt(i) != lua.LNil; i++ {
		elems = append(elems, r.toReply(t.RawGetInt(i), depth))
	}
	return resp.NewArray(elems...)
}

func oneLine(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, "\r", " "), "\n", " ")
}
