package browser_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"
)

// TestTimeline checks the position of each kind of bar in a period of 100 minutes.
func TestTimeline(t *testing.T) {
	t.Parallel()
	api := startMockAPI(t, "sample")
	start := time.Now().Add(-48 * time.Hour).Truncate(time.Hour).UTC()
	at := func(minute int) time.Time { return start.Add(time.Duration(minute) * time.Minute) }
	api.edit("/v1/locks/{name}", func(lock object) { lock["holders"], lock["waiters"] = []any{}, []any{} })
	api.edit("/v1/locks/{name}/history", func(history object) {
		history["coverage"] = []object{{"from": at(0), "to": at(60)}, {"from": at(70), "to": at(100)}}
		maps.Copy(first(history["holds"]), object{
			"waited_ms": 5 * 60_000, "began_ms": at(10).UnixMilli(), "ended_ms": at(30).UnixMilli(), "how": "expired",
			"outcome": "interrupted", "retained": false, "candidate": false,
		})
		maps.Copy(first(history["failed_waits"]), object{
			"began_ms": at(15).UnixMilli(), "ended_ms": at(17).UnixMilli(), "candidate": false, "standby": false,
		})
		maps.Copy(first(history["summaries"]), object{"from": at(80), "to": at(95)})
		maps.Copy(first(history["wait_summaries"]), object{"from": at(85), "to": at(90)})
	})
	page := openTab(t, api.address, 1280)
	page.navigate("/lock/a?since="+at(0).Format(time.RFC3339)+"&until="+at(100).Format(time.RFC3339), "a")
	page.waitFor(`document.querySelector('.timeline')`)
	got := eval[string](page, `[...document.querySelectorAll('.timeline rect')].map((e) =>
		['class', 'x', 'width'].map((name) => e.getAttribute(name)).join(' ')).sort().join(', ')`)
	const want = "abandoned 15% 2%, abandoned 85% 5%, gap 60% 10%, interrupted 10% 20%, summary 80% 15%, wait 5% 5%"
	if got != want {
		t.Errorf("got bars %q, want %q", got, want)
	}

	page.click(".period a[href$='since=7d']")
	page.waitForText(".period a[aria-current]", "7d")
	page.waitFor(`document.activeElement.textContent === '7d'`)
}

// TestTimelineFitsActivity checks the axis for a single hold of 30 seconds, at the width of a
// phone.
func TestTimelineFitsActivity(t *testing.T) {
	t.Parallel()
	api := startMockAPI(t, "sample")
	began := time.Now().Add(-3 * time.Hour).Truncate(time.Hour).Add(10 * time.Second).UnixMilli()
	api.edit("/v1/jobs", func(table object) { table["jobs"] = []any{} })
	api.edit("/v1/locks/{name}", func(lock object) { lock["holders"], lock["waiters"] = []any{}, []any{} })
	api.edit("/v1/locks/{name}/history", func(history object) {
		history["failed_waits"], history["summaries"], history["wait_summaries"] = []any{}, []any{}, []any{}
		maps.Copy(first(history["holds"]), object{
			"waited_ms": 0, "began_ms": began, "ended_ms": began + 30_000, "how": "released",
			"outcome": "succeeded", "retained": false,
		})
	})
	api.edit("/v1/timeline", func(timeline object) { first(timeline["minutes"])["held_ms"] = 1 })
	page := openTab(t, api.address, 390)
	page.navigate("/lock/a", "a")
	page.waitFor(`document.querySelector('.timeline rect.succeeded')?.getAttribute('width') === '75%'`)
	page.waitForText(".period a[aria-current]", "auto")
	page.waitForText(".chart.holding figcaption", "less than 1% of the recorded time")
	labels := eval[[]string](page, `[...document.querySelectorAll('.tick text')]
		.filter((e) => getComputedStyle(e).display !== 'none').map((e) => e.textContent.slice(-2))`)
	if want := []string{"10", "20", "30", "40"}; !slices.Equal(labels, want) {
		t.Errorf("got labels for the seconds %q, want %q", labels, want)
	}
	page.click("#history ~ table a.time")
	page.waitFor(`document.getElementById('since').value.endsWith(':05') &&
		document.getElementById('until').value.endsWith(':45')`)
}

