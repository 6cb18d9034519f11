package browser_test

import (
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// omittedFields lists the JSON fields of holders and waiters that the lock page does not show.
var omittedFields = map[string]string{
	"lease":         "may be the secret that releases the lease, so the page shows only that the hold is one",
	"liveness.text": "repeats the other liveness fields, which the page formats itself",
}

// jsonFields returns the paths of all JSON fields of a struct, such as "liveness.state".
func jsonFields(t reflect.Type) (paths []string) {
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		fieldType := f.Type
		if fieldType.Kind() == reflect.Pointer {
			fieldType = fieldType.Elem()
		}
		switch {
		case name == "" || name == "-":
		case fieldType.Kind() == reflect.Struct:
			for _, path := range jsonFields(fieldType) {
				paths = append(paths, name+"."+path)
			}
		default:
			paths = append(paths, name)
		}
	}
	return paths
}

// changeField changes the value at a path. It returns false if there is no such value.
func changeField(o object, path string) bool {
	name, rest, _ := strings.Cut(path, ".")
	switch value := o[name].(type) {
	case object:
		return changeField(value, rest)
	case []any:
		o[name] = append(value, value[0])
	case int:
		o[name] = 2 * value
	case bool:
		o[name] = !value
	case string:
		o[name] = "changed"
		if at, err := time.Parse(time.RFC3339, value); err == nil {
			o[name] = at.Add(-time.Hour)
		}
	default:
		return false
	}
	return true
}

// TestEveryFieldIsShown changes each JSON field of a holder and a waiter in turn, and checks that
// the text or the links on the lock page change too.
func TestEveryFieldIsShown(t *testing.T) {
	t.Parallel()
	api := startMockAPI(t, "sample")
	page := openTab(t, api.address, 1280)
	loads := 0
	render := func(section string, edit func(object)) string {
		api.edit("/v1/locks/{name}", func(lock object) {
			lock["name"], first(lock["holders"])["identity"], first(lock["waiters"])["identity"] = "a", "b", "c"
			edit(lock)
		})
		loads++
		page.navigate(fmt.Sprint("/lock/", loads), fmt.Sprint(loads))
		eval[bool](page, `document.querySelectorAll('.toggle').forEach((e) => e.click()), true`)
		return eval[string](page, fmt.Sprintf(`[...document.querySelectorAll('#%s ~ table tbody, #%[1]s ~ table a')]
			.map((e) => e.href ?? e.innerText).join()`, section))
	}
	for _, kind := range []struct {
		key, section string
		goType       reflect.Type
	}{
		{"holders", "holders", reflect.TypeFor[apitypes.Holder]()},
		{"waiters", "queue", reflect.TypeFor[apitypes.Waiter]()},
	} {
		baselines := map[string]string{} // by active field
		for _, path := range jsonFields(kind.goType) {
			// These fields exclude each other and replace other fields.
			var active string
			switch path {
			case "key", "ended", "retained", "no_expiry":
				active = path
			case "outcome", "exit_code", "message", "worked_ms", "worked_at_most":
				active = "retained"
			}
			activate := func(lock object) {
				if active == "key" { // only a lease can be a key
					first(lock["holders"])["liveness"] = object{"state": "lease", "keepalive_age_ms": 0}
				}
				maps.DeleteFunc(first(lock["holders"]), func(name string, _ any) bool {
					return name != active && (name == "ended" || name == "retained" || name == "no_expiry")
				})
			}
			if baselines[active] == "" {
				baselines[active] = render(kind.section, activate)
			}
			changed := render(kind.section, func(lock object) {
				activate(lock)
				if !changeField(first(lock[kind.key]), path) {
					t.Errorf("%s: field %s is missing from openapi.json", kind.key, path)
				}
			})
			if isShown, reason := changed != baselines[active], omittedFields[path]; isShown == (reason != "") {
				t.Errorf("%s: field %s: shown is %t, and the reason in omittedFields is %q",
					kind.key, path, isShown, reason)
			}
		}
	}
}

