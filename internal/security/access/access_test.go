package access_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/security/access"
)

var secret = access.HashOf([]byte("billing's secret"))

var example = `identities:
  billing:
    credentials: [` + secret.String() + `]
    certificates: [Billing.internal]
    may:
      - { hold: [billing/, shared/], watch: jobs/ }
  oncall:
    certificates: [oncall]
    may: [{ see: "", break: "" }, { admin: true }]
anonymous: { may: [{ see: public/ }] }
`

func parse(t *testing.T, text string) *access.Rules {
	t.Helper()
	rules, err := access.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return rules
}

func TestAllows(t *testing.T) {
	rules := parse(t, example)
	for _, test := range []struct {
		identity string
		verb     access.Verb
		name     string
		line     int // line of the matching grant; 0 if denied
	}{
		{"billing", access.Hold, "billing/a", 6},
		{"billing", access.Hold, "shared/a", 6},
		{"billing", access.Hold, "billing", 0},
		{"billing", access.Hold, "", 0},
		{"billing", access.See, "billing/a", 6},
		{"billing", access.See, "jobs/a", 6},
		{"billing", access.Watch, "jobs/a", 6},
		{"billing", access.Watch, "billing/a", 0},
		{"billing", access.Break, "billing/a", 0},
		{"billing", access.Admin, "", 0},
		{"oncall", access.See, "", 9},
		{"oncall", access.Break, "billing/a", 9},
		{"oncall", access.Hold, "billing/a", 0},
		{"oncall", access.Admin, "", 9},
		{access.Anonymous, access.See, "public/a", 10},
		{access.Anonymous, access.See, "a", 0},
	} {
		grant, ok := rules.Identity(test.identity).Allows(test.verb, test.name)
		if ok != (test.line > 0) || grant.Line != test.line {
			t.Errorf("%s, %s %q: got %v, line %d; want line %d", test.identity, test.verb, test.name, ok, grant.Line,
				test.line)
		}
	}
}

func TestQuota(t *testing.T) {
	rules := parse(t, "identities: { a: { at_most: { Holds: 10_000, requests_per_second: 5 } } }\n"+
		"anonymous: { at_most: { sessions: 1 } }")
	if got, want := rules.Identity("a").Quota, (access.Quota{Holds: 10_000, Requests: 5}); got != want {
		t.Errorf("got quota %+v, want %+v", got, want)
	}
	if got := rules.Identity(access.Anonymous).Quota.Sessions; got != 1 {
		t.Errorf("got anonymous session quota %d, want 1", got)
	}
}

func TestIdentify(t *testing.T) {
	rules := parse(t, example)
	padded, other := access.HashOf([]byte("  billing's secret\r\n")), access.HashOf([]byte("other"))
	for _, test := range []struct {
		name string
		auth access.AuthInfo
		want string // empty if Identify must fail
	}{
		{"no authentication", access.AuthInfo{}, access.Anonymous},
		{"a credential", access.AuthInfo{Credential: &padded}, "billing"},
		{"a wrong credential", access.AuthInfo{Credential: &other}, ""},
		{"a wrong credential with a certificate", access.AuthInfo{Credential: &other, Names: []string{"oncall"}}, ""},
		{"a certificate", access.AuthInfo{Names: []string{"x", "BILLING.internal"}}, "billing"},
		{"an unknown certificate", access.AuthInfo{Names: []string{"x"}}, access.Anonymous},
		{"both", access.AuthInfo{Credential: &padded, Names: []string{"oncall"}}, "billing"},
	} {
		identity, err := rules.Identify(test.auth)
		if (err != nil) != (test.want == "") || err == nil && identity.Name != test.want {
			t.Errorf("%s: got %v, %v; want %q", test.name, identity, err, test.want)
		}
	}
}

