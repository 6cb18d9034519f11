//go:build linux

package fencing_test

import (
	"context"
	"crypto/md5"
	"errors"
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
)

const curlConfig = "aws-sigv4 = \"aws:amz:us-east-1:s3\"\nuser = \"test:test-password\"\nheader = \"x-amz-content-sha256: UNSIGNED-PAYLOAD\"\n"

// bucket follows S3's rules for conditional writes. As there, an ETag is the MD5 of the content.
type bucket struct {
	mu      sync.Mutex
	objects map[string][]byte
}

func etag(data []byte) string { return fmt.Sprintf(`"%x"`, md5.Sum(data)) }

func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	b.mu.Lock()
	defer b.mu.Unlock()
	data, exists := b.objects[r.URL.Path]
	match := r.Header.Get("If-Match")
	switch {
	case err != nil:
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

func TestObjectsInMock(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(&bucket{objects: map[string][]byte{}})
	t.Cleanup(server.Close)
	testObjects(t, server.URL)
}

func TestObjectsInMinIO(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("minio"); err != nil {
		t.Skipf("only the mock is tested: %v", err)
	}
	free := httptest.NewServer(nil)
	free.Close()
	url := free.URL + "/bucket"
	s := curlShell(t, url)
	s.env = append(s.env, "MINIO_ROOT_USER=test", "MINIO_ROOT_PASSWORD=test-password", "MINIO_UPDATE=off", "MINIO_BROWSER=off")
	serve(t, s.command(0, "exec minio server --quiet --address "+free.Listener.Addr().String()+" data"), func() error {
		return s.command(0, `curl -f -K s3.conf -X PUT "$URL"`).Run()
	})
	// The Go side of the test does not sign.
	const policy = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":["arn:aws:s3:::bucket","arn:aws:s3:::bucket/*"]}]}`
	_, err := check.Output(s.command(0, `curl -fsS -K s3.conf -X PUT -d '`+policy+`' "$URL?policy="`))
	check.OK(t, err)
	testObjects(t, url)
}

func curlShell(t *testing.T, url string) shell {
	s := shell{t, t.TempDir(), []string{"URL=" + url}}
	if err := os.WriteFile(filepath.Join(s.dir, "s3.conf"), []byte(curlConfig), 0o600); err != nil {
		t.Error(err)
	}
	return s
}

func updateObject(ctx context.Context, url string, signAndSend func(*http.Request) (*http.Response, error)) update {
	return func(token uint64, change func([]byte) []byte) error {
		object := guard.Object{URL: url, Do: signAndSend}
		data, err := object.Read(ctx, token) // raises the fence; a missing object is empty
		if err != nil {
			return err
		}
		return object.Write(ctx, token, change(data))
	}
}

func testObjects(t *testing.T, bucket string) {
	testOvertakenPut(t, bucket+"/overtaken")
	testHolders(t, updateObject(t.Context(), bucket+"/go", nil))

	if check.Run(t, "curl", "-w", "%header{etag}", "file:///dev/null") != "" {
		skipOn(t, errors.New("curl is older than 7.84"))
	}
	url, create, script := bucket+"/both", example(t, "If-None-Match"), example(t, "If-Match")
	_, err := check.Output(curlShell(t, url).command(0, create))
	check.OK(t, err)
	testHolders(t, updateObject(t.Context(), url, nil), func(token uint64, change func([]byte) []byte) error {
		return curlShell(t, url).update(script, token, change)
	})
	if _, err := check.Output(curlShell(t, url).command(0, create)); !strings.Contains(fmt.Sprint(err), "412") {
		t.Errorf("creating the object again: %v", err)
	}
}

// testOvertakenPut lets another holder act between the check of a token and its PUT.
func testOvertakenPut(t *testing.T, url string) {
	ctx, direct := t.Context(), guard.Object{URL: url}
	overtakenBy := func(other func()) guard.Object {
		other = sync.OnceFunc(other)
		return guard.Object{URL: url, Do: func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodPut {
				other()
			}
			return http.DefaultClient.Do(r)
		}}
	}
	for _, token := range []uint64{1, 2} { // the first finds no object
		wantStale(t, "a PUT after the next holder has read", overtakenBy(func() {
			_, err := direct.Read(ctx, token+1)
			check.OK(t, err)
		}).Write(ctx, token, []byte("late")))
	}
	const last = "the old holder's\r\nlast write\x00\xff"
	data, err := overtakenBy(func() { check.OK(t, direct.Write(ctx, 3, []byte(last))) }).Read(ctx, 4)
	if err != nil || string(data) != last {
		t.Errorf("the next holder has read %q, %v", data, err)
	}
}
