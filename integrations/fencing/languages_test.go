//go:build linux

package fencing_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/javaproject"
	"github.com/lockd/lockd/internal/test/prereq"
)

// pythonCommand returns a shell command for the first python3 in PATH that has the required
// modules. The command imports a copy of the lockd package.
func pythonCommand(t *testing.T) string {
	t.Helper()
	client := t.TempDir()
	check.OK(t, os.CopyFS(filepath.Join(client, "lockd"), os.DirFS("../../client/python/lockd")))
	return fmt.Sprintf("env PYTHONPATH=%q %q", client, prereq.Python(t, "msgpack, uvicorn"))
}

// pythonExample returns a shell command that runs the example containing text with testdata/run.py.
func pythonExample(t *testing.T, text string) string {
	t.Helper()
	runner, err := filepath.Abs("testdata/run.py")
	check.OK(t, err)
	file := filepath.Join(t.TempDir(), "example.py")
	check.OK(t, os.WriteFile(file, []byte(example(t, text)), 0o600))
	return fmt.Sprintf("%s %q %q", pythonCommand(t), runner, file)
}

// nodePrelude has the imports that the page omits, and a client if the test has a cluster.
const nodePrelude = `import { Client } from "lockd";
import { FencedObject, Gate, headers, Holders } from "lockd/guard";
export const client = process.env.LOCKD_ENDPOINTS ? new Client() : undefined;
`

// nodeExample adds the example containing text to a project, and returns a shell command that runs
// it with testdata/run.mjs.
func nodeExample(t *testing.T, project, text string) string {
	t.Helper()
	runner, err := filepath.Abs("testdata/run.mjs")
	check.OK(t, err)
	file, err := os.CreateTemp(project, "example-*.mjs")
	check.OK(t, err)
	_, err = file.WriteString(nodePrelude + example(t, text))
	check.OK(t, errors.Join(err, file.Close()))
	return fmt.Sprintf("node %q %q", runner, file.Name())
}

var java = javaproject.Project{
	Libraries: []string{
		"jetty9-http", "jetty9-io", "jetty9-security", "jetty9-server", "jetty9-servlet", "jetty9-util", "servlet-api",
	},
	Sources: func(t *testing.T) map[string]string {
		const marker = "// example: "
		markers := regexp.MustCompile("(?m)^ *" + marker + ".*")
		source := markers.ReplaceAllStringFunc(check.Read(t, "testdata/Examples.java.txt"), func(line string) string {
			_, text, _ := strings.Cut(line, marker)
			return example(t, text)
		})
		return map[string]string{"Examples": source}
	},
}

// javaExample returns a shell command that runs an example of testdata/Examples.java.txt.
func javaExample(t *testing.T, name string) string {
	t.Helper()
	return "'" + strings.Join(java.Command(t, "Examples", name), "' '") + "'"
}
