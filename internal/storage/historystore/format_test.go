package historystore

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

func exampleRecords() []Record {
	began, ended := time.Unix(1_700_000_000, 1), time.Unix(1_700_000_060, 2)
	ref := session.Ref{ID: session.ID{1, 2, 3}, Index: 300}
	return []Record{
		{
			Kind: Hold, Name: "jobs/nightly", Began: began, Ended: ended, EndReason: locktable.Broken, Session: ref,
			Mode: locktable.Exclusive, Metadata: []byte("host"), Account: "ci", Token: 1 << 50, Waited: time.Second,
			Break: &Break{By: "ann", Account: "ops", Reason: "stuck", At: ended},
		},
		{Kind: Hold, Name: "lease", Began: began, Ended: ended, BeganEstimated: true, EndReason: locktable.Expired},
		{Kind: FailedWait, Name: "a", Began: began, Ended: ended, Session: ref, Seq: 5, Outcome: locktable.TimedOut},
		{
			Kind: HoldSummary, Name: "hot", Began: began, Ended: ended, EndReason: locktable.Released,
			Minute: 3, Count: 500, Total: time.Minute, Longest: time.Second,
		},
		{Kind: WaitSummary, Name: "hot", Began: began, Ended: ended, Minute: 3, Count: 2},
	}
}

// exampleFrames returns a frame with records and a frame with epochs.
func exampleFrames() []frame {
	f := frame{incarnation: [16]byte{9}, index: 1000, clock: time.Hour, span: span{from: 1 << 60, to: 1 << 61}}
	clock := frame{incarnation: f.incarnation, clock: f.clock}
	clock.payload = appendEpochs(nil, []epoch{{start: 1}, {term: 2, start: time.Second, lag: 1 << 60, exact: true}})
	for _, r := range exampleRecords() {
		f.payload = appendRecord(f.payload, &r)
	}
	return []frame{f, clock}
}

// TestFormatIsStable compares the encoding with the golden file. A change needs a new version.
func TestFormatIsStable(t *testing.T) {
	golden, err := os.ReadFile("testdata/frames-v1.txt")
	if err != nil {
		t.Fatal(err)
	}
	var encoded []byte
	for _, f := range exampleFrames() {
		encoded = appendFrame(encoded, &f)
	}
	if got := hex.EncodeToString(encoded); got != strings.Join(strings.Fields(string(golden)), "") {
		t.Fatalf("encoding differs from the golden file; got:\n%s", got)
	}
	frames, intact := decodeFrames(encoded)
	if diff := cmp.Diff(exampleFrames(), frames, cmp.AllowUnexported(frame{}, span{})); !intact || diff != "" {
		t.Fatalf("frames (intact: %t, -want +got):\n%s", intact, diff)
	}
	if diff := cmp.Diff(exampleRecords(), decodeRecords(frames[0].payload)); diff != "" {
		t.Errorf("records (-want +got):\n%s", diff)
	}
}

func TestSummaryWaitsSurviveRoundTrip(t *testing.T) {
	for _, total := range []time.Duration{time.Minute, 0, -1} { // a sum can overflow
		at := time.Unix(1, 0)
		want := []Record{{Kind: HoldSummary, Began: at, Ended: at, Waited: total, LongestWait: time.Second}}
		if diff := cmp.Diff(want, decodeRecords(appendRecord(nil, &want[0]))); diff != "" {
			t.Errorf("total wait of %v (-want +got):\n%s", total, diff)
		}
	}
}

func decodeRecords(payload []byte) (records []Record) {
	var raw rawRecord
	for d := (decoder{data: payload}); d.next(&raw); {
		if r, ok := raw.decode(); ok {
			records = append(records, *r)
		}
	}
	return records
}

// FuzzDecode checks that no input causes a panic, and that decoded records survive a round trip.
func FuzzDecode(f *testing.F) {
	for _, example := range exampleFrames() {
		f.Add(example.payload)
		f.Add(appendFrame(nil, &example))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		frames, _ := decodeFrames(data)
		frames = append(frames, frame{payload: data}) // bypasses the checksum
		c := newCollector(&Query{Limit: 1}, 0)
		c.addFrames(frames)
		c.result()
		new(segmentIndex).with(frames)
		clock := clockMap{epochs: decodeEpochs(data)}
		p := Position{Term: 2, Clock: time.Minute}
		clock.advance(p, true)
		clock.observe(p, 0, 1<<60, 1<<60)
		clock.timeOf(time.Second)
		records := decodeRecords(data)
		var encoded []byte
		for i := range records {
			encoded = appendRecord(encoded, &records[i])
		}
		if diff := cmp.Diff(records, decodeRecords(encoded)); diff != "" {
			t.Errorf("round trip (-want +got):\n%s", diff)
		}
	})
}

func TestFamilyOmitsIDs(t *testing.T) {
	for name, want := range map[string]string{
		"jobs/nightly": "jobs/nightly", "orders/17": "orders/", "user42:profile": ":profile",
		"x/550e8400-beef-41d4-a716-446655440000": "x/----",
	} {
		if got := string(appendFamily(nil, name)); got != want {
			t.Errorf("family of %q = %q, want %q", name, got, want)
		}
	}
}
