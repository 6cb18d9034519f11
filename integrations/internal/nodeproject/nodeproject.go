package nodeproject

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/prereq"
)

// New builds the lockd package, and returns a temporary directory whose node_modules contains it.
// The named packages are linked from integrations or from the repository root. If Node.js or a
// package is missing, New skips the test, or fails it if CI=true.
//
// The working directory must be a subdirectory of integrations.
func New(t testing.TB, packages ...string) string {
	t.Helper()
	dir := t.TempDir()
	lockd := filepath.Join(dir, "node_modules", "lockd")
	client := filepath.Join(lockd, "client", "typescript")
	check.OK(t, os.CopyFS(client, os.DirFS("../../client/typescript")))
	check.OK(t, os.WriteFile(filepath.Join(lockd, "package.json"), []byte(check.Read(t, "../../package.json")), 0o600))
	check.OK(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte("{}"), 0o600))
	build := check.Command(t, "node", filepath.Join(client, "build.mjs"))
	path := filepath.Dir(Find(t, "../../node_modules/.bin/tsc")) + string(filepath.ListSeparator) + os.Getenv("PATH")
	build.Env = append(os.Environ(), "PATH="+path)
	_, err := check.Output(build)
	check.OK(t, err)
	check.OK(t, os.RemoveAll(filepath.Join(client, "src")))
	for _, name := range packages {
		link := filepath.Join(dir, "node_modules", name)
		check.OK(t, os.MkdirAll(filepath.Dir(link), 0o700))
		check.OK(t, os.Symlink(Find(t, "../node_modules/"+name, "../../node_modules/"+name), link))
	}
	return dir
}

// Find returns the absolute form of the first path that exists. The paths are files that npm ci
// installs. If none exists, Find skips the test, or fails it if CI=true.
func Find(t testing.TB, paths ...string) string {
	t.Helper()
	for _, path := range paths {
		if _, err := os.Stat(path); err == nil {
			path, err = filepath.Abs(path)
			check.OK(t, err)
			return path
		}
	}
	prereq.Missing(t, paths[0]+" not found: run npm ci in the repository root and in integrations")
	return ""
}
