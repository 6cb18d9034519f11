package lint_test

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/test/lint"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/tier"
)

var rewrite = flag.Bool("rewrite", false, "write the findings for the samples to testdata/*.want")

// rules lists the rules that take only a Tree, each with the testdata directory that violates it.
var rules = []struct {
	name   string
	sample string
	find   func(*lint.Tree) []lint.Finding
}{
	{"PackageDocs", "docs", lint.PackageDocs},
	{"Citations", "citations", lint.Citations},
	{"Links", "citations", lint.Links},
	{"CodeBlocks", "blocks", lint.CodeBlocks},
	{"Sleeps", "tests", lint.Sleeps},
	{"Assertions", "tests", lint.Assertions},
	{"Skips", "tests", lint.Skips},
	{"Tables", "tables", lint.Tables},
}

// TestRepository is part of make check.
func TestRepository(t *testing.T) {
	tier.Full(t)
	prereq.Programs(t, "git")
	const root = "../../.."
	if _, err := os.Stat(root + "/.git"); err != nil {
		prereq.Missing(t, "the rules apply to the files of a git checkout: "+err.Error())
	}
	tree, err := lint.LoadRepository(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	for _, rule := range rules {
		t.Run(rule.name, func(t *testing.T) {
			for _, f := range rule.find(tree) {
				t.Error(f)
			}
		})
	}
	for _, m := range lint.PurePackages() {
		t.Run("Pure/"+m.Dir, func(t *testing.T) {
			found, err := lint.Pure(t.Context(), tree, m)
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range found {
				t.Error(f)
			}
		})
	}
}

func TestLoadRepositoryFollowsGit(t *testing.T) {
	tier.System(t)
	prereq.Programs(t, "git")
	root := t.TempDir()
	files := fstest.MapFS{
		".gitignore": {Data: []byte(".venv/\n")}, ".venv/pip.py": {},
		"tracked.txt": {}, "deleted.txt": {}, "new.txt": {},
	}
	if err := os.CopyFS(root, files); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"init"}, {"add", "tracked.txt", "deleted.txt"}} {
		if out, err := exec.Command("git", append([]string{"-C", root}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("git %s: %v\n%s", args[0], err, out)
		}
	}
	if err := os.Remove(filepath.Join(root, "deleted.txt")); err != nil {
		t.Fatal(err)
	}
	tree, err := lint.LoadRepository(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range tree.Files {
		got = append(got, f.Path)
	}
	if diff := cmp.Diff([]string{".gitignore", "new.txt", "tracked.txt"}, got); diff != "" {
		t.Errorf("files differ (-want +got):\n%s", diff)
	}
}

func TestRules(t *testing.T) {
	tier.System(t)
	for _, rule := range rules {
		t.Run(rule.name, func(t *testing.T) {
			compare(t, rule.name, rule.find(load(t, filepath.Join("testdata", rule.sample))))
		})
	}
}

func TestPure(t *testing.T) {
	tier.System(t)
	m := lint.PurePackage{Dir: "machine", IsPureFile: func(name string) bool { return name != "node.go" }}
	found, err := lint.Pure(t.Context(), load(t, "testdata/pure"), m)
	if err != nil {
		t.Fatal(err)
	}
	compare(t, "Pure", found)
}

func TestPureRejectsMissingDirectory(t *testing.T) {
	tier.System(t)
	tree := load(t, "testdata/pure")
	if _, err := lint.Pure(t.Context(), tree, lint.PurePackage{Dir: "gone"}); err == nil {
		t.Error("Pure succeeded for a directory that does not exist")
	}
}

func load(t *testing.T, root string) *lint.Tree {
	t.Helper()
	tree, err := lint.Load(root)
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

// compare checks the findings for a sample against testdata/NAME.want.
func compare(t *testing.T, name string, found []lint.Finding) {
	t.Helper()
	if len(found) == 0 {
		t.Fatal("the rule reported no findings for its sample")
	}
	var got strings.Builder
	for _, f := range found {
		got.WriteString(f.String() + "\n")
	}
	golden := filepath.Join("testdata", name+".want")
	if *rewrite {
		if err := os.WriteFile(golden, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got.String()); diff != "" {
		t.Errorf("findings differ from %s (-want +got):\n%s", golden, diff)
	}
}
