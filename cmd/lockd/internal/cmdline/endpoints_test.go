package cmdline

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseEndpoints(t *testing.T) {
	got, isTLS, err := ParseEndpoints([]string{"n1 N2:1", " https://n3/\r", ""})
	if diff := cmp.Diff([]string{"n1:7400", "N2:1", "n3:7400"}, got); diff != "" || !isTLS || err != nil {
		t.Errorf("got TLS %t, error %v; endpoints (-want +got):\n%s", isTLS, err, diff)
	}
}
