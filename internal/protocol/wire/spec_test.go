package wire_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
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

// TestSpecification checks that the generated tables and examples in the protocol specification are
// up to date. With REWRITE=1, it regenerates them. Descriptions come from source comments.
func TestSpecification(t *testing.T) {
	s := readSource(t)
	for _, part := range []struct {
		file, name string
		write      func(*strings.Builder)
	}{
		{protocolPage, "exchange", func(b *strings.Builder) { writeExchange(t, b) }},
		{protocolPage, "outcomes", func(b *strings.Builder) { s.writeCodes(b, 0, 99) }},
		{protocolPage, "failures", func(b *strings.Builder) { s.writeCodes(b, 100, 1<<16-1) }},
		{messagesPage, "values", s.writeEnums},
		{messagesPage, "connection", func(b *strings.Builder) { s.writeMessages(t, b, 0x01, 0x0f) }},
		{messagesPage, "requests", func(b *strings.Builder) { s.writeMessages(t, b, 0x10, 0x3f) }},
		{messagesPage, "responses", func(b *strings.Builder) { s.writeMessages(t, b, 0x80, 0xff) }},
		{messagesPage, "events", func(b *strings.Builder) { s.writeMessages(t, b, 0x40, 0x5f) }},
		{messagesPage, "nodes", func(b *strings.Builder) { s.writeMessages(t, b, 0x60, 0x7f) }},
		{messagesPage, "structs", s.writeStructs},
		{messagesPage, "metadata", func(b *strings.Builder) { s.writeFields(b, reflect.TypeFor[wire.Metadata]()) }},
		{messagesPage, "constants", writeLimits},
	} {
		var b strings.Builder
		part.write(&b)
		docgen.Check(t, part.file, part.name, b.String())
	}
}

// writeListing writes a Python source file as a Markdown code block.
// bytes.
func writeExchange(t *testing.T, b *strings.Builder) {
	const token, clock = 897648164864, 86_400 * time.Second
	ref := wire.Ref{ID: filledID(0xa1).Private(), Index: 1201}
	request := func(seq uint64) wire.Request {
		return wire.Request{Session: ref, Seq: seq, Acked: seq - 1, AckedWaits: []uint64{seq - 1}}
	}
	granted := wire.Outcome{
		Code:         wire.Granted,
		Token:        token,
		Floor:        token,
		PreviousHold: locktypes.HoldEnd{How: locktypes.Released, Token: token - 1},
	}
	b.WriteString("```\n")
	for i, m := range []wire.Message{
		&wire.Hello{Magic: wire.Magic, MinVersion: 1, MaxVersion: 1, Role: wire.RoleClient, Agent: "small/1"},
		examples()[1], // Welcome
		&wire.Open{ID: 1, Session: ref.ID, TTL: 15 * time.Second},
		&wire.Reply{ID: 1, Index: ref.Index, Clock: clock, Outcome: wire.Outcome{Code: wire.OK}},
		&wire.KeepAlive{Session: ref, Number: 1},
		&wire.KeepAliveResponse{Session: ref, Number: 1, Result: wire.Renewed, Index: 1201, Clock: clock},
		&wire.Acquire{
			ID: 2, Request: request(1), Names: []string{"jobs/nightly"}, Mode: locktypes.Exclusive, Wait: wire.Forever,
		},
		&wire.Reply{ID: 2, Index: 1202, Clock: clock, Outcome: wire.Outcome{Code: wire.Queued}},
		&wire.WaitOver{Session: ref, Seq: 1, Index: 1203, Clock: clock + time.Second, Outcome: granted},
		&wire.Release{ID: 3, Request: request(2), Name: "jobs/nightly", Token: token},
		&wire.Reply{
			ID: 3, Index: 1204, Clock: clock + 2*time.Second, Outcome: wire.Outcome{Code: wire.OK, Token: token},
		},
		&wire.Close{ID: 4, Session: ref},
		&wire.SessionEnded{Session: ref, EndReason: locktypes.Closed, Index: 1205, Clock: clock + 2*time.Second},
		&wire.Reply{ID: 4, Index: 1205, Clock: clock + 2*time.Second, Outcome: wire.Outcome{Code: wire.OK}},
	} {
		if i > 0 {
			b.WriteString("\n")
		}
		arrow := "→"
		if m.Type() == wire.TypeWelcome || m.Type() == wire.TypeKeepAliveResponse || m.Type() >= wire.TypeWaitOver {
			arrow = "←"
		}
		typ := reflect.ValueOf(m).Elem()
		fmt.Fprintf(b, "%s %s %s\n", arrow, typ.Type().Name(), formatValue(typ))
		for digits := range slices.Chunk(encodeFrame(t, m), 48) {
			fmt.Fprintf(b, "  %x\n", digits)
		}
	}
	b.WriteString("```\n")
}

