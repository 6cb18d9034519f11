package locktypes_test

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

func TestValidateName(t *testing.T) {
	longest := strings.Repeat("é", locktypes.MaxNameLen/2)
	for name, want := range map[string]string{
		"jobs/a b~":   "",
		longest:       "",
		longest + "a": "513 bytes exceeds the maximum of 512",
		"":            "must not be empty",
		"a\xff":       `"a\xff" is not valid UTF-8`,
		"a\n":         `"a\n" contains a control character`,
		"a\x7f":       `"a\x7f" contains a control character`,
		"a\u0085":     `"a\u0085" contains a control character`,
	} {
		var got string
		if err := locktypes.ValidateName(name); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("ValidateName(%q): got error %q, want %q", name, got, want)
		}
	}
}

func TestFitText(t *testing.T) {
	for text, want := range map[string]string{
		"abc": "abc", "abcdef": "abcde", strings.Repeat("é", 3): "éé", "a\xffb": "a\uFFFDb",
	} {
		if got := locktypes.FitText(text, 5); got != want {
			t.Errorf("FitText(%q, 5) = %q, want %q", text, got, want)
		}
	}
}
