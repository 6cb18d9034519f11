package kuberecord_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/cmd/lockd/internal/kuberecord"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/membership"
)

const (
	generatedSecret = "/api/v1/namespaces/shop/secrets/lockd-generated"
	clientSecret    = "/api/v1/namespaces/shop/secrets/lockd-client"
)

// files returns the content of a Secret, or nil if it does not exist.
func (f *fakeAPI) files(path string) map[string][]byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	var secret struct{ Data map[string][]byte }
	_ = json.Unmarshal([]byte(f.objects[path]), &secret) // fails for a missing object
	return secret.Data
}

func ensureSecrets(t *testing.T, api kuberecord.API, dataDir string) error {
	return kuberecord.Installation{Name: "lockd"}.EnsureSecrets(t.Context(), api, dataDir)
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestSecretsAreCreatedOnce(t *testing.T) {
	tier.System(t)
	f, api := startAPI(t)
	var wg sync.WaitGroup
	for range 7 {
		wg.Go(func() { _ = ensureSecrets(t, api, t.TempDir()) }) // only a repeated call must succeed
	}
	wg.Wait()
	first := f.files(generatedSecret)
	want := map[string][]byte{"ca.crt": first["ca.crt"], "credential": first["client.credential"]}
	for _, event := range []string{"creation", "deletion"} {
		mustSucceed(t, ensureSecrets(t, api, t.TempDir()))
		if first == nil || !cmp.Equal(f.files(generatedSecret), first) || !cmp.Equal(f.files(clientSecret), want) {
			t.Errorf("the Secrets differ from the first ones after the %s of the clients' Secret", event)
		}
		f.set(clientSecret, "")
	}
}

func TestGeneratedFiles(t *testing.T) {
	tier.System(t)
	f, api := startAPI(t)
	mustSucceed(t, ensureSecrets(t, api, t.TempDir()))
	files := f.files(generatedSecret)
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(files)),
		func(name string) bool { return !strings.Contains(string(files[name]), "PRIVATE KEY") })
	if diff := cmp.Diff([]string{"gateway.key", "tls.key"}, keys); diff != "" {
		t.Errorf("private keys (-want +got):\n%s", diff)
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(files["ca.crt"])
	for name, hosts := range map[string]map[string]bool{
		"tls":     {"lockd-0.lockd": true, "lockd-6.lockd.shop.svc": true, certs.NodeName("lockd.shop"): true},
		"gateway": {"lockd-gateway.shop.svc": true, "lockd-0.lockd": false, certs.NodeName("lockd.shop"): false},
	} {
		pair, err := tls.X509KeyPair(files[name+".crt"], files[name+".key"])
		mustSucceed(t, err)
		for host, want := range hosts {
			options := x509.VerifyOptions{Roots: roots, DNSName: host, CurrentTime: time.Now().AddDate(99, 0, 0)}
			if _, err := pair.Leaf.Verify(options); (err == nil) != want {
				t.Errorf("%s.crt for %s in 99 years: got %v, want valid %t", name, host, err, want)
			}
		}
	}

	rules, err := access.Parse(files["access.yaml"])
	mustSucceed(t, err)
	for name, want := range map[string][]access.Verb{
		"admin":   {access.See, access.Hold, access.Break, access.Admin},
		"backup":  {access.Admin},
		"metrics": {access.See},
		"client":  {access.See, access.Hold},
		"unknown": nil,
	} {
		var auth access.AuthInfo
		if credential, ok := files[name+".credential"]; ok {
			auth.Credential = new(access.HashOf(credential))
		}
		identity, err := rules.Identify(auth)
		mustSucceed(t, err)
		var got []access.Verb
		for _, verb := range []access.Verb{access.See, access.Hold, access.Break, access.Admin} {
			if identity.AllowsAny(verb) {
				got = append(got, verb)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s may %v, want %v", name, got, want)
		}
	}
}

func TestSecretsOfAnExistingClusterAreNotGenerated(t *testing.T) {
	tier.System(t)
	const ready = `{"metadata": {"creationTimestamp": "2027-01-01T00:00:00Z"}, "status": {"readyReplicas": 2}}`
	for name, c := range map[string]struct{ path, object, file, want string }{
		"ready pods":        {path: statefulSet, object: ready, want: "other pods run without"},
		"open cluster":      {file: nodestore.IdentityFile, want: "set insecure=true"},
		"corrupt keyring":   {file: nodestore.KeyringFile, want: "is corrupt"},
		"clients' Secret":   {path: clientSecret, object: object(1, ""), want: "would not match"},
		"unreadable Secret": {path: generatedSecret, object: forbidden, want: "no permission"},
	} {
		t.Run(name, func(t *testing.T) {
			f, api := startAPI(t)
			f.set(c.path, c.object)
			dir := t.TempDir()
			if c.file != "" {
				mustSucceed(t, os.WriteFile(filepath.Join(dir, c.file), nil, 0o600))
			}
			wantError(t, "EnsureSecrets", ensureSecrets(t, api, dir), c.want)
			if f.files(generatedSecret) != nil {
				t.Error("the Secret was generated")
			}
		})
	}
}

func TestGossipSecretIsCreatedOnce(t *testing.T) {
	tier.System(t)
	f, api := startAPI(t)
	var keys []string
	for range 2 {
		mustSucceed(t, kuberecord.Installation{Name: "lockd"}.EnsureGossipSecret(t.Context(), api, t.TempDir()))
		keys = append(keys, string(f.files(generatedSecret + "-gossip")["gossip.key"]))
	}
	if _, err := membership.ParseKey(keys[0]); err != nil || keys[0] != keys[1] || f.files(clientSecret) != nil {
		t.Errorf("want one valid key and no other Secret; the key has the error %v", err)
	}
}

func TestNewSecretsKeepTheGossipKey(t *testing.T) {
	tier.System(t)
	f, api := startAPI(t)
	dir, key := t.TempDir(), membership.NewKey()
	mustSucceed(t, os.WriteFile(filepath.Join(dir, nodestore.IdentityFile), nil, 0o600))
	_, err := membership.OpenKeyring(filepath.Join(dir, nodestore.KeyringFile), key)
	mustSucceed(t, err)
	mustSucceed(t, ensureSecrets(t, api, dir))
	if string(f.files(generatedSecret)["gossip.key"]) != key.String() {
		t.Error("the Secret has another gossip key than the volume")
	}
}
