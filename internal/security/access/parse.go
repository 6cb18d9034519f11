package access

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

const nameMax = 64 // bytes of the name of an identity

// written is a file as people write it.
type written struct {
	Identities map[string]writtenIdentity `yaml:"identities"`
	Anonymous  writtenIdentity            `yaml:"anonymous"`
}

type writtenIdentity struct {
	Credentials  several[yaml.Node]            `yaml:"credentials"`
	Certificates several[yaml.Node]            `yaml:"certificates"`
	May          several[map[string]yaml.Node] `yaml:"may"`
	AtMost       map[string]yaml.Node          `yaml:"at_most"`
}

// several is a list, or the only one of it without brackets.
type several[T any] []T

// UnmarshalYAML implements yaml.Unmarshaler.
func (s *several[T]) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.SequenceNode {
		return n.Decode((*[]T)(s))
	}
	*s = make([]T, 1)
	return n.Decode(&(*s)[0])
}

// meant returns what a node stands for: an alias as "*team" has the name of its anchor as its value.
func meant(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// explained puts errors of the YAML library into words for who writes a file.
var explained = strings.NewReplacer(
	"yaml: unmarshal errors:\n  ", "", "\n  line", "\nline", "yaml: ", "",
	"found character that cannot start any token", "a character that cannot begin anything, as a tab: indent with blanks",
	"did not find expected alphabetic or numeric character", `a * without quotes names an anchor; all locks are meant by ""`,
	"type access.writtenIdentity", "an identity, which has credentials, certificates, may and at_most",
	"type access.written", "the file, which has identities and anonymous",
	"map[string]access.writtenIdentity", "identities with their names",
	"access.writtenIdentity", "an identity, which has credentials, certificates, may and at_most",
	"access.written", "the file, which has identities and anonymous",
	"map[string]yaml.Node", `a right, as "hold: billing/", or a quota, as "holds: 100"`,
)

// Parse reads rules. An error names every line that is wrong.
func Parse(text []byte) (*Rules, error) {
	var w written
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&w); err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.New(explained.Replace(err.Error()))
	}
	var more yaml.Node
	switch err := decoder.Decode(&more); {
	case errors.Is(err, io.EOF):
	case err != nil:
		return nil, err
	case more.Content[0].Tag != "!!null":
		return nil, fmt.Errorf("line %d: a second document begins after the line ---: put all rules into one", more.Content[0].Line)
	}
	sum := sha256.Sum256(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")))
	p := parser{rules: &Rules{
		identities: make(map[string]*Identity), names: make(map[string]*Identity), sum: hex.EncodeToString(sum[:6]),
	}}
	for _, name := range slices.Sorted(maps.Keys(w.Identities)) {
		if name == Anonymous {
			p.wrong(0, "%q stands beside the identities, not among them", Anonymous)
			continue
		}
		if name == "" || len(name) > nameMax || strings.ContainsFunc(name, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }) {
			p.wrong(0, "identity %q: a name has 1 to %d bytes and no blanks", name, nameMax)
		}
		p.identity(name, w.Identities[name])
	}
	if len(w.Anonymous.Credentials)+len(w.Anonymous.Certificates) > 0 {
		p.wrong(0, "%s has neither credentials nor certificates", Anonymous)
	}
	p.identity(Anonymous, w.Anonymous)
	if len(p.errs) > 0 {
		return nil, errors.Join(p.errs...)
	}
	return p.rules, nil
}

type parser struct {
	rules *Rules
	errs  []error
}

func (p *parser) wrong(line int, format string, args ...any) {
	err := fmt.Errorf(format, args...)
	if line > 0 {
		err = fmt.Errorf("line %d: %w", line, err)
	}
	p.errs = append(p.errs, err)
}

func (p *parser) identity(name string, w writtenIdentity) {
	who := &Identity{Name: name}
	p.rules.identities[name] = who
	for i := range w.Credentials {
		c := meant(&w.Credentials[i])
		hash, err := parseHash(c.Value)
		if err != nil {
			p.wrong(c.Line, "a credential of %q: %w", name, err)
			continue
		}
		if other := slices.IndexFunc(p.rules.hashes, func(h hashed) bool { return h.hash == hash }); other >= 0 {
			p.wrong(c.Line, "%q and %q have the same credential", p.rules.hashes[other].of.Name, name)
		}
		p.rules.hashes = append(p.rules.hashes, hashed{hash, who})
	}
	for i := range w.Certificates {
		c := meant(&w.Certificates[i])
		certified := strings.ToLower(strings.TrimSpace(c.Value))
		if certified == "" || c.Tag == "!!null" {
			p.wrong(c.Line, "an empty name of a certificate")
		} else if other := p.rules.names[certified]; other != nil {
			p.wrong(c.Line, "%q and %q have the same certificate name %q", other.Name, name, certified)
		}
		p.rules.names[certified] = who
	}
	for _, may := range w.May {
		for _, verb := range slices.Sorted(maps.Keys(may)) {
			value := may[verb]
			p.grant(who, Verb(strings.ToLower(verb)), meant(&value))
		}
	}
	for _, of := range slices.Sorted(maps.Keys(w.AtMost)) {
		value := w.AtMost[of]
		p.quota(&who.AtMost, of, meant(&value))
	}
}

func (p *parser) quota(q *Quota, of string, value *yaml.Node) {
	to := map[string]*uint32{
		"sessions": &q.Sessions, "holds": &q.Holds, "waits": &q.Waits, "requests_per_second": &q.Requests, "connections": &q.Connections,
	}[strings.ToLower(of)]
	if to == nil {
		p.wrong(value.Line, "%q is none of sessions, holds, waits, requests_per_second and connections", of)
	} else if err := value.Decode(to); err != nil || *to == 0 {
		p.wrong(value.Line, "at most %q %s: that is no number from 1 to 4294967295; leave it out if there is no limit", value.Value, of)
	}
}

// grant takes one verb with the prefix, or the list of prefixes, that it is about.
func (p *parser) grant(who *Identity, verb Verb, value *yaml.Node) {
	switch {
	case !verb.Known():
		p.wrong(value.Line, "%q is none of see, watch, hold, break and admin", string(verb))
	case verb == Admin:
		yes := false
		if err := value.Decode(&yes); err != nil {
			p.wrong(value.Line, "admin is true or false, and about no lock")
		} else if yes {
			who.grants = append(who.grants, Grant{Verb: Admin, Line: value.Line})
		}
	case value.Kind == yaml.SequenceNode:
		for _, one := range value.Content {
			p.prefix(who, verb, meant(one))
		}
	default:
		p.prefix(who, verb, value)
	}
}

func (p *parser) prefix(who *Identity, verb Verb, value *yaml.Node) {
	switch {
	case value.Kind != yaml.ScalarNode || value.Tag == "!!null" || value.Tag == "!!bool":
		p.wrong(value.Line, `%s wants what names of locks begin with, as "billing/"; "" means all locks`, verb)
	case strings.HasSuffix(value.Value, "*"):
		p.wrong(value.Line, "%s: %q ends with a wildcard; all names that begin so are meant anyway: write %q", verb, value.Value, strings.TrimRight(value.Value, "*"))
	default:
		who.grants = append(who.grants, Grant{Verb: verb, Prefix: value.Value, Line: value.Line})
	}
}
