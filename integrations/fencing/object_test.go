//go:build linux

package fencing_test

import (
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/client/go/guard"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/nodeproject"
	"github.com/lockd/lockd/internal/test/prereq"
)

// mockBucket implements S3's conditional writes. As in S3, an ETag is the MD5 hash of the content,
// and a signed request must declare the hash of its payload.
type mockBucket struct {
	mu      sync.Mutex
	objects map[string][]byte
}

func etag(data []byte) string { return fmt.Sprintf(`"%x"`, md5.Sum(data)) }

func (b *mockBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	b.mu.Lock()
	defer b.mu.Unlock()
	data, exists := b.objects[r.URL.Path]
	match := r.Header.Get("If-Match")
	switch {
	case err != nil, r.Header.Get("Authorization") != "" && r.Header.Get("X-Amz-Content-Sha256") == "":
		w.WriteHeader(http.StatusBadRequest)
	case !exists && (r.Method == http.MethodGet || match != ""):
		w.WriteHeader(http.StatusNotFound)
	case match != "" && match != etag(data), exists && r.Header.Get("If-None-Match") == "*":
		w.WriteHeader(http.StatusPreconditionFailed)
	case r.Method == http.MethodPut:
		b.objects[r.URL.Path] = body
		w.Header().Set("ETag", etag(body))
	default:
		w.Header().Set("ETag", etag(data))
		_, _ = w.Write(data)
	}
}

func TestMockObjectStore(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(&mockBucket{objects: map[string][]byte{}})
	t.Cleanup(server.Close)
	testObjects(t, server.URL)
}

func TestMinIO(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("minio"); err != nil {
		t.Skipf("MinIO is not installed: %v", err)
	}
	placeholder := httptest.NewServer(nil)
	placeholder.Close()
	url := placeholder.URL + "/bucket"
	s := curlShell(t, url)
	s.env = append(s.env, "MINIO_ROOT_USER=ACCESS_KEY_ID", "MINIO_ROOT_PASSWORD=SECRET_ACCESS_KEY",
		"MINIO_UPDATE=off", "MINIO_BROWSER=off")
	startServer(t, s.command(0, "exec minio server --quiet --address "+placeholder.Listener.Addr().String()+" data"),
		func() error {
			return s.command(0, `curl -f -K s3.conf -X PUT "$URL"`).Run()
		})
	// Allow anonymous access, because the Go test code does not sign its requests.
	const policy = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*",` +
		`"Action":"s3:*","Resource":["arn:aws:s3:::bucket","arn:aws:s3:::bucket/*"]}]}`
	_, err := check.Output(s.command(0, `curl -fsS -K s3.conf -X PUT -d '`+policy+`' "$URL?policy="`))
	check.OK(t, err)
	testObjects(t, url)
}

func curlShell(t *testing.T, url string) shell {
	s := shell{t, t.TempDir(), []string{"URL=" + url}}
	if err := os.WriteFile(filepath.Join(s.dir, "s3.conf"), []byte(example(t, "aws-sigv4")), 0o600); err != nil {
		t.Error(err)
	}
	return s
}

func updateObject(ctx context.Context, url string, signAndSend func(*http.Request) (*http.Response, error)) updateFunc {
	return func(token uint64, change func([]byte) []byte) error {
		object := guard.Object{URL: url, Do: signAndSend}
		data, err := object.Read(ctx, token) // raises the fence; a missing object is empty
		if err != nil {
			return err
		}
		return object.Write(ctx, token, change(data))
	}
}

func testObjects(t *testing.T, bucketURL string) {
	testRacingPut(t, bucketURL+"/racing")
	testHolders(t, updateObject(t.Context(), bucketURL+"/go", nil))

	mixed := shell{t, t.TempDir(), []string{"URL=" + bucketURL + "/mixed"}}
	python, node := pythonExample(t, "guard.Object("), nodeExample(t, nodeproject.New(t), "new FencedObject")
	testHolders(t,
		func(token uint64, change func([]byte) []byte) error { return mixed.update(python, token, change) },
		func(token uint64, change func([]byte) []byte) error { return mixed.update(node, token, change) },
		updateObject(t.Context(), bucketURL+"/mixed", nil))

	if check.Run(t, "curl", "-w", "%header{etag}", "file:///dev/null") != "" {
		prereq.Missing(t, "curl is older than 7.84")
	}
	url, create, script := bucketURL+"/both", example(t, "If-None-Match"), example(t, "If-Match")
	_, err := check.Output(curlShell(t, url).command(0, create))
	check.OK(t, err)
	testHolders(t, updateObject(t.Context(), url, nil), func(token uint64, change func([]byte) []byte) error {
		return curlShell(t, url).update(script, token, change)
	})
	if _, err := check.Output(curlShell(t, url).command(0, create)); !strings.Contains(fmt.Sprint(err), "412") {
		t.Errorf("creating an existing object: got %v, want status 412", err)
	}
}

// testRacingPut runs another holder's operation between a token check and the following PUT.
func testRacingPut(t *testing.T, url string) {
	ctx, direct := t.Context(), guard.Object{URL: url}
	racingWith := func(competingOp func()) guard.Object {
		competingOp = sync.OnceFunc(competingOp)
		return guard.Object{URL: url, Do: func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodPut {
				competingOp()
			}
			return http.DefaultClient.Do(r)
		}}
	}
	for _, token := range []uint64{1, 2} { // the object does not exist yet for token 1
		wantStale(t, "PUT after the next holder's read", racingWith(func() {
			_, err := direct.Read(ctx, token+1)
			check.OK(t, err)
		}).Write(ctx, token, []byte("late")))
	}
	const lastWrite = "the old holder's\r\nlast write\x00\xff"
	data, err := racingWith(func() { check.OK(t, direct.Write(ctx, 3, []byte(lastWrite))) }).Read(ctx, 4)
	if err != nil || string(data) != lastWrite {
		t.Errorf("next holder's Read = %q, %v; want the old holder's last write", data, err)
	}
}
