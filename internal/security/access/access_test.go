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

func TestMay(t *testing.T) {
	rules := parse(t, example)
	for _, test := range []struct {
		who  string
		verb access.Verb
		name string
		line int // 0: no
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
		grant, ok := rules.Identity(test.who).May(test.verb, test.name)
		if ok != (test.line > 0) || grant.Line != test.line {
			t.Errorf("%s, %s %q: %v, line %d; want line %d", test.who, test.verb, test.name, ok, grant.Line, test.line)
		}
	}
}

func TestQuota(t *testing.T) {
	rules := parse(t, "identities: { a: { at_most: { Holds: 10_000, requests_per_second: 5 } } }\nanonymous: { at_most: { sessions: 1 } }")
	if got, want := rules.Identity("a").AtMost, (access.Quota{Holds: 10_000, Requests: 5}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	if got := rules.Identity(access.Anonymous).AtMost.Sessions; got != 1 {
		t.Errorf("anonymous may have %d sessions", got)
	}
}

func TestIdentify(t *testing.T) {
	rules := parse(t, example)
	typed, other := access.HashOf([]byte("  billing's secret\r\n")), access.HashOf([]byte("other"))
	for _, test := range []struct {
		what  string
		proof access.Proof
		want  string // empty: an error
	}{
		{"nothing", access.Proof{}, access.Anonymous},
		{"a credential", access.Proof{Credential: &typed}, "billing"},
		{"a wrong credential", access.Proof{Credential: &other}, ""},
		{"a wrong credential with a certificate", access.Proof{Credential: &other, Names: []string{"oncall"}}, ""},
		{"a certificate", access.Proof{Names: []string{"x", "BILLING.internal"}}, "billing"},
		{"an unknown certificate", access.Proof{Names: []string{"x"}}, access.Anonymous},
		{"both", access.Proof{Credential: &typed, Names: []string{"oncall"}}, "billing"},
	} {
		who, err := rules.Identify(test.proof)
		if (err != nil) != (test.want == "") || err == nil && who.Name != test.want {
			t.Errorf("%s: %v, %v; want %q", test.what, who, err, test.want)
		}
	}
}

// TestMistakes: what is wrong in a file is told with its line.
func TestMistakes(t *testing.T) {
	hash := secret.String()
	for _, test := range []struct{ text, want string }{
		{"identities: { a: { may: [{ hold: billing/* }] } }", `line 1: hold: "billing/*" ends with a wildcard`},
		{"identities:\n  a: { may: [{ lock: x }] }", `line 2: "lock" is none of see, watch, hold, break and admin`},
		{"identities:\n  a: { may: [{ admin: billing/ }] }", "line 2: admin is true or false"},
		{"identities:\n  a: { may: [{ see: }] }", "line 2: see wants what names of locks begin with"},
		{"identities:\n  a: { credentials: [secret] }", `line 2: a credential of "a": it is not "sha256:"`},
		{"identities:\n  a: { credentials: ['" + hash + "'] }\n  b: { credentials: ['" + hash + "'] }", `line 3: "a" and "b" have the same credential`},
		{"identities:\n  a: { certificates: [x] }\n  b: { certificates: [X] }", `line 3: "a" and "b" have the same certificate name "x"`},
		{"identities: { anonymous: { may: [{ see: x }] } }", "stands beside the identities"},
		{"identities: { a b: { may: [{ see: x }] } }", "no blanks"},
		{"anonymous: { certificates: [x] }", "neither credentials nor certificates"},
		{"identities: { a: { mai: [] } }", "field mai not found"},
		{"identities: [a]", "line 1: cannot unmarshal !!seq into identities with their names"},
		{"identities:\n\ta: {}", "line 2: a character that cannot begin anything, as a tab"},
		{"identities:\n  a: { may: { see: * } }", `line 2: a * without quotes names an anchor; all locks are meant by ""`},
		{"identities:\n  a: { mai: x }\n  b: 5", "at_most\nline 3: cannot"},
		{"Identities: {}", "line 1: field Identities not found in the file, which has identities"},
		{"identities:\n  a: { may: [hold] }", "line 2: cannot unmarshal !!str `hold` into a right"},
		{"identities:\n  a: { may: { see: true } }", "line 2: see wants what names of locks begin with"},
		{"identities:\n  a: { certificates: [~] }", "line 2: an empty name"},
		{"identities:\n  a: { may: { hold: x, hold: y } }", "already defined at line 2"},
		{"identities:\n  a: { at_most: { locks: 5 } }", `line 2: "locks" is none of sessions, holds, waits, requests_per_second and connections`},
		{"identities:\n  a: { at_most: { holds: 0 } }", `line 2: at most "0" holds: that is no number from 1`},
		{"identities:\n  a: { at_most: { holds: 10,000 } }", `line 2: "000" is none of`},
		{"identities:\n  a: { at_most: { waits: many } }", `line 2: at most "many" waits`},
		{"identities:\n  a: { at_most: 5 }", "line 2: cannot unmarshal !!int `5` into a right"},
		{"identities: {}\n---\nidentities: {}", "line 3: a second document"},
		{"identities: {}\n---\nidentities: [", "line 3"},
	} {
		if _, err := access.Parse([]byte(test.text)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s\n%v; want %q", test.text, err, test.want)
		}
	}
}

// TestShorthand: lists of one without brackets, and anchors, mean what they seem to.
func TestShorthand(t *testing.T) {
	rules := parse(t, `identities:
  a:
    credentials: &secret `+secret.String()+`
    certificates: &machine [web.internal]
    may: &rights { hold: &place jobs/ }
  b:
    certificates: [&own db.internal]
    may: [*rights, { watch: *place }, { see: [*place] }]
  c:
    certificates:
    may:
`)
	hash := access.HashOf([]byte("billing's secret"))
	for _, test := range []struct {
		proof access.Proof
		want  string
	}{
		{access.Proof{Credential: &hash}, "a"}, {access.Proof{Names: []string{"web.internal"}}, "a"}, {access.Proof{Names: []string{"db.internal"}}, "b"},
	} {
		if who, err := rules.Identify(test.proof); err != nil || who.Name != test.want {
			t.Errorf("%v, %v; want %s", who, err, test.want)
		}
	}
	for _, verb := range []access.Verb{access.Hold, access.Watch} {
		if _, ok := rules.Identity("b").May(verb, "jobs/a"); !ok {
			t.Errorf("b may not %s", verb)
		}
	}
	if _, err := access.Parse([]byte("identities:\n  a: { certificates: [&n web] }\n  b: { certificates: [*n] }")); err == nil || !strings.Contains(err.Error(), `the same certificate name "web"`) {
		t.Errorf("an alias is taken for a name: %v", err)
	}
}

// TestReload: a wrong file changes nothing.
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
	if before.Sum() != parse(t, example).Sum() {
		t.Error("the same rules with other ends of lines count as different ones")
	}
	write("identities: 5")
	if err := f.Reload(); err == nil || !strings.Contains(err.Error(), path) || f.Rules() != before {
		t.Errorf("%v, other rules: %v", err, f.Rules() != before)
	}
	write("")
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
	if f.Rules().Sum() == before.Sum() || f.Rules().Identity("billing") != nil || f.Rules().Identity(access.Anonymous).Somewhere(access.See) {
		t.Errorf("an empty file allows %v", f.Rules().Identities())
	}
}
