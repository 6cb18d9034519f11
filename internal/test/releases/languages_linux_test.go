package releases_test

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/jvm"
	"github.com/lockd/lockd/internal/test/prereq"
)

// errorPattern matches an error message of any of the compilers.
var errorPattern = regexp.MustCompile(`(?m)^[\w/.]+\.(?:go:|(?:java|py|ts)\b\S* error\b).*`)

// compile runs a compiler in dir and returns its error messages.
func compile(t *testing.T, dir string, args ...string) []string {
	t.Helper()
	out, err := run(t, dir, args...)
	messages := findAll(errorPattern, out)
	if err != nil && len(messages) == 0 {
		t.Fatalf("%s: %v\n%s", args[0], err, out)
	}
	return messages
}

// goFragment declares what the Go code blocks leave to the reader.
const goFragment = `package fragment
import (
	"context"; "errors"; "fmt"; "net/http"; "time"
	"github.com/lockd/lockd/client/go"; "github.com/lockd/lockd/client/go/cron"
	"github.com/lockd/lockd/client/go/guard"
)
var (c *client.Client; ctx context.Context; err error; job func(context.Context, *client.Lock) error)
var (token uint64; request *http.Request; accounts http.Handler)
func _() error {
`

var goClient = language{
	directory: "go", fences: []string{"go"}, mainFile: "main.go", build: buildGo,
	program: regexp.MustCompile(`(?m)^func main\(`),
	wrap: func(block string) string {
		if strings.HasPrefix(block, "package ") {
			return block
		}
		return goFragment + block + "}\n"
	},
}

func buildGo(t *testing.T, tr tree, files sources) build {
	dir := files.write(t)
	// In a workspace, the packages of the tree keep their entries in the build cache.
	mustRun(t, dir, "go", "mod", "init", "released")
	mustRun(t, dir, "go", "work", "init", ".", tr.dir)
	return build{
		// The first command includes the code blocks and the tests, which the second one skips.
		errors: slices.Concat(
			compile(t, dir, "go", "list", "-export", "-test", "-trimpath", "-gcflags=-e", "./..."),
			compile(t, dir, "go", "build", "-trimpath", "-gcflags=-e", "-ldflags=-s", "-o", "bin/", "./...")),
		names:   listGoNames(t, tr),
		command: func(program string) []string { return []string{filepath.Join(dir, "bin", path.Base(program))} },
	}
}

func listGoNames(t *testing.T, tr tree) (names []string) {
	const format = "{{.ImportPath}} {{.Export}}"
	out := mustRun(t, tr.dir, "go", "list", "-export", "-trimpath", "-f", format, "./client/go/...", "./lockd")
	for line := range strings.Lines(out) {
		importPath, export, _ := strings.Cut(strings.TrimSpace(line), " ")
		if strings.Contains(importPath, "/internal") {
			continue
		}
		open := func(string) (io.ReadCloser, error) { return os.Open(export) }
		pkg, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(importPath)
		must(t, err)
		names = append(names, pkg.Name())
		for _, name := range pkg.Scope().Names() {
			if !token.IsExported(name) {
				continue
			}
			qualified, typ := pkg.Name()+"."+name, pkg.Scope().Lookup(name).Type()
			names = append(names, qualified)
			for _, member := range memberNames(typ) {
				if token.IsExported(member) {
					names = append(names, qualified+"."+member)
				}
			}
		}
	}
	return names
}

// memberNames returns the methods and the fields of a type.
func memberNames(typ types.Type) (names []string) {
	for _, receiver := range []types.Type{typ, types.NewPointer(typ)} { // a pointer to an interface has no methods
		for method := range types.NewMethodSet(receiver).Methods() {
			names = append(names, method.Obj().Name())
		}
	}
	if s, ok := typ.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			names = append(names, field.Name())
		}
	}
	return names
}

var pythonClient = language{
	directory: "python", fences: []string{"python"}, mainFile: "main.py", build: buildPython,
	// The program that prints no token runs until it loses its lock, so it is only type-checked.
	program: regexp.MustCompile(`(?s)Client\(.*token"|token".*Client\(`),
	wrap: func(block string) string {
		if strings.Contains(block, "import lockd") {
			return block
		}
		return "import lockd; from lockd import guard; client = lockd.Client()\n" + block
	},
}