// formatValue formats v on one line.
func formatValue(v reflect.Value) string {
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
			parts = append(parts, formatValue(f))
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, formatValue(v.Index(i)))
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

// source holds the comments and constants parsed from the protocol's source files.
type source struct {
	docs   map[string]string            // doc comments, by type name
	fields map[string]map[string]string // field descriptions, by type and field name
	consts []constant                   // typed constants, in source order
}

type constant struct{ typ, name, value, comment string }

func readSource(t *testing.T) *source {
	t.Helper()
	s := &source{docs: map[string]string{}, fields: map[string]map[string]string{}}
	var files []string
	// The messages also use types from packages locktypes and session.
	for _, dir := range []string{"../locktypes", "../../../session", "."} {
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
				s.addDecl(d)
			}
		}
	}
	return s
}

func (s *source) addDecl(d *ast.GenDecl) {
	for _, spec := range d.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			s.docs[spec.Name.Name] = commentText(d.Doc)
			if st, ok := spec.Type.(*ast.StructType); ok {
				s.fields[spec.Name.Name] = map[string]string{}
				for _, f := range st.Fields.List {
					for _, n := range f.Names {
						s.fields[spec.Name.Name][n.Name] = cellText(f.Doc, f.Comment)
					}
				}
			}
		case *ast.ValueSpec:
			typ, named := spec.Type.(*ast.Ident)
			if d.Tok != token.CONST || !named || len(spec.Values) != 1 {
				continue
			}
			if lit, ok := spec.Values[0].(*ast.BasicLit); ok {
				description := cellText(spec.Doc, spec.Comment)
				s.consts = append(s.consts, constant{typ.Name, spec.Names[0].Name, lit.Value, description})
			}
		default:
		}
	}
}

// commentText returns a comment as a single line.
func commentText(c *ast.CommentGroup) string { return strings.Join(strings.Fields(c.Text()), " ") }

// docSubject matches the start of a doc comment, such as "Wait is ".
var docSubject = regexp.MustCompile(`^\w+ (is|means that) `)

// cellText returns the table description of a field or constant. It uses the line comment if
// there is one, and otherwise the doc comment without its subject.
func cellText(doc, line *ast.CommentGroup) string {
	if line != nil {
		return commentText(line)
	}
	return strings.TrimSuffix(docSubject.ReplaceAllString(commentText(doc), ""), ".")
}

// writeMessages writes the description, field table and example of each message whose type is in
// the range [from, to].
func (s *source) writeMessages(t *testing.T, b *strings.Builder, from, to wire.Type) {
	all := examples()
	slices.SortFunc(all, func(x, y wire.Message) int { return int(x.Type()) - int(y.Type()) })
	for i, m := range slices.DeleteFunc(all, func(m wire.Message) bool { return m.Type() < from || m.Type() > to }) {
		if i > 0 {
			b.WriteString("\n")
		}
		typ := reflect.TypeOf(m).Elem()
		fmt.Fprintf(b, "### 0x%02x %s\n\n%s\n\n", uint8(m.Type()), typ.Name(), s.docs[typ.Name()])
		s.writeFields(b, typ)
		raw := encodeFrame(t, m)
		b.WriteString("\n```\n")
		writeHexLine(b, 0, raw[:4], "length: %d", len(raw)-4)
		writeHexLine(b, 0, raw[4:5], "type: %s", typ.Name())
		if rest := annotate(t, b, 0, typ, "", raw[5:]); len(rest) > 0 {
			t.Fatalf("%d trailing bytes in the example of %s", len(rest), typ.Name())
		}
		b.WriteString("```\n")
	}
}

