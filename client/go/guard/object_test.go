package guard_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockd/lockd/client/go/guard"
	"github.com/lockd/lockd/internal/test/tier"
)

// Races between holders are tested in integrations/fencing, along with the equivalent shell script.
func TestObjectErrors(t *testing.T) {
	tier.System(t)
	const fenced = "lockd-fence 5\r\ndata"
	for _, test := range []struct {
		get, put         int
		etag, body, want string
	}{
		{200, 200, "e", "lockd-fence 8\n", "stale token"},
		{200, 200, "e", "5\ndata", "does not start"},
		{200, 200, "e", "lockd-fence -1\n", "does not start"},
		{200, 200, "e", "", "does not start"},
		{200, 200, "", fenced, "no ETag"},
		{403, 200, "", "AccessDenied", "AccessDenied"},
		{403, 200, "", "AccessDenied", "s3:ListBucket"},
		{404, 404, "", "NoSuchBucket", "NoSuchBucket"},
		{200, 500, "e", fenced, "status 500"},
		{200, 409, "e", fenced, "concurrent modifications"},
		{200, 301, "e", fenced, "redirect"},
	} {
		store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("ETag", test.etag)
			w.Header().Set("Location", "/moved")
			w.WriteHeader(map[string]int{http.MethodGet: test.get, http.MethodPut: test.put}[r.Method])
			fmt.Fprint(w, test.body)
		}))
		data, err := guard.Object{URL: store.URL + "/a?signature"}.Read(t.Context(), 7)
		store.Close()
		text := fmt.Sprint(err)
		if data != nil || !strings.Contains(text, test.want) || strings.Contains(text, "signature") ||
			errors.Is(err, guard.ErrStale) != (test.want == "stale token") {
			t.Errorf("%+v: Read = %q, %v, want no data and the expected error without the signature", test, data, err)
		}
	}
}

func TestObjectTooLarge(t *testing.T) {
	tier.System(t)
	store := httptest.NewServer(http.NotFoundHandler())
	defer store.Close()
	if err := (guard.Object{URL: store.URL}).Write(t.Context(), 1, make([]byte, 64<<20)); !strings.Contains(
		fmt.Sprint(err),
		"64 MiB",
	) {
		t.Errorf("Write = %v, want a size limit error", err)
	}
}

func TestObjectConnectionErrorOmitsSignature(t *testing.T) {
	tier.System(t)
	store := httptest.NewServer(
		http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }),
	)
	defer store.Close()
	if _, err := (guard.Object{URL: store.URL + "/a?signature"}).Read(t.Context(), 1); err == nil ||
		strings.Contains(err.Error(), "signature") {
		t.Errorf("Read = %v, want an error that omits the signature", err)
	}
}
