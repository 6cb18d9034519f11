package webui_test

import (
	"math"
	"regexp"
	"strconv"
	"testing"
)

var colorDecl = regexp.MustCompile(`--([\w-]+): light-dark\(#([0-9a-f]{6}), #([0-9a-f]{6})\);`)

// TestContrast checks the light and dark themes against WCAG 2.2, which requires a contrast ratio
// of 4.5:1 for text and 3:1 for other elements.
func TestContrast(t *testing.T) {
	luminances := map[string][2]float64{}
	for _, m := range colorDecl.FindAllStringSubmatch(get(t, "/ui/style.css").Body.String(), -1) {
		luminances[m[1]] = [2]float64{luminance(t, m[2]), luminance(t, m[3])}
	}
	for _, pair := range []struct {
		foreground, background string
		minRatio               float64
	}{
		{"text", "background", 4.5},
		{"text", "surface", 4.5},
		{"muted", "background", 4.5},
		{"muted", "surface", 4.5},
		{"accent", "background", 4.5},
		{"accent", "surface", 4.5},
		{"waiting", "background", 4.5},
		{"waiting", "surface", 4.5},
		{"danger", "background", 4.5},
		{"danger", "surface", 4.5},
		{"interrupted", "background", 4.5},
		{"interrupted", "surface", 4.5},
		{"on-accent", "accent", 4.5},
		{"on-accent", "danger", 4.5},
		{"border", "background", 3},
		{"border", "surface", 3},
	} {
		for i, theme := range []string{"light", "dark"} {
			a, b := luminances[pair.foreground][i], luminances[pair.background][i]
			if contrast := (max(a, b) + .05) / (min(a, b) + .05); contrast < pair.minRatio {
				t.Errorf("%s on %s in the %s theme: got contrast %.2f:1, want at least %v:1", pair.foreground,
					pair.background, theme, contrast, pair.minRatio)
			}
		}
	}
}

// luminance returns the relative luminance of a color, as defined by WCAG.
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
