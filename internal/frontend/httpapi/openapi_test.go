package httpapi_test

import (
	"bytes"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/lockd/lockd/internal/frontend/httpapi"
)

// described is openapi.json, with schemas that allow no field beside theirs.
var described = sync.OnceValue(func() any {
	text, err := os.ReadFile("openapi.json")
	if err != nil {
		panic(err)
	}
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		panic(err)
	}
	closeObjects(v)
	return v
})

func closeObjects(v any) {
	switch v := v.(type) {
	case map[string]any:
		if _, ok := v["properties"].(map[string]any); ok {
			v["additionalProperties"] = false
		}
		for _, one := range v {
			closeObjects(one)
		}
	case []any:
		for _, one := range v {
			closeObjects(one)
		}
	}
}

// schemas are those that were used, by their place in openapi.json.
var schemas = struct {
	sync.Mutex
	at map[string]*jsonschema.Schema
}{at: make(map[string]*jsonschema.Schema)}

// valid checks JSON against the schema at a place in openapi.json.
func valid(t testing.TB, body []byte, at ...string) {
	t.Helper()
	pointer := ""
	for _, key := range at {
		pointer += "/" + url.PathEscape(strings.ReplaceAll(strings.ReplaceAll(key, "~", "~0"), "/", "~1"))
	}
	schemas.Lock()
	defer schemas.Unlock()
	schema := schemas.at[pointer]
	if schema == nil {
		c := jsonschema.NewCompiler()
		if err := c.AddResource("file:///openapi.json", described()); err != nil {
			t.Fatal(err)
		}
		var err error
		if schema, err = c.Compile("file:///openapi.json#" + pointer); err != nil {
			t.Errorf("%q is not described: %v", at, err)
			return
		}
		schemas.at[pointer] = schema
	}
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(body))
	if err == nil {
		err = schema.Validate(v)
	}
	if err != nil {
		t.Errorf("%q: %v\n%s", at, err, body)
	}
}

// conforms checks an answer against its description, and what was sent if that was understood.
func conforms(t testing.TB, sent string, answer *http.Response, body []byte) {
	t.Helper()
	kind, _, _ := mime.ParseMediaType(answer.Header.Get("Content-Type"))
	if answer.StatusCode >= 300 {
		if kind != "application/problem+json" {
			t.Errorf("%s %s: %s: the problem is %q", answer.Request.Method, answer.Request.URL, answer.Status, kind)
		}
		valid(t, body, "components", "responses", "Problem", "content", "application/problem+json", "schema")
		return
	}
	operation := []string{"paths", httpapi.Find(answer.Request.Method, answer.Request.URL.EscapedPath()), strings.ToLower(answer.Request.Method)}
	if sent != "" {
		valid(t, []byte(sent), append(operation, "requestBody", "content", "application/json", "schema")...)
	}
	if answer.StatusCode != http.StatusNoContent {
		valid(t, body, append(operation, "responses", fmt.Sprint(answer.StatusCode), "content", kind, "schema")...)
	}
}

// TestEveryRouteIsDescribed: and nothing else.
func TestEveryRouteIsDescribed(t *testing.T) {
	t.Parallel()
	n := start(t)
	var served struct {
		OpenAPI string
		Paths   map[string]map[string]any
	}
	if n.ask("GET", "/v1/openapi.json", "", &served); served.OpenAPI != "3.1.0" {
		t.Fatalf("OpenAPI %q", served.OpenAPI)
	}
	var paths []string
	for path, methods := range served.Paths {
		for method := range methods {
			paths = append(paths, strings.ToUpper(method)+" "+path)
		}
	}
	slices.Sort(paths)
	routes := httpapi.Routes()
	slices.Sort(routes)
	if !slices.Equal(paths, routes) {
		t.Errorf("described are %q\nserved are    %q", paths, routes)
	}
}
