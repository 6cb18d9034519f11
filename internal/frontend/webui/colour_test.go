package webui_test

import (
	"math"
	"regexp"
	"strconv"
	"testing"
)

var colour = regexp.MustCompile(`--([\w-]+): light-dark\(#([0-9a-f]{6}), #([0-9a-f]{6})\);`)

// TestContrast: every text can be read on what is below it, by day and by night: WCAG 2.2 wants 4.5 to 1, and 3 to 1 of what is no text.
func TestContrast(t *testing.T) {
	colours := map[string][2]float64{}
	for _, m := range colour.FindAllStringSubmatch(ask(t, "/ui/page.css").Body.String(), -1) {
		colours[m[1]] = [2]float64{luminance(t, m[2]), luminance(t, m[3])}
	}
	for _, pair := range []struct {
		above, below string
		least        float64
	}{
		{"text", "paper", 4.5},
		{"text", "raised", 4.5},
		{"muted", "paper", 4.5},
		{"muted", "raised", 4.5},
		{"accent", "paper", 4.5},
		{"accent", "raised", 4.5},
		{"waiting", "paper", 4.5},
		{"waiting", "raised", 4.5},
		{"bad", "paper", 4.5},
		{"bad", "raised", 4.5},
		{"on-accent", "accent", 4.5},
		{"on-accent", "bad", 4.5},
		{"edge", "paper", 3},
		{"edge", "raised", 3},
	} {
		for i, time := range []string{"day", "night"} {
			a, b := colours[pair.above][i], colours[pair.below][i]
			if contrast := (max(a, b) + .05) / (min(a, b) + .05); contrast < pair.least {
				t.Errorf("%s on %s by %s: %.2f to 1, want %v", pair.above, pair.below, time, contrast, pair.least)
			}
		}
	}
}

// luminance returns how bright a colour is, as WCAG defines it.
func luminance(t *testing.T, hex string) (sum float64) {
	for i, weight := range []float64{.2126, .7152, .0722} {
		n, err := strconv.ParseUint(hex[2*i:2*i+2], 16, 8)
		if err != nil {
			t.Fatal(err)
		}
		c := float64(n) / 255
		if c <= .04045 {
			c /= 12.92
		} else {
			c = math.Pow((c+.055)/1.055, 2.4)
		}
		sum += weight * c
	}
	return sum
}
