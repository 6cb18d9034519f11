package httpapi_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestCronJobOfThePage runs the script of docs/http-api.md: as it should be, beside another host, on a machine that is suspended during a step, and when it is
// told to stop. Its first nodes do not answer, or serve nobody.
func TestCronJobOfThePage(t *testing.T) {
	t.Parallel()
	for _, tool := range []string{"curl", "setsid"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(tool + " is not installed")
		}
	}
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "http-api.md"))
	if err != nil {
		t.Fatal(err)
	}
	script := regexp.MustCompile("(?s)```sh\n(#!/bin/sh\n.*?)```").FindStringSubmatch(string(page))
	if script == nil {
		t.Fatal("the page has no script")
	}
	n := start(t)
	down := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer down.Close()
	busy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, "{\n  \"code\": \"overloaded\",\n  \"exit_code\": 69\n}\n")
	}))
	defer busy.Close()
	for _, test := range []struct {
		name  string
		steps []string
		code  int
	}{
		{"alone", []string{"dump-database", "upload-dump"}, 0},
		{"others", nil, 0},
		{"suspended", []string{"dump-database"}, 137},
		{"stopped", []string{"dump-database"}, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := t.TempDir()
			uptime := func(seconds string) {
				t.Helper()
				err := os.WriteFile(filepath.Join(dir, "next"), []byte(seconds+" 1.00\n"), 0o600)
				if err == nil {
					err = os.Rename(filepath.Join(dir, "next"), filepath.Join(dir, "uptime"))
				}
				if err != nil {
					t.Error(err)
				}
			}
			uptime("1000.25")
			var steps []string
			held := make(chan []uint64, 2)
			work := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { // one step after the other
				steps = append(steps, strings.Trim(r.URL.Path, "/"))
				tokens := n.holders("jobs/backup")
				if given := r.URL.Query().Get("token"); given != "" && given != fmt.Sprint(tokens[0]) {
					t.Errorf("the step gets token %s, not %d", given, tokens)
				}
				held <- tokens
				switch test.name {
				case "suspended":
					uptime("5000.25")
				case "stopped":
					terminate(t, r.URL.Query().Get("job"))
				}
				if test.code != 0 {
					select {
					case <-r.Context().Done():
					case <-time.After(20 * time.Second):
						t.Error("the step goes on without the lock")
					}
				}
			}))
			defer work.Close()
			for _, step := range []string{"dump-database", "upload-dump"} {
				text := fmt.Sprintf("#!/bin/sh\ncurl -sSf \"%s/%s?token=$1&job=$PPID\"\nexit $?\n", work.URL, step)
				if err := os.WriteFile(filepath.Join(dir, step), []byte(text), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			others := test.name == "others"
			if others {
				l, err := n.beside.Lock(t.Context(), "jobs/backup")
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = l.Unlock(t.Context()) }()
			}
			text := strings.NewReplacer("https://n1:7403 https://n2:7403 https://n3:7403", down.URL+" "+busy.URL+" http://"+n.address,
				"/proc/uptime", filepath.Join(dir, "uptime"), "/etc/lockd/backup.credential", os.DevNull).Replace(script[1])
			if strings.Contains(text, "//n") || strings.Contains(text, "/proc") || strings.Contains(text, "/etc") {
				t.Fatalf("the test does not know its way in the script: %s", text)
			}
			job := exec.CommandContext(t.Context(), "/bin/sh", "-c", text)
			job.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
			said, _ := job.CombinedOutput() // the exit code tells
			if job.ProcessState.ExitCode() != test.code || !slices.Equal(steps, test.steps) {
				t.Errorf("exit code %d, want %d, after %q: %s", job.ProcessState.ExitCode(), test.code, steps, said)
			}
			for range test.steps {
				if tokens := <-held; len(tokens) != 1 {
					t.Errorf("during a step the lock is held with tokens %d", tokens)
				}
			}
			if tokens := n.holders("jobs/backup"); !others && len(tokens) > 0 {
				t.Errorf("afterwards the lock is held with tokens %d", tokens)
			}
		})
	}
}

func terminate(t *testing.T, pid string) {
	t.Helper()
	n, err := strconv.Atoi(pid)
	if err != nil || n < 2 {
		t.Errorf("no process: %q", pid)
		return
	}
	p, err := os.FindProcess(n)
	if err == nil {
		err = p.Signal(syscall.SIGTERM)
	}
	if err != nil {
		t.Error(err)
	}
}