// TestClientTextIsInert puts hostile text into every string of every response, and checks all views
// at the width of a phone.
func TestClientTextIsInert(t *testing.T) {
	t.Parallel()
	text := "\"'><img src=x onerror=alert(1)>\u202e\u2066\x1b[2J" + strings.Repeat("w", 512)
	rendered := "<img src=x onerror=alert(1)>U+202EU+2066U+001B[2Jwww"
	api := startMockAPI(t, text)
	api.edit("/v1/locks/{name}", func(lock object) {
		delete(first(lock["holders"]), "ended")
		delete(first(lock["holders"]), "retained")
	})
	api.edit("/v1/me", func(me object) { me["may"] = []object{{"verb": "break", "prefix": text}} }) // and no leader
	api.edit("/v1/cluster", func(body object) {
		body["status"] = object{"node": text, "nodes": []object{{"name": text}}, "locks": 1}
		body["gossip"], body["health"] = []any{}, nil
	})
	page := openTab(t, api.address, 390)
	check := func(view string) {
		t.Helper()
		for problem, condition := range map[string]string{
			"injected element":     `document.querySelector('img, [onerror]') !== null`,
			"horizontal scrolling": `document.documentElement.scrollWidth > 390`,
			"control character in the text": `/[\u202e\u2066\x1b]/.test([document.title, document.body.textContent,
				...[...document.querySelectorAll('[aria-label]')].map((e) => e.ariaLabel)].join())`,
		} {
			if eval[bool](page, condition) {
				t.Errorf("%.20s: %s", view, problem)
			}
		}
	}
	escaped := url.PathEscape(text)
	views := map[string]string{ // route to a part of the view that loads last
		"/":                         "#lost ~ table",
		"/history":                  "#summaries ~ table",
		"/jobs":                     "table[aria-label=Jobs]",
		"/locks":                    "table[aria-label=Locks]",
		"/lock/" + escaped:          "#history ~ table",
		"/pool/" + escaped:          "#items ~ table",
		"/pools":                    "table[aria-label=Pools]",
		"/session/" + escaped:       "#waits ~ table",
		"/sessions":                 ".host",
		"/history?lock=" + escaped:  ".lead",
		"/locks?find=" + escaped:    "h1",
		"/history?since=" + escaped: ".error",
	}
	for _, route := range slices.Sorted(maps.Keys(views)) {
		eval[string](page, `location.hash = `+jsString(route))
		page.waitForText("main:not([aria-busy]) "+views[route], rendered)
		page.waitForText("#user", rendered)
		check(route)
		eval[bool](page, `document.querySelectorAll('.toggle').forEach((e) => e.click()), true`)
		check(route)
		if strings.HasPrefix(route, "/lock/") {
			page.click("td button")
			page.waitForText("dialog", rendered)
			check("break dialog")
		}
	}
}

// TestHistoryIsNotPolled checks that reloading a lock does not repeat an expensive history query.
func TestHistoryIsNotPolled(t *testing.T) {
	t.Parallel()
	api := startMockAPI(t, "sample")
	api.edit("/v1/locks/{name}/history", func(history object) {
		history["silent"], history["holds"] = []any{}, []any{}
	})
	api.delay("/v1/locks/{name}/history", 3*time.Second)
	page := openTab(t, api.address, 1280)
	page.navigate("/lock/a", "a")
	page.waitForText("#history ~ .empty", "Loading…")
	page.waitForText("#history", "as of")
	heading := eval[string](page, `document.getElementById('history').textContent`)
	page.waitFor(`document.getElementById('history').textContent !== ` + jsString(heading)) // it is always slow
	for i := range 3 {
		value := fmt.Sprint("reload ", i)
		api.edit("/v1/locks/{name}", func(lock object) { first(lock["holders"])["value"] = value })
		page.waitForText("#holders ~ table", value)
	}
	if n := api.requestCount("/v1/locks/{name}/history"); n != 2 {
		t.Errorf("got %d history requests, want 2", n)
	}
}

// TestChartAxes checks that a chart has units, and that it describes its values as averages.
func TestChartAxes(t *testing.T) {
	t.Parallel()
	api := startMockAPI(t, "sample")
	api.edit("/v1/timeline", func(timeline object) {
		timeline["step_ms"], timeline["last_ms"], first(timeline["minutes"])["waited_ms"] = 60_000, 10_000, 65_000
	})
	page := openTab(t, api.address, 1280)
	page.waitForText(".chart.waiting figcaption", "highest average 6.5")
	got := eval[[]string](page, `[...document.querySelectorAll('.chart.waiting :is(.y-unit, .y-axis span)')]
		.map((e) => e.textContent)`)
	if want := []string{"waiters", "8", "4", "0"}; !slices.Equal(got, want) {
		t.Errorf("got y axis %q, want %q", got, want)
	}
}
