package guard_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/lockd/lockd/client/go/guard"
)

// validTokens stands for the ValidTokens method of a client. The token 42 holds every lock.
func validTokens(context.Context, string, []uint64) ([]uint64, error) { return []uint64{42}, nil }

func ExampleGate() {
	ctx := context.Background()
	g := guard.Gate{Valid: validTokens}
	fmt.Println(g.Admit(ctx, "report", 42, 42)) // the current holder
	fmt.Println(g.Admit(ctx, "report", 41, 41)) // the previous holder resumes after a pause
	// Output:
	// <nil>
	// guard: stale token: 41 does not hold the lock "report"
}

func ExampleGate_SerialMiddleware() {
	g := guard.Gate{Valid: validTokens}
	resource := func(r *http.Request) string { return r.URL.Path[1:] }
	save := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }
	handler := g.SerialMiddleware(resource, http.HandlerFunc(save))

	// The holder with token 41 was paused, so its request arrives after the next holder's.
	for _, token := range []uint64{42, 41} {
		r := httptest.NewRequest(http.MethodPut, "/report", nil)
		guard.SetHeader(r.Header, token, token) // a client passes Lock.Floor and Lock.Token
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		fmt.Printf("token %d: %s\n", token, http.StatusText(w.Code))
	}
	// Output:
	// token 42: No Content
	// token 41: Precondition Failed
}
