package wire_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/docgen"
)

const (
	protocolPage = "../../../client/README.md"
	messagesPage = "../../../client/messages.md"
)

// TestSpecification compares the tables and the byte examples of the protocol's pages with the code, and writes them with REWRITE=1. The
// columns of meaning are the comments of the fields.
func TestSpecification(t *testing.T) {
	s := readSource(t)
	for _, part := range []struct {
		file, name string
		write      func(*strings.Builder)
	}{
		{protocolPage, "exchange", func(b *strings.Builder) { exchange(t, b) }},
		{protocolPage, "small client", func(b *strings.Builder) { program(t, b, "../../../client/python/small.py") }},
		{protocolPage, "outcomes", func(b *strings.Builder) { s.codes(b, 0, 99) }},
		{protocolPage, "failures", func(b *strings.Builder) { s.codes(b, 100, 1<<16-1) }},
		{messagesPage, "values", s.values},
		{messagesPage, "connection", func(b *strings.Builder) { s.messages(t, b, 0x01, 0x0f) }},
		{messagesPage, "requests", func(b *strings.Builder) { s.messages(t, b, 0x10, 0x3f) }},
		{messagesPage, "replies", func(b *strings.Builder) { s.messages(t, b, 0x80, 0xff) }},
		{messagesPage, "pushes", func(b *strings.Builder) { s.messages(t, b, 0x40, 0x5f) }},
		{messagesPage, "nodes", func(b *strings.Builder) { s.messages(t, b, 0x60, 0x7f) }},
		{messagesPage, "structs", s.structs},
		{messagesPage, "metadata", func(b *strings.Builder) { s.table(b, reflect.TypeFor[wire.Metadata]()) }},
		{messagesPage, "constants", constants},
	} {
		var b strings.Builder
		part.write(&b)
		docgen.Check(t, part.file, part.name, b.String())
	}
}

// program shows a program as it is.
func program(t *testing.T, b *strings.Builder, file string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintf(b, "```python\n%s```\n", text)
}

// exchange writes what a small client and a node say to each other, as values and as bytes.
func exchange(t *testing.T, b *strings.Builder) {
	const token, clock = 897648164864, 86_400 * time.Second
	life := wire.Life{ID: idOf(0xa1).Private(), Index: 1201}
	request := func(seq uint64) wire.Request {
		return wire.Request{Life: life, Seq: seq, Acked: seq - 1, Seen: []uint64{seq - 1}}
	}
	granted := wire.Outcome{Code: wire.Granted, Token: token, Floor: token, Previous: locktypes.Ending{How: locktypes.Released, Token: token - 1}}
	b.WriteString("```\n")
	for i, m := range []wire.Message{
		&wire.Hello{Magic: wire.Magic, VersionMin: 1, VersionMax: 1, Role: wire.RoleClient, Agent: "small/1"},
		examples()[1], // Welcome
		&wire.Open{ID: 1, Session: life.ID, TTL: 15 * time.Second},
		&wire.Reply{ID: 1, Index: life.Index, Clock: clock, Outcome: wire.Outcome{Code: wire.OK}},
		&wire.KeepAlive{Life: life, Number: 1},
		&wire.KeepAliveAnswer{Life: life, Number: 1, Verdict: wire.Renewed, Index: 1201, Clock: clock},
		&wire.Acquire{ID: 2, Request: request(1), Names: []string{"jobs/nightly"}, Mode: locktypes.Exclusive, Wait: wire.Forever},
		&wire.Reply{ID: 2, Index: 1202, Clock: clock, Outcome: wire.Outcome{Code: wire.Queued}},
		&wire.WaitOver{Life: life, Seq: 1, Index: 1203, Clock: clock + time.Second, Outcome: granted},
		&wire.Release{ID: 3, Request: request(2), Name: "jobs/nightly", Token: token},
		&wire.Reply{ID: 3, Index: 1204, Clock: clock + 2*time.Second, Outcome: wire.Outcome{Code: wire.OK, Token: token}},
		&wire.Close{ID: 4, Life: life},
		&wire.SessionEnded{Life: life, How: locktypes.Closed, Index: 1205, Clock: clock + 2*time.Second},
		&wire.Reply{ID: 4, Index: 1205, Clock: clock + 2*time.Second, Outcome: wire.Outcome{Code: wire.OK}},
	} {
		if i > 0 {
			b.WriteString("\n")
		}
		arrow := "→"
		if m.Type() == wire.TypeWelcome || m.Type() == wire.TypeKeepAliveAnswer || m.Type() >= wire.TypeWaitOver {
			arrow = "←"
		}
		of := reflect.ValueOf(m).Elem()
		fmt.Fprintf(b, "%s %s %s\n", arrow, of.Type().Name(), notation(of))
		for digits := range slices.Chunk(frame(t, m), 48) {
			fmt.Fprintf(b, "  %x\n", digits)
		}
	}
	b.WriteString("```\n")
}

