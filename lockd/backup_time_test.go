package lockd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// A load balancer can send the report to a node of another cluster than the download.
func TestBackupOfAnotherClusterIsNotRecorded(t *testing.T) {
	tier.System(t)
	t.Parallel()
	url := "http://" + testcluster.Start(t, 1).Addresses(0).HTTP + "/snapshot/stored"
	body := strings.NewReader(`{"incarnation": "0123456789abcdef0123456789abcdef"}`)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, body)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusConflict {
		t.Errorf("got status %s, want 409", response.Status)
	}
}
