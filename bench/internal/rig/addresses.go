package rig

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
)

// FreeAddresses returns n unused loopback addresses. The ports are below the ephemeral range, so
// that an outgoing connection cannot take the port of a node while it restarts.
func FreeAddresses(ctx context.Context, n int) ([]string, error) {
	const low, high, maxAttempts = 20000, 32000, 1000
	var found []string
	var config net.ListenConfig
	for range maxAttempts {
		address := fmt.Sprintf("127.0.0.1:%d", low+rand.IntN(high-low))
		l, err := config.Listen(ctx, "tcp", address)
		if err != nil {
			continue
		}
		defer func() { _ = l.Close() }() // keep it open to avoid returning a port twice
		found = append(found, address)
		if len(found) == n {
			return found, nil
		}
	}
	return nil, fmt.Errorf("found only %d of %d free ports between %d and %d", len(found), n, low, high)
}
