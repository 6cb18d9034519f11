package main

import (
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/membership"
)

func TestReportedTLSIsNotDowngraded(t *testing.T) {
	m := (&mockNode{id: 1, reports: func(http string) string { return "https://" + http }}).start(t)
	checkInvocations(t, closedPort(t), invocation{
		args: "-e " + m.client + " keyring use " + membership.NewKey().ID().String(), code: exit.Unavailable,
		want: texts("does not support TLS"), omit: texts("sending"),
	})
}