// writeStructs writes the description and field table of each struct that is nested in a message.
func (s *source) writeStructs(b *strings.Builder) {
	var found []reflect.Type
	var visit func(reflect.Type)
	visit = func(typ reflect.Type) {
		switch {
		case typ.Kind() == reflect.Slice:
			visit(typ.Elem())
		case typ.Kind() == reflect.Struct && !slices.Contains(found, typ):
			found = append(found, typ)
			for f := range typ.Fields() {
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
	found = slices.DeleteFunc(found, func(typ reflect.Type) bool { // KeepAlive is also a message
		_, isMessage := reflect.TypeAssert[wire.Message](reflect.New(typ))
		return isMessage
	})
	slices.SortFunc(found, func(x, y reflect.Type) int { return strings.Compare(x.Name(), y.Name()) })
	for i, typ := range found {
		if i > 0 {
			b.WriteString("\n")
		}
		fmt.Fprintf(b, "### %s\n\n%s\n\n", typ.Name(), s.docs[typ.Name()])
		s.writeFields(b, typ)
	}
}

// writeFields writes the field table of a struct.
func (s *source) writeFields(b *strings.Builder, typ reflect.Type) {
	b.WriteString("| # | Field | Type | Description |\n|---|---|---|---|\n")
	for i := range typ.NumField() {
		f := typ.Field(i)
		description := s.fields[typ.Name()][f.Name]
		if description == "" {
			description = fmt.Sprintf("(%s.%s has no comment)", typ.Name(), f.Name)
		}
		value := describeType(f.Type, f.Tag.Get("wire"))
		if f.Tag.Get("optional") != "" {
			value += ", optional"
		}
		fmt.Fprintf(b, "| %d | %s | %s | %s |\n", i, snakeCase(f.Name), value, description)
	}
}

// describeType returns the specification's notation for a field type and its limits.
func describeType(typ reflect.Type, tag string) string {
	formatLimit := func(tag string) string {
		if exact, ok := strings.CutPrefix(tag, "="); ok {
			return "of " + exact
		}
		return "≤ " + tag
	}
	outerTag, elemTag, _ := strings.Cut(tag, ",")
	switch {
	case typ == reflect.TypeFor[time.Duration]():
		return "duration"
	case typ == reflect.TypeFor[wire.ID]():
		return "id"
	case typ == reflect.TypeFor[wire.TraceContext]():
		return "trace"
	case typ.PkgPath() != "":
		return typ.Name()
	case typ.Kind() == reflect.Uint32:
		return "uint < 2^32"
	case typ.Kind() == reflect.Uint64:
		return "uint"
	case typ.Kind() == reflect.String:
		return "string " + formatLimit(outerTag)
	case typ.Kind() == reflect.Slice && typ.Elem().Kind() == reflect.Uint8:
		return "bin " + formatLimit(outerTag)
	case typ.Kind() == reflect.Slice:
		return fmt.Sprintf("list %s of %s", formatLimit(outerTag), describeType(typ.Elem(), elemTag))
	default:
		return typ.Kind().String()
	}
}

// writeCodes writes the table of the codes in the range [from, to].
func (s *source) writeCodes(b *strings.Builder, from, to int) {
	b.WriteString("| Code | Name | Description | Client action |\n|---|---|---|---|\n")
	for _, c := range s.consts {
		var n int
		if _, err := fmt.Sscan(c.value, &n); c.typ != "Code" || err != nil || n < from || n > to {
			continue
		}
		fmt.Fprintf(b, "| %d | %v | %s | %v |\n", n, wire.Code(n), c.comment, wire.Code(n).RetryPolicy())
	}
}

// writeEnums writes the table of enumerated values.
func (s *source) writeEnums(b *strings.Builder) {
	b.WriteString("| Type | Value | Name | Description |\n|---|---|---|---|\n")
	for _, enum := range []struct {
		typ    reflect.Type
		prefix string // removed from the names of the constants
	}{
		{reflect.TypeFor[wire.Role](), "Role"},
		{reflect.TypeFor[locktypes.Mode](), ""},
		{reflect.TypeFor[wire.KeepAliveResult](), ""},
		{reflect.TypeFor[locktypes.Validity](), ""},
		{reflect.TypeFor[locktypes.EndReason](), ""},
		{reflect.TypeFor[locktypes.Obstacle](), "Obstacle"},
		{reflect.TypeFor[locktypes.EventKind](), ""},
		{reflect.TypeFor[wire.ResyncReason](), "Resync"},
	} {
		label := enum.typ.Name()
		for _, c := range s.consts {
			if c.typ != enum.typ.Name() {
				continue
			}
			name := strings.ReplaceAll(snakeCase(strings.TrimPrefix(c.name, enum.prefix)), "_", " ")
			fmt.Fprintf(b, "| %s | %s | %s | %s |\n", label, c.value, name, c.comment)
			label = ""
		}
	}
}

// writeLimits writes the table of fixed protocol limits.
func writeLimits(b *strings.Builder) {
	b.WriteString("| Limit | Maximum |\n|---|---|\n")
	for _, c := range []struct {
		name  string
		value int
	}{
		{"frame length", wire.MaxFrameSize},
		{"frame length before Welcome", wire.MaxHelloSize},
		{"difference between seq and acked", wire.MaxWindow},
		{"entries in acked_waits", fieldLimit[wire.Request]("AckedWaits")},
		{"names per Acquire", fieldLimit[wire.Acquire]("Names")},
		{"tokens per CheckTokens", wire.MaxTokens},
		{"list entries per response", wire.MaxEntries},
		{"metadata size in bytes", wire.MaxMetadata},
		{"keepalives per Digest", wire.MaxDigestKeepAlives},
		{"commands per Forward", wire.MaxForwardCommands},
		{"command size in bytes", wire.MaxCommandSize},
	} {
		fmt.Fprintf(b, "| %s | %d |\n", c.name, c.value)
	}
}

func fieldLimit[T any](field string) int {
	f, ok := reflect.TypeFor[T]().FieldByName(field)
	if !ok {
		panic(field)
	}
	return parseLimits(f.Tag.Get("wire"))[0]
}

// TestConstantsMatchFieldLimits checks that the exported limits agree with the struct tags.
func TestConstantsMatchFieldLimits(t *testing.T) {
	for _, c := range []struct{ constant, field int }{
		{wire.MaxTokens, fieldLimit[wire.CheckTokens]("Tokens")},
		{wire.MaxTokens, fieldLimit[wire.TokensReply]("Checks")},
		{wire.MaxEntries, fieldLimit[wire.ListReply]("Locks")},
		{wire.MaxEntries, fieldLimit[wire.SessionReply]("Sessions")},
		{wire.MaxEntries, fieldLimit[wire.Lock]("Holders")},
		{wire.MaxEntries, fieldLimit[wire.Lock]("Waiters")},
		{wire.MaxMetadata, fieldLimit[wire.Acquire]("Metadata")},
		{wire.MaxDigestKeepAlives, fieldLimit[wire.Digest]("KeepAlives")},
		{wire.MaxDigestKeepAlives, fieldLimit[wire.DigestResponse]("Confirmations")},
		{wire.MaxForwardCommands, fieldLimit[wire.Forward]("Commands")},
		{wire.MaxForwardCommands, fieldLimit[wire.Forwarded]("Results")},
		{wire.MaxCommandSize, fieldLimit[wire.Command]("Data")},
	} {
		if c.constant != c.field {
			t.Errorf("constant is %d, but the field limit is %d", c.constant, c.field)
		}
	}
}