// TestParseErrors checks the text and line number of each parse error.
func TestParseErrors(t *testing.T) {
	hash := secret.String()
	for _, test := range []struct{ text, want string }{
		{"identities: { a: { may: [{ hold: billing/* }] } }", `line 1: hold: "billing/*" ends with a wildcard`},
		{"identities:\n  a: { may: [{ lock: x }] }", `line 2: unknown permission "lock"`},
		{"identities:\n  a: { may: [{ admin: billing/ }] }", "line 2: admin expects true or false"},
		{"identities:\n  a: { may: [{ see: }] }", "line 2: see expects a lock name prefix"},
		{"identities:\n  a: { credentials: [secret] }", `line 2: invalid credential for "a": expected "sha256:"`},
		{
			"identities:\n  a: { credentials: ['" + hash + "'] }\n  b: { credentials: ['" + hash + "'] }",
			`line 3: "a" and "b" have the same credential`,
		},
		{
			"identities:\n  a: { certificates: [x] }\n  b: { certificates: [X] }",
			`line 3: "a" and "b" have the same certificate name "x"`,
		},
		{"identities: { anonymous: { may: [{ see: x }] } }", "must be a top-level key"},
		{"identities: { a b: { may: [{ see: x }] } }", "no spaces"},
		{"anonymous: { certificates: [x] }", "cannot have credentials or certificates"},
		{"identities: { a: { mai: [] } }", "field mai not found"},
		{"identities: [a]", "line 1: cannot unmarshal !!seq into a map of identities by name"},
		{"identities:\n\ta: {}", "line 2: invalid character, such as a tab"},
		{
			"identities:\n  a: { may: { see: * } }",
			`line 2: an unquoted * starts a YAML alias, not a wildcard; use "" to match all locks`,
		},
		{"identities:\n  a: { mai: x }\n  b: 5", "at_most)\nline 3: cannot"},
		{"Identities: {}", "line 1: field Identities not found in the rules file (valid fields: identities"},
		{"identities:\n  a: { may: [hold] }", "line 2: cannot unmarshal !!str `hold` into a permission"},
		{"identities:\n  a: { may: { see: true } }", "line 2: see expects a lock name prefix"},
		{"identities:\n  a: { certificates: [~] }", "line 2: empty certificate name"},
		{"identities:\n  a: { may: { hold: x, hold: y } }", "already defined at line 2"},
		{
			"identities:\n  a: { at_most: { locks: 5 } }",
			`line 2: unknown quota "locks" (use sessions, holds, waits, requests_per_second or connections)`,
		},
		{
			"identities:\n  a: { at_most: { holds: 0 } }",
			`line 2: invalid value "0" for quota holds: use a whole number from 1`,
		},
		{"identities:\n  a: { at_most: { holds: 10,000 } }", `line 2: unknown quota "000"`},
		{"identities:\n  a: { at_most: { waits: many } }", `line 2: invalid value "many" for quota waits`},
		{"identities:\n  a: { at_most: 5 }", "line 2: cannot unmarshal !!int `5` into a permission"},
		{"identities: {}\n---\nidentities: {}", "line 3: unexpected second YAML document"},
		{"identities: {}\n---\nidentities: [", "line 3"},
	} {
		if _, err := access.Parse([]byte(test.text)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("Parse(%q) = %v, want an error containing %q", test.text, err, test.want)
		}
	}
}

// TestShorthand checks YAML anchors, and single-element lists without brackets.
func TestShorthand(t *testing.T) {
	rules := parse(t, `identities:
  a:
    credentials: &secret `+secret.String()+`
    certificates: &machine [web.internal]
    may: &rights { hold: &prefix jobs/ }
  b:
    certificates: [&own db.internal]
    may: [*rights, { watch: *prefix }, { see: [*prefix] }]
  c:
    certificates:
    may:
`)
	hash := access.HashOf([]byte("billing's secret"))
	for _, test := range []struct {
		auth access.AuthInfo
		want string
	}{
		{access.AuthInfo{Credential: &hash}, "a"},
		{access.AuthInfo{Names: []string{"web.internal"}}, "a"},
		{access.AuthInfo{Names: []string{"db.internal"}}, "b"},
	} {
		if identity, err := rules.Identify(test.auth); err != nil || identity.Name != test.want {
			t.Errorf("got %v, %v; want identity %s", identity, err, test.want)
		}
	}
	for _, verb := range []access.Verb{access.Hold, access.Watch} {
		if _, ok := rules.Identity("b").Allows(verb, "jobs/a"); !ok {
			t.Errorf("identity b lacks the %s permission for jobs/a", verb)
		}
	}
	_, err := access.Parse([]byte("identities:\n  a: { certificates: [&n web] }\n  b: { certificates: [*n] }"))
	if err == nil || !strings.Contains(err.Error(), `the same certificate name "web"`) {
		t.Errorf("duplicate certificate name via an alias: got %v, want a duplicate name error", err)
	}
}

// TestReload checks that an invalid file keeps the previous rules, and that an empty file denies
// everything.
func TestReload(t *testing.T) {
	path := filepath.Join(t.TempDir(), "access.yaml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(strings.ReplaceAll(example, "\n", "\r\n"))
	f, err := access.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	before := f.Rules()
	if before.Checksum() != parse(t, example).Checksum() {
		t.Error("the checksum depends on line endings")
	}
	write("identities: 5")
	if err := f.Reload(); err == nil || !strings.Contains(err.Error(), path) || f.Rules() != before {
		t.Errorf(
			"Reload of an invalid file: got error %v, rules changed: %v; want an error with the path and no change",
			err, f.Rules() != before)
	}
	write("")
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
	if f.Rules().Checksum() == before.Checksum() || f.Rules().Identity("billing") != nil ||
		f.Rules().Identity(access.Anonymous).AllowsAny(access.See) {
		t.Errorf("after loading an empty file: got identities %v, want a new checksum and no permissions",
			f.Rules().Identities())
	}
}
