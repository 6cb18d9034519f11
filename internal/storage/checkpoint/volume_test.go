package checkpoint_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/storage/checkpoint"
)

func TestLargeVolumesHaveFixedLimits(t *testing.T) {
	want := checkpoint.VolumeLimits{
		MinFree: 512 << 20, Reserve: checkpoint.DefaultReserve,
		MaxGarbage: 32 << 20, SegmentBytes: 16 << 20, LogRetained: 64 << 20, LogPerBackup: 256 << 20,
	}
	for _, got := range []checkpoint.VolumeLimits{
		checkpoint.LimitsForSize(checkpoint.LargeVolume), checkpoint.LimitsForSize(1 << 50), checkpoint.LimitsFor(""),
	} {
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("limits (-want +got):\n%s", diff)
		}
	}
}

func TestLimitsFitSmallVolumes(t *testing.T) {
	const memtable = 18 << 20 // the memtable's log and one table
	for size := uint64(64 << 20); size < checkpoint.LargeVolume; size += 7 << 20 {
		l := checkpoint.LimitsForSize(size)
		log := uint64(max(int64(l.LogRetained), l.LogPerBackup) + 3*l.SegmentBytes)
		if peak := memtable + log + uint64(l.MaxGarbage) + 5*l.MaxState; l.MaxState == 0 || peak+l.Reserve > size {
			t.Errorf("%d MiB: a full state leaves less than the reserve: %+v", size>>20, l)
		}
		if l.MinFree <= l.Reserve || l.MinFree > size/2 {
			t.Errorf("%d MiB: MinFree is not between the reserve and half of the volume: %+v", size>>20, l)
		}
	}
}
