package main

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

func TestFreeAddressesAreFreeAfterARepeatedPort(t *testing.T) {
	tier.System(t)
	want, err := freeAddresses(2, randomPort)
	if err != nil {
		t.Fatal(err)
	}
	candidates := []string{want[0], want[0], want[1]}
	got, err := freeAddresses(2, func() int {
		if len(candidates) == 0 {
			return randomPort() // another process took one of the ports
		}
		port := netip.MustParseAddrPort(candidates[0]).Port()
		candidates = candidates[1:]
		return int(port)
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, address := range got {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", address)
		if err != nil {
			t.Fatalf("freeAddresses returned %v: %v", got, err)
		}
		t.Cleanup(func() { _ = l.Close() })
	}
}

func TestWaitReadyReportsANodeThatExits(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	binary := filepath.Join(dir, "lockd")
	const script = "#!/bin/sh\n[ \"$3\" = n2 ] || exec sleep 600\necho address already in use >&2\nexit 1\n"
	if err := os.WriteFile(binary, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	c, err := newCluster(binary, dir, 3)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes {
		if err := c.startNode(n); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	err = c.waitReady(ctx, c.nodes[0])
	err = errors.Join(err, c.stop())
	for _, want := range []string{"node n2 exited", "address already in use"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want one that contains %q", err, want)
		}
	}
}
