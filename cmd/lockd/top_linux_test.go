package main

import (
	"syscall"
	"testing"
)

// TestTopOnTerminal checks that top runs until q is pressed and then restores the terminal.
func TestTopOnTerminal(t *testing.T) {
	endpoint := startServer(t)
	c := newTestClient(t, endpoint)
	mustLock(t, c, "taken")
	waiter := newProcess(t, endpoint, "lock", "taken", "--wait", "1m", "--", "true").start()
	waitFor(t, "the request to be queued", func() bool { w, _ := lockCounts(t, c, "taken"); return w == 1 })
	p, master, screen := startOnTerminal(t, endpoint,
		`before=$(stty -g); "$0" top; [ "$before" = "$(stty -g)" ] && echo as before`)
	for range 2 { // the screen is redrawn
		waitForLine(t, screen, "lock contention in the last ")
		waitForLine(t, screen, "taken  ")
	}
	if _, err := master.WriteString("q"); err != nil {
		t.Fatal(err)
	}
	waitForLine(t, screen, "as before")
	if code := p.exitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
	waiter.signal(syscall.SIGTERM)
	waiter.exitCode()
}