func buildPython(t *testing.T, tr tree, files sources) build {
	prereq.Programs(t, "mypy")
	python := prereq.Python(t, "msgpack")
	dir := files.write(t)
	must(t, os.CopyFS(filepath.Join(dir, "lockd"), os.DirFS(filepath.Join(tr.dir, "client/python/lockd"))))
	mypy := []string{
		"env", "MYPYPATH=examples/testing", "mypy", "--explicit-package-bases", "--check-untyped-defs",
		"--no-site-packages", "--follow-imports=silent", "--cache-dir=../mypy", // both trees share the cache
	}
	return build{
		errors: compile(t, dir, append(mypy, slices.Sorted(maps.Keys(files))...)...),
		names:  strings.Fields(mustRun(t, dir, python, "-c", readFile(t, "testdata", "names.py"))),
		command: func(program string) []string {
			return []string{"env", "PYTHONPATH=" + dir, python, "-u", filepath.Join(dir, program, "main.py")}
		},
	}
}

// typeScriptGlobals declares what the TypeScript code blocks leave to the reader.
const typeScriptGlobals = `declare const client: import("lockd").Client, work: () => void, url: string, token: number;
declare const LockdError: typeof import("lockd").LockdError, LockLostError: typeof import("lockd").LockLostError;
declare const Gate: typeof import("lockd/guard").Gate, Holders: typeof import("lockd/guard").Holders;
declare const FencedObject: typeof import("lockd/guard").FencedObject, headers: typeof import("lockd/guard").headers;
`

var typeScriptClient = language{
	directory: "typescript", fences: []string{"ts", "js"}, mainFile: "main.ts", build: buildTypeScript,
	program: regexp.MustCompile(`^async function main`),
	wrap:    func(block string) string { return block },
}

var (
	typeNamePattern   = regexp.MustCompile(`\b[A-Z]\w+`)
	listedNamePattern = regexp.MustCompile(`"(lockd[\w/]*\.[\w.]+)"`)
)

func buildTypeScript(t *testing.T, tr tree, files sources) build {
	modules, err := filepath.Abs("../../../node_modules")
	must(t, err)
	prereq.Programs(t, "node", modules+"/.bin/tsc")
	// The files are part of the package, so they import it by its own name.
	dir := files.write(t)
	must(t, os.Symlink(modules, filepath.Join(dir, "node_modules")))
	must(t, os.CopyFS(filepath.Join(dir, "client/typescript"), os.DirFS(filepath.Join(tr.dir, "client/typescript"))))
	writeFile(t, dir, "package.json", readFile(t, tr.dir, "package.json"))
	writeFile(t, dir, "globals.d.ts", typeScriptGlobals)
	mustRun(t, dir, "env", "PATH="+modules+"/.bin:"+os.Getenv("PATH"), "node", "client/typescript/build.mjs")
	tsc := []string{
		modules + "/.bin/tsc", "--strict", "--module", "nodenext", "--target", "es2022", "--types", "node",
		"--lib", "es2023,esnext.disposable", "--skipLibCheck", "--noErrorTruncation", "--pretty", "false",
	}

	// Types do not exist at run time. Each of these assignments fails with an error that lists the
	// keys of a module or a type.
	var names []string
	var probes strings.Builder
	probe := func(name, typ string) {
		names = append(names, name)
		fmt.Fprintf(&probes, "{ const _: never = null! as `%s.${keyof %s & string}`; }\n", name, typ)
	}
	for module, entry := range map[string]string{"lockd": "index", "lockd/guard": "guard", "lockd/testing": "testing"} {
		probe(module, fmt.Sprintf("typeof import(%q)", module))
		for _, name := range findAll(typeNamePattern, readFile(t, dir, "client/typescript/dist/cjs/"+entry+".d.ts")) {
			probe(module+"."+name, fmt.Sprintf("import(%q).%s", module, name))
		}
	}
	writeFile(t, dir, "names.ts", probes.String())
	listing := strings.Join(compile(t, dir, append(tsc, "--noEmit", "names.ts")...), "\n")
	return build{
		errors:  compile(t, dir, slices.Concat(tsc, []string{"globals.d.ts"}, slices.Sorted(maps.Keys(files)))...),
		names:   append(names, findAll(listedNamePattern, listing)...),
		command: func(program string) []string { return []string{"node", filepath.Join(dir, program, "main.js")} },
	}
}

