package lockd_test

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// Users can neither import an internal package nor follow a link to its documentation.
func TestAPIReachesNoInternalType(t *testing.T) {
	tier.System(t)
	t.Parallel()
	list := exec.CommandContext(t.Context(), "go", "list", "-export", "-f", "{{.Export}}", ".")
	list.Stderr = t.Output()
	exportFile, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	open := func(string) (io.ReadCloser, error) { return os.Open(strings.TrimSpace(string(exportFile))) }
	pkg, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import("github.com/lockd/lockd/lockd")
	if err != nil {
		t.Fatal(err)
	}
	w := apiWalker{t: t, seen: make(map[types.Type]bool)}
	for _, name := range pkg.Scope().Names() {
		w.walkObject("lockd", pkg.Scope().Lookup(name))
	}
}

// An apiWalker visits every type that exported names lead to, and reports the internal types.
type apiWalker struct {
	t    *testing.T
	seen map[types.Type]bool
}

func (w apiWalker) walkObject(path string, object types.Object) {
	if object.Exported() {
		w.walk(path+"."+object.Name(), object.Type())
	}
}

func (w apiWalker) walk(path string, typ types.Type) {
	typ = types.Unalias(typ)
	if w.seen[typ] {
		return
	}
	w.seen[typ] = true
	switch typ := typ.(type) {
	case *types.Named:
		if strings.HasPrefix(typ.String(), "github.com/lockd/lockd/internal/") {
			w.t.Errorf("%s uses the internal type %s", path, typ)
		}
		for method := range typ.Methods() {
			w.walkObject(path, method)
		}
		for arg := range typ.TypeArgs().Types() {
			w.walk(path, arg)
		}
		w.walk(path, typ.Underlying())
	case *types.Struct:
		for field := range typ.Fields() {
			w.walkObject(path, field)
		}
	case *types.Interface:
		for method := range typ.Methods() {
			w.walkObject(path, method)
		}
	case *types.Signature:
		w.walk(path, typ.Params())
		w.walk(path, typ.Results())
	case *types.Tuple:
		for v := range typ.Variables() {
			w.walk(path, v.Type())
		}
	case *types.Map:
		w.walk(path, typ.Key())
		w.walk(path, typ.Elem())
	case interface{ Elem() types.Type }: // pointer, slice, array or channel
		w.walk(path, typ.Elem())
	}
}
