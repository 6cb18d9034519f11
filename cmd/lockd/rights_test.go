//go:build unix

package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// TestCommandsInTheTableOfRights: the manual tells of every command which right it needs, and of no other.
func TestCommandsInTheTableOfRights(t *testing.T) {
	var told, there []string
	for command := range docgen.Rights(t, docs("security.md"), "Commands") {
		command, _, _ = strings.Cut(command, " --")
		told = append(told, command)
	}
	var walk func(commands []*cli.Command, before string)
	walk = func(commands []*cli.Command, before string) {
		for _, c := range commands {
			if len(c.Subcommands) == 0 && !c.Hidden {
				there = append(there, before+c.Name)
			}
			walk(c.Subcommands, before+c.Name+" ")
		}
	}
	walk(newProgram(nil, io.Discard, io.Discard).app().Commands, "")
	slices.Sort(told)
	slices.Sort(there)
	if diff := gocmp.Diff(there, slices.Compact(told)); diff != "" {
		t.Errorf("the commands, and those in the table of docs/security.md:\n%s", diff)
	}
}

// TestRightsOfCommands: each command that asks a cluster works with the right that the manual names, and is refused without it.
func TestRightsOfCommands(t *testing.T) {
	runsManyCommands(t)
	needs := docgen.Rights(t, docs("security.md"), "Commands")
	maps.DeleteFunc(needs, func(_ string, need docgen.Need) bool { return need.About == "without a cluster" })
	with, without := func(command string) string { return "with:" + command }, func(command string) string { return "without:" + command }
	rules := "identities:\n" + identity("holder", "hold: ''")
	for command, need := range needs {
		right, others := grants(need)
		rules += identity(with(command), right) + identity(without(command), others)
	}
	file := writeFile(t, "access.yaml", rules)
	node := testcluster.Start(t, 1, testcluster.OpenHTTP, func(_ int, c *lockd.Config) { c.DataDir, c.Memory, c.AccessFile = "", true, file })
	t.Setenv("LOCKD_ENDPOINTS", node.Addresses(0).Client)
	t.Setenv("LOCKD_HTTP", node.Addresses(0).HTTP)
	examples := examplesFor(t, node.Addresses(0).Client)
	for command, need := range needs {
		args := cmp.Or(examples[command], command)
		if need.Right != "none" {
			if errs, code := runAs(t, without(command), args); code != exit.Denied || !strings.Contains(errs, " "+need.Right) {
				t.Errorf("lockd %s, without the right %s: %d, %s", args, need.Right, code, errs)
			}
		}
		if errs, code := runAs(t, with(command), args); code == exit.Denied || code == exit.Usage || code == exit.Unavailable {
			t.Errorf("lockd %s, with the right %s: %d, %s", args, need.Right, code, errs)
		}
	}
}

// grants returns, as the rules have it, the right that a command needs, and all others that do not include it.
func grants(need docgen.Need) (right, others string) {
	list := []string{"watch: ''", "hold: ''", "break: ''", "admin: true"}
	others = strings.Join(slices.DeleteFunc(list, func(g string) bool {
		return strings.HasPrefix(g, need.Right) || need.Right == "see" && g != "admin: true"
	}), ", ")
	switch about, _ := strings.CutPrefix(need.About, "for "); {
	case need.Right == "none":
		return "", others
	case need.Right == "admin":
		return "admin: true", others
	case about == "all locks":
		return need.Right + ": ''", need.Right + ": a/, " + others
	default:
		return fmt.Sprintf("%s: '%s'", need.Right, cmp.Or(about, "a/")), others
	}
}

// identity writes an identity of the rules. Its credential is its name.
func identity(name, may string) string {
	return fmt.Sprintf("  '%s': { credentials: ['%v'], may: { %s } }\n", strings.ReplaceAll(name, " ", "_"), access.HashOf([]byte(name)), may)
}

// examplesFor returns the arguments of those commands that want some: about locks that somebody holds, so that there is something to be refused.
func examplesFor(t *testing.T, endpoint string) map[string]string {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: []string{endpoint}, Credential: []byte("holder")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.WithoutCancel(t.Context())) }) // one of its locks is broken
	held := mustLock(t, c, "a/held")
	mustLock(t, c, "a/broken")
	examples := map[string]string{
		"lock": "lock a/free", "elect": "elect a/free -- true", "bench": "bench --clients 1 --time 1ms", "bench --lock": "bench --lock a/hot --clients 9 --time 1ms", "lease acquire": "lease acquire a/new",
		"break": "break a/broken --now", "slots": "slots a/gpu 2", "ls": "ls a/", "watch": "watch a/ --prefix --current -o json",
		"check-token": fmt.Sprintf("check-token a/held %d", held.Token()), "session show": "session show " + held.Session().ID().String(),
		"cluster join": "cluster join " + endpoint, "keyring use": "keyring use 1f2e3d4c5b6a7988", "keyring remove": "keyring remove 1f2e3d4c5b6a7988",
		"snapshot save": "snapshot save -", "leader --follow": "leader a/held --follow",
	}
	for _, command := range []string{"show", "why", "history", "leader"} {
		examples[command] = command + " a/held"
	}
	for _, command := range []string{"cluster remove", "cluster promote", "cluster demote"} {
		examples[command] = command + " n1"
	}
	for _, command := range []string{"lease renew", "lease take", "lease release", "lease show"} {
		l, err := c.TryLease(t.Context(), "a/"+strings.Fields(command)[1], time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		examples[command] = command + " " + l.Ref().String()
	}
	return examples
}

// runAs runs a command in this process until it ends or prints something, and returns what it says beside that.
func runAs(t *testing.T, who, args string) (errs string, code int) {
	t.Helper()
	t.Setenv("LOCKD_CREDENTIAL_FILE", writeFile(t, "credential", who))
	key, err := os.Open(writeFile(t, "key", membership.NewKey().String())) // for keyring install
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = key.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var said bytes.Buffer
	p := newProgram(key, alarm(cancel), &said)
	code = p.run(ctx, strings.Fields(args))
	return said.String(), code
}

// alarm is called when something is written to it.
type alarm func()

func (a alarm) Write(b []byte) (int, error) {
	a()
	return len(b), nil
}
