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

func TestParseIgnoresNoInput(t *testing.T) {
	for text, want := range map[string]string{
		"anonymous: {at_most: {holds: 0.5}}":         `invalid value "0.5" for quota holds`,
		"anonymous: {at_most: {holds: 1.5}}":         `line 1: invalid value "1.5" for quota holds`,
		"anonymous: {at_most: {holds: 10.000}}":      `invalid value "10.000"`,
		"anonymous: {at_most: {Holds: 1, holds: 2}}": `duplicate quota "holds"`,
		"identities:\n  a:\n    certificates: a, b":  `line 3: certificates: "a, b" is one name`,
		"identities: {a: {certificates: CN=a}}":      "use only the name",
		"identities: {a: {certificates: '*.a.com'}}": `write !!str "*.a.com"`,
		"anonymous: {}\n---\n---\nidentities: {}":    "line 4: unexpected second YAML document",
		"anonymous: {may: {hold: a/, b/}}":           `"b/" is not a permission; write several prefixes as a list`,
		"anonymous: {may: {hold: a/*/b/*}}":          "list each prefix",
		"anonymous: {}\n---\nidentities: {}":         "line 3: unexpected second YAML document",
		"anonymous:\n\u00a0 may: {see: a}":           "line 2: unexpected no-break space",
		"```\nanonymous: {}\n```":                    "line 1: unexpected Markdown code fence",
	} {
		if _, err := access.Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want %q", text, err, want)
		}
	}
}

func TestForeignSyntaxIsRejected(t *testing.T) {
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
	} {
		_, err := access.Parse([]byte("anonymous:\n  may:\n    - hold: " + value))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want %q", value, err, want)
		}
	}
}

func TestUnusualTextIsLiteral(t *testing.T) {
	for value, prefix := range map[string]string{
		`["a, b"]`: "a, b", `"{user}:"`: "{user}:", "c++/": "c++/", `!!str "a|b/"`: "a|b/", "[!!str $SYS/]": "$SYS/",
	} {
		rules, err := access.Parse([]byte("identities:\n  a:\n    certificates: !!str '*.a.com'\n" +
			"    may:\n      - hold: " + value))
		if err != nil {
			t.Fatalf("%s: %v", value, err)
		}
		for name, want := range map[string]bool{prefix + "x": true, "a": false, "b/x": false} {
			if _, got := rules.Identity("a").Allows(access.Hold, name); got != want {
				t.Errorf("%s grants %q: got %t, want %t", value, name, got, want)
			}
		}
	}
}
