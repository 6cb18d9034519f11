package cmdline

import "testing"

func TestSuggest(t *testing.T) {
	candidates := []string{"acquire", "release", "renew", "o"}
	for word, want := range map[string]string{
		"acqire":   "; did you mean acquire?",
		"relaese":  "; did you mean release?",
		"renews":   "; did you mean renew?",
		"x":        "",
		"entirely": "",
	} {
		if got := Suggest(word, candidates, ""); got != want {
			t.Errorf("Suggest(%q) = %q, want %q", word, got, want)
		}
	}
}
