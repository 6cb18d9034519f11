package kuberecord_test

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/kuberecord"
	"github.com/lockd/lockd/internal/test/tier"
)

const (
	record      = "/api/v1/namespaces/shop/configmaps/lockd-created"
	permit      = "/api/v1/namespaces/shop/configmaps/lockd-bootstrap"
	service     = "/api/v1/namespaces/shop/services/lockd"
	statefulSet = "/apis/apps/v1/namespaces/shop/statefulsets/lockd"

	forbidden = "forbidden" // in place of an object
)

// object returns an object that was created at a second of a fixed minute.
func object(second int, data string) string {
	return fmt.Sprintf(`{"metadata": {"creationTimestamp": "2027-01-01T00:00:%02dZ"}, "data": {%s}}`, second, data)
}

// fakeAPI has the objects of one installation. The scenarios in integrations/kubernetes use a real
// API server.
type fakeAPI struct {
	mu       sync.Mutex // guards the fields below
	objects  map[string]string
	managers map[string]string // by path
}

func (f *fakeAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var applied struct{ Data json.RawMessage }
	_ = json.NewDecoder(r.Body).Decode(&applied) // a GET has no body
	status, text := f.handle(r, strings.Trim(string(applied.Data), "{}"))
	w.WriteHeader(status)
	fmt.Fprint(w, text)
}

func (f *fakeAPI) handle(r *http.Request, data string) (status int, text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	text, manager := f.objects[r.URL.Path], r.URL.Query().Get("fieldManager")
	switch {
	case text == forbidden || r.Header.Get("Authorization") != "Bearer secret":
		return http.StatusForbidden, `{"message": "no permission"}`
	case r.Method == http.MethodGet && text == "":
		return http.StatusNotFound, ""
	case r.Method == http.MethodGet:
		return http.StatusOK, text
	case f.managers[r.URL.Path] != "" && f.managers[r.URL.Path] != manager && r.URL.Query().Get("force") != "true":
		return http.StatusConflict, ""
	}
	f.objects[r.URL.Path], f.managers[r.URL.Path] = object(30, data), manager
	return http.StatusOK, ""
}

func (f *fakeAPI) set(path, text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.objects[path] = text
	delete(f.managers, path)
}

func newInstallation() map[string]string {
	return map[string]string{permit: object(10, `"nodes": "3"`), service: object(9, ""), statefulSet: object(20, "")}
}

func start(t *testing.T) (*fakeAPI, *kuberecord.Record) {
	t.Helper()
	f, api := startAPI(t)
	return f, kuberecord.New(api, "lockd")
}

func startAPI(t *testing.T) (*fakeAPI, kuberecord.API) {
	t.Helper()
	f := &fakeAPI{objects: newInstallation(), managers: map[string]string{}}
	return f, serveAPI(t, f)
}

// serveAPI serves handler, and returns its address and credentials.
func serveAPI(t *testing.T, handler http.Handler) kuberecord.API {
	t.Helper()
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	api := kuberecord.API{Address: server.Listener.Addr().String(), Dir: t.TempDir()}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for name, text := range map[string]string{"token": "secret\n", "namespace": "shop", "ca.crt": string(ca)} {
		if err := os.WriteFile(filepath.Join(api.Dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return api
}

func wantError(t *testing.T, operation string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want an error about %q", operation, err, want)
	}
}

func TestOneVolumeClaimsTheCreation(t *testing.T) {
	tier.System(t)
	_, r := start(t)
	for range 2 {
		if nodes, err := r.Check(t.Context()); nodes != 3 || err != nil {
			t.Fatalf("Check = %d, %v; want 3 nodes", nodes, err)
		}
		if err := r.Claim(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
	}
	wantError(t, "second claim", r.Claim(t.Context(), "b"), "claimed with another volume")
	if err := r.Seal(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantError(t, "claim of a sealed record", r.Claim(t.Context(), "a"), "records an earlier cluster")
}

func TestCreationIsDenied(t *testing.T) {
	tier.System(t)
	for name, c := range map[string]struct {
		path, object, want string
		isPermanent        bool // also applies to a new installation
	}{
		"operator's record": {record, object(1, ""), "records an earlier cluster", false},
		"unreadable record": {record, forbidden, "403 Forbidden: no permission", false},
		"other server":      {record, "{}", "not a Kubernetes object", false},
		"unreadable permit": {permit, forbidden, "no permission", false},
		"invalid permit":    {permit, object(10, `"nodes": "0"`), "invalid number of nodes", false},
		"no Service":        {service, "", "services/lockd", false},
		"no permit":         {permit, "", "lockd-bootstrap does not exist", true},
		"older Service":     {service, object(7, ""), "installation is older", true},
		"older StatefulSet": {statefulSet, object(7, ""), "installation is older", true},
	} {
		t.Run(name, func(t *testing.T) {
			f, r := start(t)
			f.set(c.path, c.object)
			_, err := r.Check(t.Context())
			wantError(t, "Check", err, c.want)
			wantError(t, "Claim", r.Claim(t.Context(), "a"), "")
			f.set(c.path, newInstallation()[c.path])
			if err := r.Claim(t.Context(), "a"); (err != nil) != c.isPermanent {
				t.Errorf("Claim in a new installation: got %v, want failure %t", err, c.isPermanent)
			}
		})
	}
}
