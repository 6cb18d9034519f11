package resp_test

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

func TestAppend(t *testing.T) {
	for _, test := range []struct {
		value        resp.Value
		resp2, resp3 string
	}{
		{resp.Value{}, "$-1\r\n", "_\r\n"},
		{resp.Value{Kind: resp.NullArray}, "*-1\r\n", "_\r\n"},
		{resp.NewStatus("OK\r\n+OK"), "+OK  +OK\r\n", "+OK  +OK\r\n"},
		{resp.NewError("ERR a\nb"), "-ERR a b\r\n", "-ERR a b\r\n"},
		{resp.NewInteger(-7), ":-7\r\n", ":-7\r\n"},
		{resp.NewBulk("a\r\n"), "$3\r\na\r\n\r\n", "$3\r\na\r\n\r\n"},
		{resp.NewVerbatim("a"), "$1\r\na\r\n", "=5\r\ntxt:a\r\n"},
		{resp.NewArray(resp.NewArray(), resp.Value{}), "*2\r\n*0\r\n$-1\r\n", "*2\r\n*0\r\n_\r\n"},
		{resp.NewMap(resp.NewInteger(1), resp.NewInteger(2)), "*2\r\n:1\r\n:2\r\n", "%1\r\n:1\r\n:2\r\n"},
	} {
		for version, want := range map[int]string{2: test.resp2, 3: test.resp3} {
			if got := string(resp.Append(nil, test.value, version)); got != want {
				t.Errorf("RESP%d encoding of %+v = %q, want %q", version, test.value, got, want)
			}
		}
	}
}

// readAll returns the commands in r and the error that follows them.
func readAll(r io.Reader, limits resp.Limits) (commands [][]string, err error) {
	for reader := resp.NewReader(r); ; {
		args, err := reader.ReadCommand(limits)
		if err != nil {
			return commands, err
		}
		commands = append(commands, args)
	}
}

func TestReadCommand(t *testing.T) {
	long := strings.Repeat("x", 5000)
	for input, want := range map[string][][]string{
		"*2\r\n$3\r\nGET\r\n$0\r\n\r\n*1\r\n$2\r\n\r\n\r\n": {{"GET", ""}, {"\r\n"}},
		"*0\r\n*-1\r\n\r\n \n":                              {nil, nil, nil, nil},
		"*1\r\n$5000\r\n" + long + "\r\n":                   {{long}},
		"GET  a\r\n\tPING\n" + long + "\n":                  {{"GET", "a"}, {"PING"}, {long}},
		`"a b\x41\n\"\xzz" 'c\'\n' d"e f" ""` + "\n":        {{"a bA\n\"xzz", `c'\n`, "de f", ""}},
	} {
		got, err := readAll(strings.NewReader(input), resp.Limits{Arguments: 4, Bytes: 5000})
		if diff := cmp.Diff(want, got); diff != "" || !errors.Is(err, io.EOF) {
			t.Errorf("input %.40q: error %v, want EOF; commands (-want +got):\n%s", input, err, diff)
		}
	}
}

// The inputs end where they become invalid, so a reader that waited for more would report EOF.
func TestInvalidInputIsRejectedImmediately(t *testing.T) {
	for input, want := range map[string]string{
		"*x\r\n":                       "invalid multibulk length",
		"*1\n":                         "invalid multibulk length",
		"*99999999999999999999\r\n":    "invalid multibulk length",
		"*" + strings.Repeat("0", 33):  "invalid multibulk length",
		"*4\r\n":                       "command has too many arguments (maximum 3)",
		"*1\r\n:":                      "expected '$', got ':'",
		"*1\r\n$-1\r\n":                "invalid bulk length",
		"*1\r\n$11\r\n":                "command is too large (maximum 10 bytes)",
		"*2\r\n$6\r\nabcdef\r\n$5\r\n": "command is too large (maximum 10 bytes)",
		"*1\r\n$1\r\nabc":              "bulk string is longer than its announced length",
		"a b c d\n":                    "command has too many arguments (maximum 3)",
		"abcdefghijk":                  "too big inline request (maximum 10 bytes)",
		"\"a\n":                        "unbalanced quotes in request",
		"'a'b\n":                       "unbalanced quotes in request",
	} {
		_, err := readAll(strings.NewReader(input), resp.Limits{Arguments: 3, Bytes: 10})
		if !errors.Is(err, resp.ProtocolError(want)) {
			t.Errorf("input %q: got error %v, want %q", input, err, want)
		}
	}
}

// FuzzReadCommand checks that commands respect the limits, do not depend on how the input is split
// into reads, and are unchanged by encoding and decoding.
func FuzzReadCommand(f *testing.F) {
	f.Add([]byte("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n*0\r\n*1\r\n$99\r\n"))
	f.Add([]byte("SET k \"a\\x00\\n\" 'b\\''\r\nPING\n\"\\"))
	f.Fuzz(func(t *testing.T, input []byte) {
		limits := resp.Limits{Arguments: 8, Bytes: 64}
		commands, err := readAll(bytes.NewReader(input), limits)
		split, splitErr := readAll(iotest.OneByteReader(bytes.NewReader(input)), limits)
		if !cmp.Equal(commands, split) || !errors.Is(err, splitErr) {
			t.Fatalf("got %q, %v from one read, but %q, %v from single bytes", commands, err, split, splitErr)
		}
		var encoded []byte
		for _, args := range commands {
			if len(args) > limits.Arguments || len(strings.Join(args, "")) > limits.Bytes {
				t.Fatalf("command %q exceeds the limits", args)
			}
			array := resp.NewArray()
			for _, arg := range args {
				array.Elems = append(array.Elems, resp.NewBulk(arg))
			}
			encoded = resp.Append(encoded, array, 2)
		}
		again, _ := readAll(bytes.NewReader(encoded), limits)
		if diff := cmp.Diff(commands, again, cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("commands changed by encoding (-before +after):\n%s", diff)
		}
	})
}