// notation writes a value in one line.
func notation(v reflect.Value) string {
	if id, ok := reflect.TypeAssert[wire.ID](v); ok {
		return fmt.Sprintf("%x…%x", id[:4], id[len(id)-1:])
	}
	var parts []string
	switch {
	case v.Kind() == reflect.Slice && v.IsNil():
		return "nil"
	case v.Kind() == reflect.String:
		return fmt.Sprintf("%q", v.String())
	case v.Kind() == reflect.Struct:
		for _, f := range v.Fields() {
			parts = append(parts, notation(f))
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, notation(v.Index(i)))
		}
	case v.CanInt():
		return fmt.Sprint(v.Int())
	case v.CanUint():
		return fmt.Sprint(v.Uint())
	default:
		return fmt.Sprint(v.Bool())
	}
	return "[" + strings.Join(parts, ", ") + "]"
}

// source is what the comments of the package say.
type source struct {
	docs   map[string]string            // of types
	fields map[string]map[string]string // of structs, by the name of the field
	consts []constant                   // in the order of the source
}

type constant struct{ typ, name, value, comment string }

func readSource(t *testing.T) *source {
	t.Helper()
	s := &source{docs: map[string]string{}, fields: map[string]map[string]string{}}
	var files []string
	for _, dir := range []string{"../locktypes", "../../../session", "."} { // where the values are defined that others use too
		found, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, found...)
	}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			if d, ok := d.(*ast.GenDecl); ok {
				s.read(d)
			}
		}
	}
	return s
}

func (s *source) read(d *ast.GenDecl) {
	for _, spec := range d.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			s.docs[spec.Name.Name] = strings.Join(strings.Fields(d.Doc.Text()), " ")
			if st, ok := spec.Type.(*ast.StructType); ok {
				s.fields[spec.Name.Name] = map[string]string{}
				for _, f := range st.Fields.List {
					for _, n := range f.Names {
						s.fields[spec.Name.Name][n.Name] = strings.TrimSpace(f.Comment.Text())
					}
				}
			}
		case *ast.ValueSpec:
			typ, named := spec.Type.(*ast.Ident)
			if d.Tok != token.CONST || !named || len(spec.Values) != 1 {
				continue
			}
			if lit, ok := spec.Values[0].(*ast.BasicLit); ok {
				s.consts = append(s.consts, constant{typ.Name, spec.Names[0].Name, lit.Value, strings.TrimSpace(spec.Comment.Text())})
			}
		default:
		}
	}
}

// messages writes the messages of a range of types: what they mean, their fields, the bytes of an example.
func (s *source) messages(t *testing.T, b *strings.Builder, from, to wire.Type) {
	all := examples()
	slices.SortFunc(all, func(x, y wire.Message) int { return int(x.Type()) - int(y.Type()) })
	for i, m := range slices.DeleteFunc(all, func(m wire.Message) bool { return m.Type() < from || m.Type() > to }) {
		if i > 0 {
			b.WriteString("\n")
		}
		of := reflect.TypeOf(m).Elem()
		fmt.Fprintf(b, "### 0x%02x %s\n\n%s\n\n", uint8(m.Type()), of.Name(), s.docs[of.Name()])
		s.table(b, of)
		raw := frame(t, m)
		b.WriteString("\n```\n")
		line(b, 0, raw[:4], "length: %d", len(raw)-4)
		line(b, 0, raw[4:5], "type: %s", of.Name())
		if rest := explain(t, b, 0, of, "", raw[5:]); len(rest) > 0 {
			t.Fatalf("%d bytes of %s are not explained", len(rest), of.Name())
		}
		b.WriteString("```\n")
	}
}

// structs writes the structs that messages contain.
func (s *source) structs(b *strings.Builder) {
	var found []reflect.Type
	var visit func(reflect.Type)
	visit = func(of reflect.Type) {
		switch {
		case of.Kind() == reflect.Slice:
			visit(of.Elem())
		case of.Kind() == reflect.Struct && !slices.Contains(found, of):
			found = append(found, of)
			for f := range of.Fields() {
				visit(f.Type)
			}
		default:
		}
	}
	for _, m := range examples() {
		for f := range reflect.TypeOf(m).Elem().Fields() {
			visit(f.Type)
		}
	}
	found = slices.DeleteFunc(found, func(of reflect.Type) bool { // KeepAlive is a message too
		_, is := reflect.TypeAssert[wire.Message](reflect.New(of))
		return is
	})
	slices.SortFunc(found, func(x, y reflect.Type) int { return strings.Compare(x.Name(), y.Name()) })
	for i, of := range found {
		if i > 0 {
			b.WriteString("\n")
		}
		fmt.Fprintf(b, "### %s\n\n%s\n\n", of.Name(), s.docs[of.Name()])
		s.table(b, of)
	}
}

// table writes the fields of a struct.
func (s *source) table(b *strings.Builder, of reflect.Type) {
	b.WriteString("| # | field | value | meaning |\n|---|---|---|---|\n")
	for i := range of.NumField() {
		f := of.Field(i)
		meaning := s.fields[of.Name()][f.Name]
		if meaning == "" {
			meaning = fmt.Sprintf("(%s.%s has no comment)", of.Name(), f.Name)
		}
		value := valueOf(f.Type, f.Tag.Get("wire"))
		if f.Tag.Get("optional") != "" {
			value += ", optional"
		}
		fmt.Fprintf(b, "| %d | %s | %s | %s |\n", i, snake(f.Name), value, meaning)
	}
}

