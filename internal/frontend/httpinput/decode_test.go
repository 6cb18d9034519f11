package httpinput_test

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/frontend/httpinput"
)

type namedToken struct {
	Name  string `json:"name"`
	Token uint64 `json:"token"`
}

type params struct {
	TTL    string       `json:"ttl"`
	Wait   *string      `json:"wait"`
	ID     string       `json:"id"`
	Shared bool         `json:"shared"`
	Slots  int          `json:"slots"`
	HeldBy string       `json:"held_by,omitempty"`
	Names  []string     `json:"names"`
	Tokens []namedToken `json:"tokens"`
}

// input describes a POST request. Headers are separated by |.
type input struct{ query, body, headers string }

const (
	asJSON = "Content-Type: application/json"
	asForm = "Content-Type: application/x-www-form-urlencoded"
)

func (in input) decode(strictness httpinput.Strictness) (got params, warnings string, err error) {
	r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(in.body))
	r.URL.RawQuery = in.query
	for line := range strings.SplitSeq(in.headers, "|") {
		if name, value, ok := strings.Cut(line, ": "); ok {
			r.Header.Set(name, value)
		}
	}
	w := httptest.NewRecorder()
	err = httpinput.Decode(w, r, strictness, &got)
	return got, strings.Join(w.Header()["Warning"], "\n"), err
}

func encodeUTF16(text string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func TestDecodeAcceptsEveryNotation(t *testing.T) {
	const object = `{"ttl":"10m","shared":true,"slots":3,"held_by":"Zoë"}`
	const form = "ttl=10m&shared=true&slots=3&held_by=Zo%C3%AB"
	want := params{TTL: "10m", Shared: true, Slots: 3, HeldBy: "Zoë"}
	for _, in := range []input{
		{"", object, asJSON},
		{"", object, asForm},
		{"", object, ""},
		{"", object, "Content-Type: text/plain"},
		{"", object, "Content-Type: application/merge-patch+json"},
		{"", object, asJSON + "|Origin: http://localhost"},
		{"", object, asJSON + "; charset=ISO-8859-1"},
		{"", strings.Replace(object, "ë", "\xeb", 1), asJSON + "; charset=ISO-8859-1"},
		{"", "\ufeff" + object + "\r\n", asJSON},
		{"", encodeUTF16("\ufeff"+object+"\r\n", binary.LittleEndian), asJSON},
		{"", encodeUTF16("\ufeff"+object, binary.BigEndian), asJSON},
		{"", encodeUTF16(object, binary.LittleEndian), asJSON},
		{"", encodeUTF16(object, binary.BigEndian), asJSON},
		{"", `{"TTL":"10m","shared":"Yes","slots":"3","heldBy":"Zoë","wait":null}`, asJSON},
		{"", form + "\n", asForm},
		{form, "", ""},
		{form, "null", asJSON},
		{form, " \n", "Content-Type: application/xml"},
		{form + "&shared=on", object, asJSON},
		{"TTL=10m&shared&&held-by=Zo%C3%AB", `{"slots":3}`, asJSON},
	} {
		got, warnings, err := in.decode(httpinput.Strict)
		if diff := cmp.Diff(want, got); diff != "" || warnings != "" || err != nil {
			t.Errorf("%q: got error %v, warnings %q, diff:\n%s", in, err, warnings, diff)
		}
	}
}

func TestDecodeLists(t *testing.T) {
	for in, want := range map[input]params{
		{query: "names=a,b&names[]=c"}:              {Names: []string{"a,b", "c"}},
		{query: "names=a", body: `{"names":["a"]}`}: {Names: []string{"a"}},
		{body: `{"names":"a"}`}:                     {Names: []string{"a"}},
		{body: `{"tokens":[{"name":"a","Token":"18446744073709551615"}]}`}: {
			Tokens: []namedToken{{"a", 1<<64 - 1}},
		},
	} {
		got, _, err := in.decode(httpinput.Strict)
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Errorf("%q: got error %v, diff:\n%s", in, err, diff)
		}
	}
}

