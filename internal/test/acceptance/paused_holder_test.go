//go:build unix

package acceptance

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/guard"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// holderEnv is the environment variable that makes the test binary run as a lock holder. Its value
// is a comma-separated list of endpoints, a space, and the URL of the store to write to.
const holderEnv = "LOCKD_TEST_HOLDER"

func TestMain(m *testing.M) {
	if text, ok := os.LookupEnv(holderEnv); ok {
		if err := runHolder(text); err != nil {
			fmt.Println("error", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	testcluster.Main(m)
}

// runHolder acquires the lock and prints its token. For each line on standard input, it writes to
// the store, even if the lock is lost, and prints whether it was lost and the result of the write.
func runHolder(spec string) error {
	endpoints, store, _ := strings.Cut(spec, " ")
	ctx := context.Background()
	c, err := client.New(client.Config{Endpoints: strings.Split(endpoints, ","), TTL: 2 * time.Second})
	if err != nil {
		return err
	}
	l, err := c.Lock(ctx, "ledger")
	if err != nil {
		return err
	}
	fmt.Println("held", l.Token())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		// This is the first statement that runs after a pause.
		lost := l.Context().Err() != nil
		code, err := put(ctx, store, l.Token(), "holder")
		fmt.Println("wrote", lost, code, err)
	}
	return nil
}

func put(ctx context.Context, url string, token uint64, body string) (int, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader(body))
	if err != nil {
		return 0, err
	}
	r.Header.Set(guard.TokenHeader, strconv.FormatUint(token, 10))
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err
	}
	return resp.StatusCode, resp.Body.Close()
}

// TestPitfallPausedHolderIsFenced suspends the holder's process for longer than its TTL, while a
// second client acquires the lock and writes to a store. When the first holder resumes, its context
// must already be canceled. It writes anyway, and the store must reject its stale token.
func TestPitfallPausedHolderIsFenced(t *testing.T) {
	tier.System(t)
	t.Parallel()
	cluster := testcluster.Start(t, 3)
	c := testcluster.NewClient(t, client.Config{Endpoints: cluster.Endpoints()})
	gate := guard.Gate{Valid: c.ValidTokens}
	written := make(chan string, 10)
	store := httptest.NewServer(gate.Middleware(func(r *http.Request) string { return r.URL.Path[1:] },
		http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			b, _ := io.ReadAll(r.Body)
			written <- string(b)
		})))
	defer store.Close()
	url := store.URL + "/ledger"

	holder := exec.CommandContext(t.Context(), os.Args[0])
	holder.Env = append(os.Environ(), holderEnv+"="+strings.Join(cluster.Endpoints(), ",")+" "+url)
	in, err := holder.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := holder.StdoutPipe()
	if err == nil {
		err = holder.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = errors.Join(holder.Process.Kill(), holder.Wait()) }()
	lines := bufio.NewScanner(out)
	expectLine := func(want string) string {
		t.Helper()
		if !lines.Scan() || !strings.HasPrefix(lines.Text(), want) {
			t.Fatalf("holder printed %q, want prefix %q", lines.Text(), want)
		}
		return lines.Text()
	}
	expectLine("held")
	if _, err := fmt.Fprintln(in, "write"); err != nil {
		t.Fatal(err)
	}
	if got := expectLine("wrote"); got != "wrote false 200 <nil>" || <-written != "holder" {
		t.Fatalf("before the pause: got %q, want a successful write", got)
	}

	if err := holder.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	l := mustLock(t, c, "ledger")
	if code, err := put(t.Context(), url, l.Token(), "next"); err != nil || code != http.StatusOK ||
		<-written != "next" {
		t.Fatalf("write by the new holder: got %d, %v; want 200", code, err)
	}
	if _, err := fmt.Fprintln(in, "write"); err != nil { // buffered in the pipe
		t.Fatal(err)
	}
	if err := holder.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf("wrote true %d <nil>", http.StatusPreconditionFailed)
	if got := expectLine("wrote"); got != want {
		t.Errorf("after the pause: got %q, want %q", got, want)
	}
	if len(written) != 0 {
		t.Errorf("the store accepted the stale write %q", <-written)
	}
	mustUnlock(t, l)
}
