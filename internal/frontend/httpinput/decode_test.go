package httpinput_test

import (
	"encoding/binary"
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

func (in input) decode() (got params, err error) {
	r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(in.body))
	r.URL.RawQuery = in.query
	for line := range strings.SplitSeq(in.headers, "|") {
		if name, value, ok := strings.Cut(line, ": "); ok {
			r.Header.Set(name, value)
		}
	}
	err = httpinput.Decode(httptest.NewRecorder(), r, &got)
	return got, err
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
		{"", object, asJSON + "|Authorization: Basic YTpi|X-Request-Id: 1|Priority: u=1|Content-Encoding: identity"},
		{"", "\ufeff" + object + "\r\n", asJSON},
		{"", encodeUTF16("\ufeff"+object+"\r\n", binary.LittleEndian), asJSON},
		{"", encodeUTF16("\ufeff"+object, binary.BigEndian), asJSON},
		{"", encodeUTF16("\ufeff"+form+"\r\n", binary.LittleEndian), asForm},
		{"", `{"TTL":"10m","shared":"Yes","slots":"3","heldBy":"Zoë","wait":null}`, asJSON},
		{"", form + "\n", asForm},
		{form, "", ""},
		{form, "null", asJSON},
		{form, " \n", "Content-Type: application/xml"},
		{form, `{"ttl":null}`, asJSON},
		{form + "&slots=3", object, asJSON},
		{"TTL=10m&shared&&held-by=Zo%C3%AB", `{"slots":3}`, asJSON},
	} {
		got, err := in.decode()
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Errorf("%q: got error %v, diff:\n%s", in, err, diff)
		}
	}
}

func TestDecodeLists(t *testing.T) {
	for in, want := range map[input]params{
		{query: "names=a,b&names[]=c"}: {Names: []string{"a,b", "c"}},
		{body: `{"names":"a"}`}:        {Names: []string{"a"}},
		{body: `{"tokens":[{"name":"a","Token":"18446744073709551615"}]}`}: {
			Tokens: []namedToken{{"a", 1<<64 - 1}},
		},
	} {
		got, err := in.decode()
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
		{headers: "Idempotency-Key: a"}:                     "send id in the query string",
		{headers: "Lockd-Team: a"}:                          `unknown header "Lockd-Team"`,
		{headers: "Lockd-Credential: a"}:                    "Authorization: Bearer",
		{query: "_=1700000000"}:                             `unknown query parameter "_"`,
		{query: "%22%0D%0A%FF=1"}:                           `"\"\r\n\xff"`,
		{query: "names=a?ttl=1"}:                            "second question mark",
		{body: `{"names":["a"],"names":["b"]}`}:             "names is repeated",
		{body: "{}}"}:                                       "unexpected data",
		{body: "id=Zo\xeb"}:                                 "not valid UTF-8",
		{body: encodeUTF16("{}", binary.LittleEndian)}:      "UTF-16 with a byte order mark",
		{body: encodeUTF16("ttl=1", binary.BigEndian)}:      "UTF-16 with a byte order mark",
	} {
		if _, err := in.decode(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got error %v, want %q", in, err, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add("ttl=1&x", `{"tokens":[{"name":"a"}],"names":"b"}`)
	f.Add("slots=%22%FF", "")
	f.Add("%", "\xff\xfe{\x00}\x00")
	f.Fuzz(func(t *testing.T, query, body string) {
		_, err := input{query: query, body: body}.decode()
		if _, ok := err.(*httpinput.Error); err != nil && !ok { //nolint:errorlint // the type is documented
			t.Errorf("got error %v of type %T, want *httpinput.Error", err, err)
		}
	})
}