func TestDecodeRejectsInputByName(t *testing.T) {
	for in, want := range map[input]string{
		{query: "tll=1"}:                                    `"tll"; did you mean ttl?`,
		{query: "wiat=1"}:                                   "did you mean wait?",
		{query: "ttl_ms=1"}:                                 "did you mean ttl?",
		{query: "leaseDuration=1"}:                          "did you mean ttl?",
		{query: "acquire-timeout=1"}:                        "did you mean ttl or wait?",
		{query: "mode=read"}:                                "did you mean shared?",
		{query: "dry_run"}:                                  `"dry_run" (allowed: ttl, wait`,
		{query: "at_least=1m"}:                              `"at_least" (allowed: ttl, wait`,
		{query: "ttl=1;wait=2"}:                             "invalid URL encoding of ttl",
		{query: "tll=5%"}:                                   "did you mean ttl?",
		{query: "dc=eu"}:                                    `"dc" (allowed: ttl, wait`,
		{body: "names=50%"}:                                 "invalid URL encoding of names",
		{query: "ttl=1&ttl=2"}:                              "ttl is repeated",
		{query: "ttl=1", body: `{"ttl":2}`}:                 "ttl is repeated",
		{query: "names=a", body: "names=b"}:                 "names is repeated",
		{query: "shared="}:                                  `invalid value "" for shared`,
		{query: "slots=1.5"}:                                `invalid slots "1.5"`,
		{query: "tokens=1"}:                                 "must be a JSON object with the keys name, token",
		{query: "ttl=1", body: `{"ttl":1,"TTL":2}`}:         "ttl is repeated",
		{body: `{"color":null}`}:                            `unknown field "color"`,
		{body: "color=red"}:                                 `unknown field "color"`,
		{body: `{"ttl":[1]}`}:                               "must be a single value",
		{body: `{"names":[null]}`}:                          "names[0]: must not be null",
		{body: `{"tokens":[{},{"tokn":1}]}`}:                `tokens[1]: unknown field "tokn"; did you mean token?`,
		{body: `{"tokens":[{"token":1,"token":2}]}`}:        "token is repeated",
		{body: `{"tokens":[{"token":-1}]}`}:                 "non-negative",
		{body: `{} {}`}:                                     "unexpected data",
		{body: `{},"ttl":1}`}:                               "unexpected data",
		{body: `[]`}:                                        "expected a JSON object",
		{body: `'{ttl:10m}'`}:                               "check the shell's quoting",
		{body: "ttl=1", headers: asJSON}:                    "expected a JSON object",
		{body: strings.Repeat(" ", 1<<20)}:                  "exceeds 262144 bytes",
		{body: "\x1f", headers: "Content-Encoding: gzip"}:   "uncompressed",
		{body: "{}", headers: "Content-Type: text/xml"}:     "Content-Type must be",
		{body: "ttl=1", headers: asForm + "|Origin: null"}:  "from a browser",
		{body: "{}", headers: "Sec-Fetch-Site: cross-site"}: "from a browser",
		{headers: "Lockd-TTL: 1"}:                           "send ttl in the query string",
		{headers: "X-Lockd-Wiat: 1"}:                        "send wait in the query string",
		{headers: "X-TTL: 1"}:                               "send ttl in the query string",
		{headers: "Lockd-Id: 1"}:                            "send id in the query string",
	} {
		if _, _, err := in.decode(httpinput.Strict); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got error %v, want %q", in, err, want)
		}
	}
}

// TestLenientQueryIsRejectedOnlyIfUnsafe checks the query string and the headers of a write, which
// 0.2.0 ignores.
func TestLenientQueryIsRejectedOnlyIfUnsafe(t *testing.T) {
	const ttl = `{"ttl":"1m"}`
	for _, test := range []struct {
		in          input
		want        params
		wantWarning string // empty if the request must fail
	}{
		{in: input{query: "tll=1"}},
		{in: input{query: "ttl=5%"}},
		{in: input{query: "ttl=1&ttl=2"}},
		{in: input{query: "locks=a"}},
		{in: input{query: "dry_run"}},
		{in: input{query: "at_least=1m"}},
		{in: input{headers: "Lockd-TTL: 1"}},
		{in: input{query: "slots=x", body: `{"shared":"x"}`}},

		{input{query: "tll=1", body: ttl}, params{TTL: "1m"}, "'tll' was ignored; did you mean ttl?"},
		{input{query: "ttl=2m", body: ttl}, params{TTL: "1m"}, "query parameter 'ttl': parameter ttl is repeated"},
		{input{query: "timeout=5&shared"}, params{Shared: true}, "did you mean ttl or wait?"},
		{input{query: "mode=read&reentrant"}, params{}, "did you mean shared?"},
		{input{query: "shared&slots=%22%FF&ttl=1m"}, params{TTL: "1m"}, "query parameter 'slots': invalid slots"},
		{input{query: "a=1;wait=2"}, params{}, "invalid URL encoding of wait"},
		{input{query: "id=50%"}, params{}, "invalid URL encoding of id"},
		{input{headers: "X-TTL: 1"}, params{}, "send ttl in the query string"},
		{input{headers: "Lockd-Wait: 1"}, params{}, "send wait in the query string"},
		{input{body: ttl, headers: "Lockd-TTL: 1"}, params{TTL: "1m"}, "send ttl in the query string"},
		{input{body: ttl, headers: "Content-Encoding: gzip"}, params{TTL: "1m"}, "not compressed"},
	} {
		got, warnings, err := test.in.decode(httpinput.StrictBody)
		switch {
		case test.wantWarning == "" && err == nil:
			t.Errorf("%q: got %+v, want an error", test.in, got)
		case test.wantWarning == "":
		case err != nil || !cmp.Equal(got, test.want) || !strings.Contains(warnings, test.wantWarning):
			t.Errorf("%q: got %+v, error %v, warnings %q; want %+v and %q",
				test.in, got, err, warnings, test.want, test.wantWarning)
		}
	}
}

