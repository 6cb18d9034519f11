package httpapi_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/apitypes"
)

func TestJobLifecycle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		send := func(method, path, body string, want int) (url string) {
			t.Helper()
			var response struct{ URL, Detail string }
			if status := n.doJSON(method, path, body, &response); status != want {
				t.Fatalf("%s %s %s: got %d %s, want %d", method, path, body, status, response.Detail, want)
			}
			return response.URL
		}
		wantJobs := func(query, want string) {
			t.Helper()
			var table apitypes.JobTable
			n.doJSON("GET", "/v1/jobs"+query, "", &table)
			got := ""
			for _, job := range table.Jobs {
				got += fmt.Sprintf("%s %s %t %d", job.Name, job.Status, job.Failing, job.Interval)
			}
			if got != want {
				t.Errorf("got the jobs %q, want %q", got, want)
			}
		}
		send("POST", "/v1/locks/a", `{"expect_every":"0s"}`, 400)
		send("POST", "/v1/locks/a", `{"expect_every":"367d"}`, 400)
		url := send("POST", "/v1/locks/a", `{"expect_every":"10s",`+idField+`}`, 200)
		wantJobs("", "a running false 10000")
		n.doJSON("DELETE", url+"?exit_code=0", "", nil)
		wantJobs("?stale", "a succeeded false 10000")
		time.Sleep(16 * time.Second)
		wantJobs("?prefix=a", "a overdue true 10000")
		wantJobs("?prefix=b", "")
		url = send("POST", "/v1/locks/a", `{"expect_every":"1m"}`, 200)
		n.doJSON("DELETE", url+"?exit_code=3&message=full", "", nil)
		wantJobs("", "a failed true 60000")

		send("GET", "/v1/jobs?name=a&prefix=a", "", 400)
		send("POST", "/v1/jobs:forget", `{}`, 400)
		send("POST", "/v1/jobs:forget", `{"name":"a"}`, 200)
		send("POST", "/v1/jobs:forget", `{"name":"a"}`, 404)
		wantJobs("", "")
	})
}

func TestJobListIsFilteredAndPaged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for name, exitCode := range map[string]int{"a": 0, "ab": 1, "b": 0, "c": 1, "d": 1} {
			var l lease
			n.doJSON("POST", "/v1/locks/"+name, `{"expect_every":"1h"}`, &l)
			n.doJSON("DELETE", fmt.Sprint(l.URL, "?exit_code=", exitCode), "", nil)
		}
		for query, want := range map[string]string{
			"":                        "[a ab b c d] 3/5 ",
			"name=a":                  "[a] 0/1 ",
			"name=x":                  "[] 0/0 ",
			"prefix=a&failing":        "[ab] 1/2 ",
			"limit=2":                 "[a ab] 3/5 ab",
			"limit=2&after=b":         "[c d] 3/5 ",
			"failing&limit=2":         "[ab c] 3/5 c",
			"failing&limit=2&after=c": "[d] 3/5 ",
		} {
			if got := n.describeJobs(query); got != want {
				t.Errorf("%q: got %q, want %q", query, got, want)
			}
		}
	})
}

func TestJobSearchMatchesNamesAndRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		start := func(name, identity string) (url string) {
			var l lease
			body := fmt.Sprintf(`{"expect_every":"1h","identity":%q}`, identity)
			n.doJSON("POST", "/v1/locks/"+name, body, &l)
			return l.URL
		}
		n.doJSON("DELETE", start("Backup", "Ann@DB-1")+"?exit_code=1", "", nil)
		n.doJSON("DELETE", start("export", "Bob@DB-2")+"?exit_code=0", "", nil)
		start("export", "Zoë@Web-1")
		start("report", "Cy@Web-2")
		for query, want := range map[string]string{
			"search=":                "[Backup export report] 1/3 ",
			"search=bACK":            "[Backup] 1/1 ",
			"search=aNN":             "[Backup] 1/1 ",
			"search=bob":             "[export] 0/1 ",
			"search=ZO%C3%8B":        "[export] 0/1 ",
			"search=web":             "[export report] 0/2 ",
			"search=web&prefix=r":    "[report] 0/1 ",
			"search=db-&failing":     "[Backup] 1/2 ",
			"search=db-&limit=1":     "[Backup] 1/2 Backup",
			"search=db-&after=Bacon": "[export] 1/2 ",
			"search=back&limit=1":    "[Backup] 1/1 ",
			"search=127.0.0":         "[Backup export report] 1/3 ", // the host
			"search=none":            "[] 0/0 ",
		} {
			if got := n.describeJobs(query); got != want {
				t.Errorf("%q: got %q, want %q", query, got, want)
			}
		}
	})
}

// describeJobs returns the names, the totals and the cursor in the response to a query for jobs.
func (n *testNode) describeJobs(query string) string {
	n.t.Helper()
	var table apitypes.JobTable
	n.doJSON("GET", "/v1/jobs?"+query, "", &table)
	var names []string
	for _, job := range table.Jobs {
		names = append(names, job.Name)
	}
	return fmt.Sprintf("%s %d/%d %s", names, table.Failing, table.Total, table.Next)
}
