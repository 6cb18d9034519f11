package guard_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockd/lockd/client/go/guard"
)

// The races between two holders are tested in integrations/fencing, together with the same guard for the shell.
func TestObjectErrors(t *testing.T) {
	const fenced = "lockd-fence 5\r\ndata"
	for _, c := range []struct {
		get, put         int
		etag, body, want string
	}{
		{200, 200, "e", "lockd-fence 8\n", "stale token"},
		{200, 200, "e", "5\ndata", "does not begin"},
		{200, 200, "e", "lockd-fence -1\n", "does not begin"},
		{200, 200, "e", "", "does not begin"},
		{200, 200, "", fenced, "no ETag"},
		{403, 200, "", "AccessDenied", "AccessDenied"},
		{404, 404, "", "NoSuchBucket", "NoSuchBucket"},
		{200, 500, "e", fenced, "status 500"},
		{200, 409, "e", fenced, "keep changing"},
		{200, 301, "e", fenced, "redirect"},
	} {
		store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("ETag", c.etag)
			w.Header().Set("Location", "/moved")
			w.WriteHeader(map[string]int{http.MethodGet: c.get, http.MethodPut: c.put}[r.Method])
			fmt.Fprint(w, c.body)
		}))
		data, err := guard.Object{URL: store.URL + "/a?signature"}.Read(t.Context(), 7)
		store.Close()
		text := fmt.Sprint(err)
		if data != nil || !strings.Contains(text, c.want) || strings.Contains(text, "signature") || errors.Is(err, guard.ErrStale) != (c.want == "stale token") {
			t.Errorf("%+v: got %q, %v", c, data, err)
		}
	}
}

func TestObjectTooLarge(t *testing.T) {
	store := httptest.NewServer(http.NotFoundHandler())
	defer store.Close()
	if err := (guard.Object{URL: store.URL}).Write(t.Context(), 1, make([]byte, 64<<20)); !strings.Contains(fmt.Sprint(err), "64 MiB") {
		t.Errorf("got %v", err)
	}
}

func TestObjectHidesTheSignatureWhenTheConnectionBreaks(t *testing.T) {
	store := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer store.Close()
	if _, err := (guard.Object{URL: store.URL + "/a?signature"}).Read(t.Context(), 1); err == nil || strings.Contains(err.Error(), "signature") {
		t.Errorf("got %v", err)
	}
}