// valueOf describes what a field may carry.
func valueOf(of reflect.Type, tag string) string {
	atMost := func(tag string) string {
		if exact, ok := strings.CutPrefix(tag, "="); ok {
			return "of " + exact
		}
		return "≤ " + tag
	}
	own, elem, _ := strings.Cut(tag, ",")
	switch {
	case of == reflect.TypeFor[time.Duration]():
		return "duration"
	case of == reflect.TypeFor[wire.ID]():
		return "id"
	case of == reflect.TypeFor[wire.TraceContext]():
		return "trace"
	case of.PkgPath() != "":
		return of.Name()
	case of.Kind() == reflect.Uint32:
		return "uint < 2^32"
	case of.Kind() == reflect.Uint64:
		return "uint"
	case of.Kind() == reflect.String:
		return "string " + atMost(own)
	case of.Kind() == reflect.Slice && of.Elem().Kind() == reflect.Uint8:
		return "bin " + atMost(own)
	case of.Kind() == reflect.Slice:
		return fmt.Sprintf("list %s of %s", atMost(own), valueOf(of.Elem(), elem))
	default:
		return of.Kind().String()
	}
}

// codes writes the codes of a range.
func (s *source) codes(b *strings.Builder, from, to int) {
	b.WriteString("| code | name | meaning | what to do |\n|---|---|---|---|\n")
	for _, c := range s.consts {
		var n int
		if _, err := fmt.Sscan(c.value, &n); c.typ != "Code" || err != nil || n < from || n > to {
			continue
		}
		fmt.Fprintf(b, "| %d | %v | %s | %v |\n", n, wire.Code(n), c.comment, wire.Code(n).Advice())
	}
}

// values writes the numbers that stand for something.
func (s *source) values(b *strings.Builder) {
	b.WriteString("| type | values |\n|---|---|\n")
	for _, typ := range []string{"Role", "Mode", "Verdict", "Validity", "How", "Obstacle", "EventKind", "ResyncReason"} {
		var all []string
		for _, c := range s.consts {
			if c.typ == typ {
				text := c.value + " " + strings.ReplaceAll(snake(strings.TrimPrefix(c.name, "Role")), "_", " ")
				if c.comment != "" {
					text += " (" + c.comment + ")"
				}
				all = append(all, text)
			}
		}
		fmt.Fprintf(b, "| %s | %s |\n", typ, strings.Join(all, "; "))
	}
}

// constants writes the limits of what is read or sent in one piece.
func constants(b *strings.Builder) {
	b.WriteString("| limit | value |\n|---|---|\n")
	for _, c := range []struct {
		what  string
		value int
	}{
		{"length of a frame", wire.FrameMax},
		{"length of a frame before Welcome", wire.HelloMax},
		{"how far seq may be above acked", wire.WindowMax},
		{"waits named as seen in one request", limitOf[wire.Request]("Seen")},
		{"names of one Acquire", limitOf[wire.Acquire]("Names")},
		{"tokens of one CheckTokens", wire.TokensMax},
		{"entries of one reply", wire.MostMax},
		{"bytes of metadata", wire.MetadataMax},
		{"KeepAlives of one Digest", wire.DigestMax},
		{"commands of one Forward", wire.ForwardMax},
		{"bytes of one Command", wire.CommandMax},
	} {
		fmt.Fprintf(b, "| %s | %d |\n", c.what, c.value)
	}
}

func limitOf[T any](field string) int {
	f, ok := reflect.TypeFor[T]().FieldByName(field)
	if !ok {
		panic(field)
	}
	return limits(f.Tag.Get("wire"))[0]
}

// TestConstantsAreTheLimits compares the constants with the limits of the fields that they are said to be.
func TestConstantsAreTheLimits(t *testing.T) {
	for _, c := range []struct{ constant, field int }{
		{wire.TokensMax, limitOf[wire.CheckTokens]("Tokens")},
		{wire.TokensMax, limitOf[wire.TokensReply]("Checks")},
		{wire.MostMax, limitOf[wire.ListReply]("Locks")},
		{wire.MostMax, limitOf[wire.SessionReply]("Sessions")},
		{wire.MostMax, limitOf[wire.Lock]("Holders")},
		{wire.MostMax, limitOf[wire.Lock]("Waiters")},
		{wire.MetadataMax, limitOf[wire.Acquire]("Metadata")},
		{wire.DigestMax, limitOf[wire.Digest]("KeepAlives")},
		{wire.DigestMax, limitOf[wire.DigestAnswer]("Confirmations")},
		{wire.ForwardMax, limitOf[wire.Forward]("Commands")},
		{wire.ForwardMax, limitOf[wire.Forwarded]("Results")},
		{wire.CommandMax, limitOf[wire.Command]("Data")},
	} {
		if c.constant != c.field {
			t.Errorf("a constant says %d, its field %d", c.constant, c.field)
		}
	}
}
