package lockd

import (
	"log/slog"
	"os"
	"reflect"
	"testing"
)

// The compiler cannot check these conversions, and a dropped TokenFloor would repeat tokens.
func TestRecoveryOptionsAreConvertedCompletely(t *testing.T) {
	restore := RestoreOptions{
		Snapshot: "file", From: os.Stdin, Name: "n1", ClusterName: "c", DataDir: "dir",
		InitialCluster: []Member{{Name: "n1"}}, Replace: true, TokenFloor: 1, WaitFor: 1, NoWait: true,
		Logger: slog.New(slog.DiscardHandler), Progress: func(_, _ int64) {},
		Confirm: func(Restored) error { return nil },
	}
	checkConverted(t, restore, restore.convert())
	recovery := RecoverOptions{
		DataDir: "dir", Name: "n1", ClusterName: "c", TokenFloor: 1, WaitFor: 1, NoWait: true,
		Logger: restore.Logger, Confirm: func(Recovery) error { return nil },
	}
	checkConverted(t, recovery, recovery.convert())
}

// checkConverted checks that every field of the struct from is set in the struct to.
func checkConverted(t *testing.T, from, to any) {
	t.Helper()
	for field := range reflect.TypeOf(from).Fields() {
		if value := reflect.ValueOf(to).FieldByName(field.Name); !value.IsValid() || value.IsZero() {
			t.Errorf("%T.%s is not converted, or this test does not set it", from, field.Name)
		}
	}
}
