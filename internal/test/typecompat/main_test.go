package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/lockd/lockd/internal/test/tier"
)

// writeModule creates a module whose package api imports the internal package in the given
// directory as impl.
func writeModule(t *testing.T, internalDir, internalSource, apiSource string) string {
	t.Helper()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":                 {Data: []byte("module m\ngo 1.26\n")},
		internalDir + "/impl.go": {Data: []byte("package impl\n" + internalSource)},
		"api/api.go":             {Data: []byte("package api\nimport impl \"m/" + internalDir + "\"\n" + apiSource)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestMovedAndRenamedType(t *testing.T) {
	tier.Full(t)
	released := writeModule(t, "internal/a",
		"type Old struct{ N int }; func (*Old) Close() {}",
		"type Old = impl.Old; func List() []Old { return nil }")
	const api = "type Old = impl.New; func List() []impl.New { return nil }"
	for _, test := range []struct{ name, internal, api, want string }{
		{"compatible", "type New struct{ N, Added int }; func (*New) Close() {}", api, ""},
		{"field renamed", "type New struct{ M int }; func (*New) Close() {}", api, "impl.Old.N: removed"},
		{"field type changed", "type New struct{ N uint }; func (*New) Close() {}", api, "impl.Old.N: changed"},
		{"method removed", "type New struct{ N int }", api, "impl.Old.Close: removed"},
		{"signature changed", "type New struct{ N int }; func (*New) Close(int) {}", api, "impl.Old.Close: changed"},
		{
			"copy instead of alias", "type New struct{ N int }; func (*New) Close() {}",
			"type Old impl.New; func List() []impl.New { return nil }", "api.Old: changed",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			var out strings.Builder
			current := writeModule(t, "internal/b", test.internal, test.api)
			if err := run(t.Context(), []string{released, current, "m/api"}, &out); err != nil {
				t.Fatal(err)
			}
			if got := out.String(); !strings.Contains(got, test.want) || test.want == "" && got != "" {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}
