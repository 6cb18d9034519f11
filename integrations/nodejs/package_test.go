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
type project struct{ dir, endpoint string }

// run runs a program in the project and returns its output. The program must exit by itself, which
// an open socket or timer prevents.
func (p project) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env = p.dir, []string{"PATH=" + os.Getenv("PATH"), "LOCKD_ENDPOINTS=" + p.endpoint}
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
	p := project{nodeproject.New(t, "@types/node", "@opentelemetry/api"), cluster.Endpoints()[0]}
	check.OK(t, os.CopyFS(p.dir, os.DirFS("testdata")))
	for name, test := range map[string]func(*testing.T, project){
		"node": testNode, "jest": testJest, "esbuild": testBundles, "tsc": testTypes,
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
	// This flag restores the behavior of Node.js 20.5, which cannot require an ES module.
	if flag := "--no-experimental-require-module"; strings.Contains(p.run(t, "node", "--help"), flag) {
		p.runSilently(t, "node", flag, "mixed.mjs")
	}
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
