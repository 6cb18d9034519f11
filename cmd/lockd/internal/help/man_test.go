package help

import "testing"

func TestEscapeRoff(t *testing.T) {
	got := escapeRoff("./a --b \\\n.c\n'd'")
	if want := `\&./a \-\-b \e` + "\n" + `\&.c` + "\n" + `\(aqd\(aq`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
