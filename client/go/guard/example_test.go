package guard_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/lockd/lockd/client/go/guard"
)

func ExampleGate() {
	var g guard.Gate
	fmt.Println(g.Admit("report", 41, 41)) // the first holder, which is then paused
	fmt.Println(g.Admit("report", 42, 42)) // the next holder
	fmt.Println(g.Admit("report", 41, 41)) // the first holder resumes
	// Output:
	// <nil>
	// <nil>
	// guard: stale token: 41 is below the fence of "report" (42)
}

func ExampleGate_SerialMiddleware() {
	var g guard.Gate
	resource := func(r *http.Request) string { return r.URL.Path }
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
