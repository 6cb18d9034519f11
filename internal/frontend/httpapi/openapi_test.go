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
	"testing/synctest"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/lockd/lockd/internal/frontend/httpapi"
)

// strictSpec returns openapi.json, modified so that its schemas reject undocumented fields.
var strictSpec = sync.OnceValue(func() any {
	text, err := os.ReadFile("openapi.json")
	if err != nil {
		panic(err)
	}
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		panic(err)
	}
	disallowExtraFields(v)
	return v
})

func disallowExtraFields(v any) {
	switch v := v.(type) {
	case map[string]any:
		if _, ok := v["properties"].(map[string]any); ok {
			v["additionalProperties"] = false
		}
		for _, child := range v {
			disallowExtraFields(child)
		}
	case []any:
		for _, child := range v {
			disallowExtraFields(child)
		}
	}
}

// schemas caches compiled schemas by their JSON pointer in openapi.json.
var schemas = struct {
	sync.Mutex
	byPointer map[string]*jsonschema.Schema
}{byPointer: make(map[string]*jsonschema.Schema)}

// validateJSON validates body against the schema at the given path in openapi.json.
func validateJSON(t testing.TB, body []byte, path ...string) {
	t.Helper()
	pointer := ""
	for _, key := range path {
		pointer += "/" + url.PathEscape(strings.ReplaceAll(strings.ReplaceAll(key, "~", "~0"), "/", "~1"))
	}
	schemas.Lock()
	defer schemas.Unlock()
	schema := schemas.byPointer[pointer]
	if schema == nil {
		c := jsonschema.NewCompiler()
		if err := c.AddResource("file:///openapi.json", strictSpec()); err != nil {
			t.Fatal(err)
		}
		var err error
		if schema, err = c.Compile("file:///openapi.json#" + pointer); err != nil {
			t.Errorf("compile schema %q: %v", path, err)
			return
		}
		schemas.byPointer[pointer] = schema
	}
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(body))
	if err == nil {
		err = schema.Validate(v)
	}
	if err != nil {
		t.Errorf("%q: %v\n%s", path, err, body)
	}
}

// checkAgainstSpec validates a response against openapi.json. If the request succeeded, it also
// validates the request body.
func checkAgainstSpec(t testing.TB, requestBody string, resp *http.Response, body []byte) {
	t.Helper()
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if resp.StatusCode >= 300 {
		if mediaType != "application/problem+json" {
			t.Errorf("%s %s: %s: got Content-Type %q, want application/problem+json", resp.Request.Method,
				resp.Request.URL, resp.Status, mediaType)
		}
		validateJSON(t, body, "components", "responses", "Problem", "content", "application/problem+json", "schema")
		return
	}
	operation := []string{
		"paths",
		httpapi.RoutePattern(resp.Request.Method, resp.Request.URL.EscapedPath()),
		strings.ToLower(resp.Request.Method),
	}
	if requestBody != "" {
		validateJSON(t, []byte(requestBody),
			append(operation, "requestBody", "content", "application/json", "schema")...)
	}
	if resp.StatusCode != http.StatusNoContent {
		validateJSON(t, body,
			append(operation, "responses", fmt.Sprint(resp.StatusCode), "content", mediaType, "schema")...)
	}
}

func TestSpecMatchesRoutes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		var spec struct {
			OpenAPI string
			Paths   map[string]map[string]any
		}
		if n.doJSON("GET", "/v1/openapi.json", "", &spec); spec.OpenAPI != "3.1.0" {
			t.Fatalf("got OpenAPI version %q, want 3.1.0", spec.OpenAPI)
		}
		var paths []string
		for path, methods := range spec.Paths {
			for method := range methods {
				paths = append(paths, strings.ToUpper(method)+" "+path)
			}
		}
		slices.Sort(paths)
		routes := httpapi.Routes()
		slices.Sort(routes)
		if !slices.Equal(paths, routes) {
			t.Errorf("documented routes differ from served routes:\ndocumented: %q\nserved: %q", paths, routes)
		}
	})
}
