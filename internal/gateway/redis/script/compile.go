package script

import (
	"fmt"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"
)

// chunkName is the file name of a script in error messages.
const chunkName = "user_script"

// parseShebang removes a first line such as "#!lua flags=no-writes". It keeps the line break, so
// that line numbers do not change.
func parseShebang(source string) (code string, readOnly bool, err error) {
	if !strings.HasPrefix(source, "#!") {
		return source, false, nil
	}
	end := strings.IndexByte(source, '\n')
	if end < 0 {
		return "", false, errorf("ERR Invalid script shebang")
	}
	words := strings.Fields(source[:end])
	if words[0] != "#!lua" {
		return "", false, errorf("ERR Unexpected engine in script shebang: %s", words[0])
	}
	for _, option := range words[1:] {
		flags, ok := strings.CutPrefix(option, "flags=")
		if !ok {
			return "", false, errorf("ERR Unknown lua shebang option: %s", option)
		}
		if flags == "" {
			continue
		}
		for flag := range strings.SplitSeq(flags, ",") {
			switch flag {
			case "no-writes":
				readOnly = true
			case "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys":
				// These flags concern server states that a gateway does not have.
			default:
				return "", false, errorf("ERR Unexpected flag in script shebang: %s", flag)
			}
		}
	}
	return source[end:], readOnly, nil
}

func compile(code string) (proto *lua.FunctionProto, err error) {
	// The scanner and the rewriter report errors by panicking, and sometimes gopher-lua does too.
	defer func() {
		if failure := recover(); failure != nil {
			proto, err = nil, compileError(failure)
		}
	}()
	w := &rewriter{gotoAlias: "goto_" + sha1Hex(code)} // a script cannot contain its own digest
	chunk, err := parse.Parse(strings.NewReader(normalize(code, w.gotoAlias)), chunkName)
	if err != nil {
		message := strings.ReplaceAll(err.Error(), w.gotoAlias, "goto")
		return nil, compileError(strings.Join(strings.Fields(message), " "))
	}
	proto, err = lua.Compile(w.block(chunk), chunkName)
	if err != nil {
		return nil, compileError(err)
	}
	disableUnsafeFeatures(proto)
	return proto, nil
}

// disableUnsafeFeatures changes a compiled function and its nested functions in two ways:
//
//   - The virtual machine creates no table "arg", which it would allocate without a charge.
//   - Tail calls become ordinary calls, because gopher-lua panics if a tail call overflows the
//     stack. The compiler always emits a return instruction after a tail call.
//
// It also rejects a function whose number of upvalues has overflowed.
func disableUnsafeFeatures(p *lua.FunctionProto) {
	const opcodeShift = 26
	if len(p.DbgUpvalues) > maxUpvalues {
		reject(p.LineDefined, fmt.Sprintf("function exceeds the limit of %d upvalues", maxUpvalues))
	}
	p.IsVarArg &^= lua.VarArgNeedsArg
	for i, instruction := range p.Code {
		if int(instruction>>opcodeShift) == lua.OP_TAILCALL {
			p.Code[i] = uint32(lua.OP_CALL)<<opcodeShift | instruction&(1<<opcodeShift-1)
		}
	}
	for _, nested := range p.FunctionPrototypes {
		disableUnsafeFeatures(nested)
	}
}

func compileError(cause any) error {
	return errorf("ERR Error compiling script (new function): %v", cause)
}

// compact frees the spare capacity of a compiled function and its nested functions, and returns
// their estimated size.
func compact(p *lua.FunctionProto) (size int) {
	p.Code = slices.Clone(p.Code)
	p.Constants = slices.Clone(p.Constants)
	p.DbgSourcePositions = slices.Clone(p.DbgSourcePositions)
	p.DbgCalls = append([]lua.DbgCall(nil), p.DbgCalls...)
	p.DbgLocals = nil
	size = functionBytes + 16*len(p.Code) + 64*len(p.Constants) + 32*len(p.DbgCalls) + 16*len(p.DbgUpvalues)
	for _, nested := range p.FunctionPrototypes {
		size += compact(nested)
	}
	return size
}
