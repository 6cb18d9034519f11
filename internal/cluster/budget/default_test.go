package budget

import "testing"

func TestOnlySmallVolumeLimitsDefaultBudget(t *testing.T) {
	const mib = 1 << 20
	for name, test := range map[string]struct{ volume, minFree, want uint64 }{
		"tiny volume":                            {64 * mib, 24 * mib, 2 * mib},
		"largest volume that limits the budget":  {512 * mib, 128 * mib, min(58*mib, defaultLimit())},
		"explicit minimum":                       {256 * mib, 32 * mib, defaultLimit()},
		"volume that earlier versions could use": {1024 * mib, 256 * mib, defaultLimit()},
		"unknown size":                           {0, 24 * mib, defaultLimit()},
	} {
		if got := DefaultFor(test.volume, test.minFree); got != test.want {
			t.Errorf("%s: DefaultFor(%d, %d) = %d, want %d", name, test.volume, test.minFree, got, test.want)
		}
	}
}