const (
	javaImports = "import io.github.lockd.*; import io.github.lockd.guard.*; import java.time.*; "
	// javaFragment declares what the Java code blocks leave to the reader.
	javaFragment = "class Main { LockdClient client; com.sun.net.httpserver.HttpServer server; " +
		"com.sun.net.httpserver.HttpHandler accounts; void run() throws Exception {\n"
	junit = "/usr/share/java/junit-jupiter-api.jar"
)

var (
	javaClassPattern  = regexp.MustCompile(`(?m)^(public )?class `)
	javaMemberPattern = regexp.MustCompile(`(?m)^  public [^(\n]*? (\w+)[(;]`)
	javaTypePattern   = regexp.MustCompile(`(?ms)^public [\w ]*?(?:class|interface) io\.github\.([\w.$]+)(.*?)^}`)
	// javaSymbolPattern matches the lines between "cannot find symbol" and the name of that symbol.
	javaSymbolPattern = regexp.MustCompile(`\n.*\n *\^\n *symbol: *(.*)`)
)

var javaClient = language{
	directory: "java", fences: []string{"java"}, mainFile: "Main.java", build: buildJava,
	// The other program needs OpenTelemetry, which Debian does not package.
	program: regexp.MustCompile(`(?s)static void main\(.*LockdClient\.create\(`),
	wrap: func(block string) string {
		if javaClassPattern.MatchString(block) {
			return javaImports + javaClassPattern.ReplaceAllString(block, "class ")
		}
		return javaImports + javaFragment + block + "}}\n"
	},
}

func buildJava(t *testing.T, tr tree, files sources) build {
	prereq.Programs(t, "javac", "javap")
	if _, err := os.Stat(junit); err != nil {
		prereq.Missing(t, "install Debian's junit5: "+err.Error())
	}
	dir := t.TempDir()
	for file, text := range files { // all programs are named Main, so each needs a package
		writeFile(t, dir, file, "package "+path.Base(path.Dir(file))+"; "+text)
	}
	classPath := dir + "/classes:" + junit
	javac := slices.Concat([]string{"javac"}, jvm.CompilerFlags(),
		[]string{"-encoding", "UTF-8", "-proc:none", "-d", dir + "/classes", "-cp", classPath})
	library := filepath.Join(tr.dir, "client/java/src/main/java")
	mustRun(t, library, slices.Concat(javac, strings.Fields(mustRun(t, library, "find", "io", "-name", "*.java")))...)

	paths := slices.Sorted(maps.Keys(files))
	b := build{command: func(program string) []string {
		return slices.Concat([]string{"java"}, jvm.Flags(), []string{"-cp", classPath, path.Base(program) + ".Main"})
	}}
	out, _ := run(t, dir, slices.Concat(javac, []string{"-Xmaxerrs", "1000", "-XDshould-stop.ifError=FLOW"}, paths)...)
	b.errors = findAll(errorPattern, javaSymbolPattern.ReplaceAllString(out, " $1"))
	// The compiler writes no class if any file has an error.
	valid := slices.DeleteFunc(paths, func(file string) bool { return !b.compiles(path.Dir(file)) })
	mustRun(t, dir, slices.Concat(javac, valid)...)

	classes := glob(t, dir, "classes/io/github/lockd/*.class", "classes/io/github/lockd/*/*.class")
	classes = slices.DeleteFunc(classes, func(file string) bool { return strings.Contains(file, "/internal/") })
	listing := mustRun(t, dir, slices.Concat([]string{"javap", "-public"}, jvm.CompilerFlags(), classes)...)
	for _, match := range javaTypePattern.FindAllStringSubmatch(listing, -1) {
		class, body := strings.ReplaceAll(match[1], "$", "."), match[2]
		b.names = append(b.names, class, strings.TrimSuffix(class, path.Ext(class)))
		for _, member := range findAll(javaMemberPattern, body) {
			b.names = append(b.names, class+"."+member)
		}
	}
	return b
}
