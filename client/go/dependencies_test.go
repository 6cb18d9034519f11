package client_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/test/tier"
)

// TestDependencies checks that a program that imports the client links neither a node, as package
// lockdtest does, nor a new module.
func TestDependencies(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const format = "{{.ImportPath}} {{with .Module}}{{.Path}}{{end}}"
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", format, ".", "./cron", "./guard").Output()
	if err != nil {
		t.Fatal(err)
	}
	var modules []string
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		pkg := fields[0]
		modules = append(modules, fields[1:]...)
		if pkg == "testing" || strings.HasPrefix(pkg, "github.com/lockd/lockd/lockd") ||
			strings.HasPrefix(pkg, "github.com/lockd/lockd/raft") {
			t.Errorf("the client imports %s", pkg)
		}
	}
	slices.Sort(modules)
	want := []string{
		"github.com/cespare/xxhash/v2", "github.com/go-logr/logr", "github.com/go-logr/stdr",
		"github.com/hashicorp/go-msgpack/v2", "github.com/lockd/lockd",
		"go.opentelemetry.io/auto/sdk", "go.opentelemetry.io/otel", "go.opentelemetry.io/otel/log",
		"go.opentelemetry.io/otel/metric", "go.opentelemetry.io/otel/trace", "golang.org/x/sys", "golang.org/x/text",
	}
	if diff := cmp.Diff(want, slices.Compact(modules)); diff != "" {
		t.Errorf("modules of the client (-want +got):\n%s", diff)
	}
}
