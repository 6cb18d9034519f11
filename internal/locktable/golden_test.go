package locktable_test

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// TestGoldenCommands pins the encoding of every command. Changing an encoding without a new command
// version breaks rolling upgrades.
func TestGoldenCommands(t *testing.T) {
	env := newScriptEnv(t)
	env.clock, env.term = 7*time.Second, 3
	env.sessions["S"] = session.Ref{ID: idFromName("session-of-S"), Index: 300}
	datadriven.RunTest(t, "testdata/golden/commands.txt", func(t *testing.T, d *datadriven.TestData) string {
		env.t = t
		cmd := env.command(parseLine(d.Input))
		data := locktable.Encode(cmd)
		decoded, err := locktable.Decode(data)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(cmd, decoded, cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("round trip mismatch (-want +got):\n%s", diff)
		}
		locktable.SetStamp(data, env.clock)
		return hex.EncodeToString(data) + "\n"
	})
}

// TestGoldenRecords pins the encoding of every kind of record. Changing an encoding without a new
// record version makes existing checkpoints unreadable.
func TestGoldenRecords(t *testing.T) {
	env := newScriptEnv(t)
	datadriven.RunTest(t, "testdata/golden/records.txt", func(t *testing.T, d *datadriven.TestData) string {
		env.t = t
		for line := range strings.SplitSeq(d.Input, "\n") {
			env.runLine(line)
		}
		all := env.table.All()
		out := fmt.Sprintf("meta %x\nhash %s of %d\n", all.Meta, all.Hash, all.Count)
		for _, r := range all.Records {
			out += fmt.Sprintf("%c %x\n  %x\n", r.Key[0], r.Key[1:], r.Value)
		}
		return out
	})
}

// goldenBytes returns the decoded hexadecimal lines of a golden file. They seed the fuzz tests.
func goldenBytes(t testing.TB, file string) (all [][]byte) {
	t.Helper()
	text, err := os.ReadFile("testdata/golden/" + file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if b, err := hex.DecodeString(strings.TrimSpace(line)); err == nil && len(b) > 8 {
			all = append(all, b)
		}
	}
	if len(all) == 0 {
		t.Fatalf("%s contains no hexadecimal lines", file)
	}
	return all
}
