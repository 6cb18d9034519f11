//go:build unix

package nodejs_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/nodeproject"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// A project contains the lockd package and the files in testdata.
type project struct{ dir, endpoint, binary string }

func TestMain(m *testing.M) { testcluster.Main(m) }

// run runs a program in the project and returns its output. The program must exit by itself, which
// an open socket or timer prevents.
func (p project) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = p.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LOCKD_ENDPOINTS=" + p.endpoint, "LOCKD_BINARY=" + p.binary}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
	return string(out)
}

// runSilently also fails the test if the program prints anything, such as a warning.
func (p project) runSilently(t *testing.T, program string, args ...string) {
	t.Helper()
	if out := p.run(t, program, args...); out != "" {
		t.Errorf("%s %v printed:\n%s", program, args, out)
	}
}

func TestPackage(t *testing.T) {
	cluster := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.Memory, c.DataDir = true, "" })
	dir := nodeproject.New(t, "@types/node", "@opentelemetry/api", "vitest")
	p := project{dir, cluster.Endpoints()[0], testcluster.Binary(t)}
	check.OK(t, os.CopyFS(p.dir, os.DirFS("testdata")))
	for name, test := range map[string]func(*testing.T, project){
		"node": testNode, "jest": testJest, "vitest": testVitest, "esbuild": testBundles, "tsc": testTypes,
		"example": testExample,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, p)
		})
	}
}

func testNode(t *testing.T, p project) {
	p.runSilently(t, "node", "mixed.mjs")
	p.runSilently(t, "node", "traced.mjs")
}

func testJest(t *testing.T, p project) {
	jest := nodeproject.Find(t, "../node_modules/.bin/jest")
	for _, flags := range [][]string{
		{"--detectOpenHandles"},
		{"--runInBand", "--config", `{"fakeTimers": {"enableGlobally": true}}`},
	} {
		out := p.run(t, jest, append(flags, "--no-watchman", "--cacheDirectory", t.TempDir())...)
		if strings.Contains(out, "open handle") || strings.Contains(out, "did not exit") {
			t.Errorf("jest %v:\n%s", flags, out)
		}
	}
}

func testVitest(t *testing.T, p project) {
	// Vitest itself loads a package that is linked from outside node_modules, as npm install links
	// a checkout.
	linked := p
	linked.dir = t.TempDir()
	checkout, modules := t.TempDir(), filepath.Join(linked.dir, "node_modules")
	check.OK(t, os.CopyFS(linked.dir, os.DirFS("testdata")))
	check.OK(t, os.CopyFS(checkout, os.DirFS(filepath.Join(p.dir, "node_modules", "lockd"))))
	check.OK(t, os.Mkdir(modules, 0o700))
	check.OK(t, os.Symlink(checkout, filepath.Join(modules, "lockd")))
	check.OK(t, os.Symlink(nodeproject.Find(t, "../node_modules/vitest"), filepath.Join(modules, "vitest")))

	vitest := nodeproject.Find(t, "../node_modules/.bin/vitest")
	out := p.run(t, vitest, "run") + linked.run(t, vitest, "run", "--project=default")
	if strings.Contains(out, "timed out") || strings.Contains(out, "Timeout terminating") {
		t.Errorf("vitest did not exit by itself:\n%s", out)
	}
}

// testExample runs examples/testing as TypeScript files in a CommonJS project.
func testExample(t *testing.T, p project) {
	const maxLines = 15
	if lines := strings.Count(check.Read(t, "../../examples/testing/job.test.ts"), "\n"); lines > maxLines {
		t.Errorf("the example test has %d lines, want at most %d", lines, maxLines)
	}
	// A directory of its own keeps the test from Jest.
	example := p
	example.dir = t.TempDir()
	check.OK(t, os.CopyFS(example.dir, os.DirFS("../../examples/testing")))
	check.OK(t, os.WriteFile(filepath.Join(example.dir, "package.json"), []byte(`{"type": "commonjs"}`), 0o600))
	check.OK(t, os.Symlink(filepath.Join(p.dir, "node_modules"), filepath.Join(example.dir, "node_modules")))
	tsc := nodeproject.Find(t, "../../node_modules/typescript/lib/tsc.js")
	example.runSilently(t, "node", tsc, "--strict", "--module", "nodenext", "--types", "node", "job.test.ts")
	out := example.run(t, "node", "--test", "--test-reporter=tap", "job.test.js")
	if !strings.Contains(out, "# pass 1") {
		t.Errorf("the example did not run:\n%s", out)
	}
}

func testBundles(t *testing.T, p project) {
	esbuild := nodeproject.Find(t, "../node_modules/.bin/esbuild")
	for _, test := range []struct{ entry, output, flags string }{
		{"mixed.mjs", "bundle.cjs", "--format=cjs --minify"},
		{"mixed.mjs", "bundle.mjs", "--format=esm --minify"},
		{"job.mjs", "bundle.mjs", "--format=esm --conditions=production"}, // disables the module condition
	} {
		bundle := filepath.Join(t.TempDir(), test.output) // outside the project and its node_modules
		p.runSilently(t, esbuild, append(strings.Fields(test.flags),
			test.entry, "--bundle", "--platform=node", "--log-level=warning", "--outfile="+bundle)...)
		p.runSilently(t, "node", bundle)
	}
}

func testTypes(t *testing.T, p project) {
	current := nodeproject.Find(t, "../../node_modules/typescript/lib/tsc.js")
	version5 := nodeproject.Find(t, "../node_modules/typescript/lib/tsc.js")
	source := []byte(check.Read(t, "testdata/typed.ts"))
	for _, name := range []string{"imported.mts", "required.cts"} {
		check.OK(t, os.WriteFile(filepath.Join(p.dir, name), source, 0o600))
	}
	for _, test := range []struct{ tsc, args, output string }{
		{version5, "--module commonjs --skipLibCheck typed.ts", "typed.js"}, // ignores exports in package.json
		{current, "--module node16 imported.mts required.cts", "required.cjs"},
		{current, "--module nodenext imported.mts required.cts", "imported.mjs"},
		{current, "--module esnext --moduleResolution bundler imported.mts", "imported.mjs"},
	} {
		args := strings.Fields("--strict --target es2022 --types node --outDir out " + test.args)
		p.runSilently(t, "node", append([]string{test.tsc}, args...)...)
		p.runSilently(t, "node", filepath.Join("out", test.output))
	}
}
