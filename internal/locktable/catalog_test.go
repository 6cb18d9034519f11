package locktable

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestCatalogMatchesSortedSlice adds and removes locks in several orders and compares the catalog
// with a sorted slice.
func TestCatalogMatchesSortedSlice(t *testing.T) {
	const numNames = 6000
	orders := map[string]func(rng *rand.Rand) []int{
		"ascending": func(*rand.Rand) (list []int) {
			for i := range numNames {
				list = append(list, i)
			}
			return list
		},
		"descending": func(*rand.Rand) (list []int) {
			for i := range numNames {
				list = append(list, numNames-1-i)
			}
			return list
		},
		"random": func(rng *rand.Rand) []int { return rng.Perm(numNames) },
	}
	for name, order := range orders {
		rng := rand.New(rand.NewPCG(1, 2))
		var c catalog
		var want []string
		locks := map[int]*lock{}
		for _, i := range order(rng) {
			locks[i] = &lock{name: fmt.Sprintf("%05d", i)}
			c.add(locks[i])
			want = append(want, locks[i].name)
		}
		slices.Sort(want)
		checkCatalog(t, name, &c, want)
		fillRatio := float64(numNames) / float64(len(c.pages)*catalogPageSize)
		if name == "ascending" && fillRatio < 0.9 || fillRatio < 0.4 {
			t.Errorf("%s: page fill ratio is %.2f, want at least 0.4 (0.9 for ascending names)", name, fillRatio)
		}
		for n, i := range order(rng) {
			locks[i].removed = true
			c.remove(locks[i])
			c.remove(locks[i]) // A second removal has no effect.
			index, _ := slices.BinarySearch(want, locks[i].name)
			want = slices.Delete(want, index, index+1)
			if n%500 == 0 || len(want) < 3 {
				checkCatalog(t, name, &c, want)
			}
		}
		if len(c.pages) != 0 {
			t.Errorf("%s: got %d pages after removing all locks, want 0", name, len(c.pages))
		}
	}
}

func checkCatalog(t *testing.T, label string, c *catalog, want []string) {
	t.Helper()
	for _, startName := range []string{"", "02999x", "99999"} {
		var got []string
		for l := range c.allFrom(startName) {
			got = append(got, l.name)
		}
		index, _ := slices.BinarySearch(want, startName)
		if !slices.Equal(got, want[index:]) {
			t.Fatalf("%s: allFrom(%q) returned %d names, want %d", label, startName, len(got), len(want)-index)
		}
	}
	var rebuilt catalog
	var all []*lock
	for l := range c.allFrom("") {
		all = append(all, l)
	}
	copies := make([]*lock, len(all))
	for i, l := range all {
		copies[i] = &lock{name: l.name}
	}
	rebuilt.reset(copies)
	n := 0
	for l := range rebuilt.allFrom("") {
		if l.name != want[n] {
			t.Fatalf("%s: after reset, got unexpected name %q at index %d", label, l.name, n)
		}
		n++
	}
	if n != len(want) {
		t.Fatalf("%s: after reset, got %d names, want %d", label, n, len(want))
	}
}