func TestDuplicateKeysNeedReleasedEndpoint(t *testing.T) {
	for body, want := range map[string]params{
		`{"ttl":1,"TTL":2}`:             {TTL: "2"},
		`{"names":["a"],"names":["b"]}`: {Names: []string{"b"}},
	} {
		got, warnings, err := input{body: body}.decode(httpinput.StrictBody)
		if err != nil || !cmp.Equal(got, want) || !strings.Contains(warnings, "is repeated") {
			t.Errorf("%s: got %+v, error %v, warnings %q; want the last value and a warning", body, got, err, warnings)
		}
		if _, _, err := (input{body: body}).decode(httpinput.Strict); err == nil {
			t.Errorf("%s: got no error from a strict endpoint", body)
		}
	}
}

func TestDecodeWarnsAboutHarmlessInput(t *testing.T) {
	for in, want := range map[input]string{
		{query: "_=1700000000"}:             `299 lockd "unknown query parameter '_' was ignored"`,
		{query: "request_id=1&ts=2&sid=3"}:  "'sid'",
		{query: "%22%0D%0A%FF=1"}:           "'%22%0D%0A%FF'",
		{body: `{"color":"red"}`}:           "unknown field 'color'",
		{body: `{"color"`}:                  "body is invalid",
		{body: "{\"color\":\"\xff\"}"}:      "not valid UTF-8",
		{body: "{}}"}:                       "after the JSON value",
		{query: "note=50%"}:                 "'note'",
		{headers: "Lockd-Credential: x"}:    "Authorization: Bearer",
		{headers: "Lockd-Team: a"}:          "unknown header 'Lockd-Team'",
		{headers: "Idempotency-Key: a"}:     "use the parameter id",
		{headers: "Authorization: Token a"}: "Bearer CREDENTIAL",
	} {
		got, warnings, err := in.decode(httpinput.Lenient)
		if err != nil || !strings.Contains(warnings, want) || !cmp.Equal(got, params{}) {
			t.Errorf("%q: got %+v, error %v, warnings %q; want only the warning %q", in, got, err, warnings, want)
		}
		if _, _, err := in.decode(httpinput.Strict); err == nil && in.headers == "" {
			t.Errorf("%q: got no error from a strict endpoint", in)
		}
	}
}

func TestWarningsFitInProxyBuffer(t *testing.T) {
	var query strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&query, "%d%s&", i, strings.Repeat("%FF", 100))
	}
	_, warnings, err := input{query: query.String()}.decode(httpinput.Lenient)
	if err != nil || len(warnings) > 2048 || !strings.HasSuffix(warnings, `omitted"`) {
		t.Errorf("got error %v and %d bytes of warnings, want a truncated list of at most 2 KiB", err, len(warnings))
	}
}

func FuzzDecode(f *testing.F) {
	f.Add("ttl=1&x", `{"tokens":[{"name":"a"}],"names":"b"}`)
	f.Add("slots=%22%FF", "")
	f.Add("%", "\xff\xfe{\x00}\x00")
	f.Fuzz(func(t *testing.T, query, body string) {
		_, warnings, err := input{query: query, body: body}.decode(httpinput.Lenient)
		if _, ok := err.(*httpinput.Error); err != nil && !ok { //nolint:errorlint // the type is documented
			t.Errorf("got error %v of type %T, want *httpinput.Error", err, err)
		}
		if strings.ContainsFunc(warnings, func(r rune) bool { return r != '\n' && (r < ' ' || r > '~') }) {
			t.Errorf("got warnings %q, want printable ASCII", warnings)
		}
	})
}