func TestTimelineOfOverdueJobExtendsToNow(t *testing.T) {
	t.Parallel()
	api := startHistoryAPI(t, []object{pastHold("a", 100, 99, nil)})
	api.edit("/v1/jobs", func(table object) {
		table["jobs"] = []object{{"name": "a", "status": "overdue", "failing": true, "due": testStart.Add(-time.Hour)}}
	})
	page := openTab(t, api.address, 1280)
	page.navigate("/lock/a", "a")
	page.waitFor(`document.querySelector('.timeline rect.succeeded')`)
	width := eval[float64](page, `parseFloat(document.querySelector('rect.succeeded').getAttribute('width'))`)
	if width < 0.8 || width > 1 {
		t.Errorf("the run takes %.1f%% of the axis, want one minute of about 105", width)
	}
}

// TestTimelineLanes checks how clients are assigned to lanes.
func TestTimelineLanes(t *testing.T) {
	t.Parallel()
	runs := func(count int, identity func(pid int) string) (holds []object) {
		for pid := 1; pid <= count; pid++ {
			holds = append(holds, pastHold("a", 100-2*pid, 99-2*pid, object{
				"identity": identity(pid), "host": "db1", "pid": pid, "program": "backup.sh",
			}))
		}
		return holds
	}
	defaultIdentity := func(pid int) string { return fmt.Sprint("db1:", pid) }
	for name, test := range map[string]struct {
		holds []object
		want  string
	}{
		"few runs":    {runs(2, defaultIdentity), "db1:* backup.sh"},
		"workers":     {slices.Repeat(runs(2, defaultIdentity), 2), "db1:1 backup.sh, db1:2 backup.sh"},
		"many runs":   {runs(30, defaultIdentity), "db1:* backup.sh"},
		"few clients": {runs(30, func(pid int) string { return fmt.Sprint("w", pid%2) }), "w1, w0"},
		"many clients": {
			runs(30, func(pid int) string { return fmt.Sprint(pid) }), "1, 2, 3, 4, 5, 6, 7, 8, 9, 21 other clients",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			page := openTab(t, startHistoryAPI(t, test.holds).address, 1280)
			page.navigate("/lock/a", "a")
			page.waitForList(".lane .cell", test.want)
			if got := eval[int](page, `document.querySelectorAll('.lane rect').length`); got != len(test.holds) {
				t.Errorf("got %d bars, want %d", got, len(test.holds))
			}
		})
	}
}

// TestTimelineShowsBlocker checks a failed run whose minimum hold blocks another client.
func TestTimelineShowsBlocker(t *testing.T) {
	t.Parallel()
	api := startHistoryAPI(t, []object{
		pastHold("a", 30, 20, object{
			"identity": "first", "outcome": "failed", "exit_code": 3, "retained": true, "worked_ms": 60_000,
		}),
		pastHold("a", 20, 15, object{"identity": "second", "waited_ms": 5 * 60_000}),
	})
	page := openTab(t, api.address, 1280)
	page.navigate("/lock/a", "a")
	page.waitForList(".lane .cell", "first, second")
	page.waitForText(".lane:nth-of-type(1) rect.failed", "first: failed, exit code 3")
	page.waitForText(".lane:nth-of-type(1) rect.failed", "(1m)")
	page.waitForText(".lane:nth-of-type(1) rect.retained", "(9m)")
	page.waitForText(".lane:nth-of-type(2) rect.wait", "second: waited, blocked by first")
	page.waitForText(".lane:nth-of-type(2) rect.succeeded", "(5m)")
	page.waitForList("#history ~ table [data-label=Work]", "5m, 1m")
}
