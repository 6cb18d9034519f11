package netaddr

import "testing"

func TestDialable(t *testing.T) {
	for listenAddr, want := range map[string]string{
		"0.0.0.0:7403":  "127.0.0.1:7403",
		":7403":         "127.0.0.1:7403",
		"[::]:7403":     "[::1]:7403",
		"10.0.0.1:7403": "10.0.0.1:7403",
		"n1:7403":       "n1:7403",
	} {
		if got := Dialable(listenAddr); got != want {
			t.Errorf("Dialable(%q) = %q, want %q", listenAddr, got, want)
		}
	}
}

func TestWithPort(t *testing.T) {
	for address, want := range map[string]string{"n1": "n1:7400", "n1:80": "n1:80", "::1": "[::1]:7400"} {
		if got := WithPort(address, "7400"); got != want {
			t.Errorf("WithPort(%q) = %q, want %q", address, got, want)
		}
	}
}
