package budget

import "testing"

func TestVolumeBoundsDefaultBudgetOnlyWithScaledMinFree(t *testing.T) {
	const mib = 1 << 20
	for name, test := range map[string]struct{ volume, minFree, want uint64 }{
		"tiny volume":           {64 * mib, 24 * mib, 2 * mib},
		"largest bounded":       {512 * mib, 128 * mib, min(58*mib, defaultMost())},
		"explicit minimum":      {256 * mib, 32 * mib, defaultMost()},
		"usable before scaling": {1024 * mib, 256 * mib, defaultMost()},
		"unknown size":          {0, 24 * mib, defaultMost()},
	} {
		if got := DefaultFor(test.volume, test.minFree); got != test.want {
			t.Errorf("%s: DefaultFor(%d, %d) = %d, want %d", name, test.volume, test.minFree, got, test.want)
		}
	}
}
