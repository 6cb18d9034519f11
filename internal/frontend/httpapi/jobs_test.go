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
			var table apitypes.JobTable
			n.doJSON("GET", "/v1/jobs?"+query, "", &table)
			var names []string
			for _, job := range table.Jobs {
				names = append(names, job.Name)
			}
			if got := fmt.Sprintf("%s %d/%d %s", names, table.Failing, table.Total, table.Next); got != want {
				t.Errorf("%q: got %q, want %q", query, got, want)
			}
		}
	})
}
