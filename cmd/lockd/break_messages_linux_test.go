package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
)

func TestNextHolderSeesBreakOnTerminal(t *testing.T) {
	t.Parallel()
	endpoint, c := startServerAndClient(t)
	l := mustLock(t, c, "x")
	breakHolder(t, c, "x", client.BreakOptions{Now: true})
	master, slave := openPTY(t)
	p := newProcess(t, endpoint, "lock", "x", "--", "true")
	p.Stderr = slave
	p.start().exitCode()
	if err := slave.Close(); err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(master) // the read ends with EIO, because the slave is closed
	want := fmt.Sprintf(`the previous hold of "x" (token %d) was broken and may have left work unfinished`, l.Token())
	if !strings.Contains(string(text), want) {
		t.Errorf("got %q, want %q", text, want)
	}
}
