package main

import (
	"syscall"
	"testing"
)

// TestTopOnATerminal checks that top runs until q is pressed and then restores the terminal.
func TestTopOnATerminal(t *testing.T) {
	endpoint := server(t)
	c := holder(t, endpoint)
	mustLock(t, c, "taken")
	waiter := command(t, endpoint, "lock", "taken", "--wait", "1m", "--", "true").start()
	until(t, "it waits", func() bool { w, _ := waiting(t, c, "taken"); return w == 1 })
	p, master, said := onTerminal(t, endpoint, `before=$(stty -g); "$0" top; [ "$before" = "$(stty -g)" ] && echo as before`)
	for range 2 { // the screen is redrawn
		expect(t, said, "lock contention in the last ")
		expect(t, said, "taken  ")
	}
	if _, err := master.WriteString("q"); err != nil {
		t.Fatal(err)
	}
	expect(t, said, "as before")
	if code := p.code(); code != 0 {
		t.Errorf("code %d", code)
	}
	waiter.signal(syscall.SIGTERM)
	waiter.code()
}

// TestLockTellsATerminalWhatItWaitsFor checks the progress line that names the holder.
func TestLockTellsATerminalWhatItWaitsFor(t *testing.T) {
	endpoint := server(t)
	mustLock(t, holder(t, endpoint), "taken")
	p, _, said := onTerminal(t, endpoint, `exec "$0" lock taken -- true`)
	for range 2 { // the line is redrawn
		expect(t, said, `waiting:  "taken" is held by the-test for `)
	}
	p.signal(syscall.SIGTERM)
}
