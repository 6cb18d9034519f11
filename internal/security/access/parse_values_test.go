package access_test

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/security/access"
)

func TestQuotasAsPeopleTypeThem(t *testing.T) {
	rules, err := access.Parse([]byte(`anonymous:
  may: {admin: "true"}
  at_most: {sessions: "100", holds: 10k, waits: 1e+06, requests-per-second: 1_000, connections: 0x10}
`))
	if err != nil {
		t.Fatal(err)
	}
	identity, err := rules.Identify(access.AuthInfo{})
	want := access.Quota{Sessions: 100, Holds: 10_000, Waits: 1_000_000, Requests: 1000, Connections: 16}
	if err != nil || identity.Quota != want {
		t.Errorf("got %+v, %v; want quota %+v", identity, err, want)
	}
}

// TestParseWarnings covers files that nodes of earlier releases accept.
func TestParseWarnings(t *testing.T) {
	for _, test := range []struct {
		text, warning string
		holds         uint32
	}{
		{"anonymous: {at_most: {holds: 1.5}}", "line 1: quota holds is not a whole number; using 1", 1},
		{"anonymous: {at_most: {holds: 10.000}}", "using 10", 10},
		{"anonymous: {at_most: {Holds: 1, holds: 2}}", `duplicate quota "holds"; using 2`, 2},
		{"identities:\n  a:\n    certificates: a, b", `line 3: certificates: "a, b" is one name`, 0},
		{"identities: {a: {certificates: CN=a}}", "use only the name", 0},
		{"identities: {a: {certificates: '*.example.com'}}", "contains a wildcard", 0},
		{"anonymous: {}\n---\n---\nidentities: {}", "line 4: unexpected second YAML document", 0},
	} {
		rules, err := access.Parse([]byte(test.text))
		if err != nil {
			t.Fatalf("%q: %v", test.text, err)
		}
		warnings, holds := strings.Join(rules.Warnings(), "\n"), rules.Identity(access.Anonymous).Quota.Holds
		if !strings.Contains(warnings, test.warning) || holds != test.holds {
			t.Errorf("%q: got quota %d, warnings %q; want %d and %q",
				test.text, holds, warnings, test.holds, test.warning)
		}
	}
}

func TestParseIgnoresNoInput(t *testing.T) {
	for text, want := range map[string]string{
		"anonymous: {at_most: {holds: 0.5}}": `invalid value "0.5" for quota holds`,
		"anonymous: {may: {hold: a/, b/}}":   `"b/" is not a permission; write several prefixes as a list`,
		"anonymous: {may: {hold: a/*/b/*}}":  "list each prefix",
		"anonymous: {}\n---\nidentities: {}": "line 3: unexpected second YAML document",
		"anonymous:\n\u00a0 may: {see: a}":   "line 2: unexpected no-break space",
		"```\nanonymous: {}\n```":            "line 1: unexpected Markdown code fence",
	} {
		if _, err := access.Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want %q", text, err, want)
		}
	}
}

// TestForeignSyntaxWarnsAndGrantsNothingMore covers rules that nodes of earlier releases load as
// literal text.
func TestForeignSyntaxWarnsAndGrantsNothingMore(t *testing.T) {
	for value, want := range map[string]string{
		"billing/, jobs/":   "is one prefix",
		`"billing/ jobs/"`:  "is one prefix",
		"[billing/; jobs/]": "is one prefix",
		"billing/*/a":       "contains a wildcard",
		"billing/+/a":       "contains a wildcard",
		"^billing/":         "looks like a pattern",
		`"{billing,jobs}/"`: "looks like a pattern",
		"${TEAM}/":          "does not expand",
		"“billing/”":        "quotation marks",
		`["a, b"]`:          "",
		`"{user}:"`:         "",
		"c++/":              "",
	} {
		rules, err := access.Parse([]byte("anonymous:\n  may:\n    - hold: " + value))
		if err != nil {
			t.Fatalf("%s: %v", value, err)
		}
		if got := strings.Join(rules.Warnings(), "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got warnings %q, want %q", value, got, want)
		}
		for _, name := range []string{"billing/x/a", "jobs/a"} {
			if _, ok := rules.Identity(access.Anonymous).Allows(access.Hold, name); ok {
				t.Errorf("%s grants %s", value, name)
			}
		}
	}
}
