package browser_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/frontend/webui"
	"github.com/lockd/lockd/internal/platform/sleep"
)

// object is a JSON object.
type object = map[string]any

// schema is the subset of JSON Schema that openapi.json uses.
type schema struct {
	Ref        string `json:"$ref"`
	Type       any
	Format     string
	Enum       []string
	Items      *schema
	AnyOf      []*schema
	Properties map[string]*schema
}

// mockAPI serves the web UI with responses that are generated from openapi.json, so that every
// documented field has a value.
type mockAPI struct {
	address string
	text    string // value of all free-form strings
	spec    struct {
		Paths map[string]struct {
			Get struct {
				Responses map[string]struct {
					Content map[string]struct{ Schema *schema }
				}
			}
		}
		Components struct{ Schemas map[string]*schema }
	}

	mu       sync.Mutex               // guards the fields below
	edits    map[string]func(object)  // by path pattern
	delays   map[string]time.Duration // by path pattern
	requests map[string]int           // by path pattern
}

// sampleNumber is the value of all numbers. It equals three days in milliseconds, so a formatted
// duration does not change during a test.
const sampleNumber = 3 * 24 * 3600 * 1000

// testStart is the time to which the records of a mock are relative.
var testStart = time.Now()

func startMockAPI(t *testing.T, text string) *mockAPI {
	t.Helper()
	m := &mockAPI{text: text, edits: map[string]func(object){}, requests: map[string]int{}}
	m.delays = map[string]time.Duration{}
	spec, err := os.ReadFile("../../internal/frontend/httpapi/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(spec, &m.spec); err != nil {
		t.Fatal(err)
	}
	m.edit("/v1/cluster", func(body object) {
		body["status"] = object{"node": "n1", "leader": "n1", "nodes": []any{}, "locks": 1}
		body["gossip"], body["health"] = []any{}, nil
	})
	m.edit("/v1/me", func(me object) { me["rules"], me["no_leader"] = false, false })
	mux := http.NewServeMux()
	for pattern, item := range m.spec.Paths {
		if s := item.Get.Responses["200"].Content["application/json"].Schema; s != nil {
			mux.HandleFunc("GET "+pattern, func(w http.ResponseWriter, r *http.Request) {
				body, _ := m.sample(s).(object)
				m.mu.Lock()
				m.requests[pattern]++
				edit, delay := m.edits[pattern], m.delays[pattern]
				m.mu.Unlock()
				if delay > 0 && !sleep.For(r.Context(), delay) {
					return
				}
				if edit != nil {
					edit(body)
				}
				_ = json.NewEncoder(w).Encode(body)
			})
		}
	}
	server := httptest.NewServer(webui.Handler(mux))
	t.Cleanup(server.Close)
	m.address = strings.TrimPrefix(server.URL, "http://")
	return m
}

// edit sets a function that modifies the responses for a path pattern.
func (m *mockAPI) edit(pattern string, f func(body object)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.edits[pattern] = f
}

// delay sets the latency of the responses for a path pattern.
func (m *mockAPI) delay(pattern string, latency time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.delays[pattern] = latency
}

func (m *mockAPI) requestCount(pattern string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.requests[pattern]
}

// sample returns a value that has all fields of a schema. Each array has one element.
func (m *mockAPI) sample(s *schema) any {
	switch {
	case s.Ref != "":
		return m.sample(m.spec.Components.Schemas[path.Base(s.Ref)])
	case len(s.AnyOf) > 0:
		return m.sample(s.AnyOf[0])
	case len(s.Enum) > 0:
		return s.Enum[len(s.Enum)-1]
	case s.Format == "date-time":
		return time.Now().Truncate(24 * time.Hour).Format(time.RFC3339)
	case s.Type == "string":
		return m.text
	case s.Type == "integer":
		return sampleNumber
	case s.Type == "boolean":
		return true
	case s.Type == "array":
		return []any{m.sample(s.Items)}
	}
	fields := object{}
	for name, property := range s.Properties {
		fields[name] = m.sample(property)
	}
	return fields
}

// pastHold returns a successful hold that began and ended the given numbers of minutes ago. The
// fields replace its defaults.
func pastHold(name string, began, ended int, fields object) object {
	minutesAgo := func(n int) int64 { return testStart.Add(-time.Duration(n) * time.Minute).UnixMilli() }
	hold := object{
		"name": name, "identity": "worker", "host": "", "pid": 0, "mode": "exclusive", "token": 10_000 - began,
		"began_ms": minutesAgo(began), "ended_ms": minutesAgo(ended), "waited_ms": 0,
		"how": "released", "outcome": "succeeded",
	}
	maps.Copy(hold, fields)
	return hold
}

// startHistoryAPI starts a mock on which all locks are free, and every history query returns the
// given holds and summaries.
func startHistoryAPI(t *testing.T, holds []object, summaries ...object) *mockAPI {
	t.Helper()
	m := startMockAPI(t, "sample")
	m.edit("/v1/locks", func(page object) {
		clear(page)
		page["locks"] = []any{}
	})
	m.edit("/v1/jobs", func(table object) { table["jobs"] = []any{} })
	m.edit("/v1/top", func(top object) { top["locks"] = []any{} })
	m.edit("/v1/locks/{name}", func(lock object) {
		maps.Copy(lock, object{"name": "a", "held": 0, "waiting": 0, "holders": []any{}, "waiters": []any{}})
	})
	for _, pattern := range []string{"/v1/history", "/v1/locks/{name}/history"} {
		m.edit(pattern, func(history object) {
			clear(history)
			maps.Copy(history, object{
				"holds": holds, "summaries": append([]object{}, summaries...), "failed_waits": []any{},
				"silent": []any{}, "coverage": []object{{"from": testStart.AddDate(0, -1, 0), "to": time.Now()}},
			})
		})
	}
	return m
}

// first returns the first element of an array of objects.
func first(array any) object {
	elements, _ := array.([]any)
	element, _ := elements[0].(object)
	return element
}
