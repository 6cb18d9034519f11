package main

import (
	"errors"
	"flag"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/membership"
)

func TestReportedTLSIsNotDowngraded(t *testing.T) {
	m := (&mockNode{id: 1, reports: func(http string) string { return "https://" + http }}).start(t)
	checkInvocations(t, closedPort(t), invocation{
		args: "-e " + m.client + " keyring use " + membership.NewKey().ID().String(), code: exitUnavailable,
		want: texts("does not support TLS"), omit: texts("sending"),
	})
}

func TestBlockedClientPortDoesNotPermitPlaintext(t *testing.T) {
	const remote, local = "192.0.2.1:7403", "127.0.0.1:7403" // never contacted
	for _, test := range []struct {
		tls     bool
		address string
		purpose purpose
		want    bool
	}{
		{true, remote, toChange, true},
		{true, remote, toBackUp, true},
		{true, remote, toDiagnose, false},
		{true, local, toChange, false},
		{false, remote, toBackUp, false},
	} {
		flags := flag.NewFlagSet("lockd", flag.ContinueOnError)
		flags.Bool("tls", test.tls, "")
		c := &cmdContext{flags: cli.NewContext(nil, flags, nil)}
		if got := c.requiresTLS(probe{err: errors.New("blocked")}, test.address, test.purpose); got != test.want {
			t.Errorf("%+v: got %t", test, got)
		}
	}
}
