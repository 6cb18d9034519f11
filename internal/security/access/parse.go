package access

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const maxNameLen = 64 // maximum length of an identity name in bytes

// fileSpec is the YAML structure of a rules file.
type fileSpec struct {
	Identities map[string]identitySpec `yaml:"identities"`
	Anonymous  identitySpec            `yaml:"anonymous"`
}

type identitySpec struct {
	Credentials  oneOrMany[yaml.Node]            `yaml:"credentials"`
	Certificates oneOrMany[yaml.Node]            `yaml:"certificates"`
	May          oneOrMany[map[string]yaml.Node] `yaml:"may"`
	AtMost       map[string]yaml.Node            `yaml:"at_most"`
}

// oneOrMany is a YAML list that may also be written as a single element without brackets.
type oneOrMany[T any] []T

// UnmarshalYAML implements yaml.Unmarshaler.
func (s *oneOrMany[T]) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.SequenceNode {
		return n.Decode((*[]T)(s))
	}
	*s = make([]T, 1)
	return n.Decode(&(*s)[0])
}

// resolveAlias returns the node that an alias such as *team refers to. It returns other nodes
// unchanged. The value of an alias node itself is only the name of its anchor.
func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// yamlErrorReplacer rewrites errors of the YAML library in terms of the rules file. It matches the
// names of the Go types above.
var yamlErrorReplacer = strings.NewReplacer(
	"yaml: unmarshal errors:\n  ", "",
	"\n  line", "\nline",
	"yaml: ", "",
	"found character that cannot start any token", "invalid character, such as a tab; indent with spaces",
	"did not find expected alphabetic or numeric character",
	`an unquoted * starts a YAML alias, not a wildcard; use "" to match all locks`,
	"type access.identitySpec", "an identity (valid fields: credentials, certificates, may, at_most)",
	"type access.fileSpec", "the rules file (valid fields: identities, anonymous)",
	"map[string]access.identitySpec", "a map of identities by name",
	"access.identitySpec", "an identity (valid fields: credentials, certificates, may, at_most)",
	"access.fileSpec", "the rules file (valid fields: identities, anonymous)",
	"map[string]yaml.Node", `a permission such as "hold: billing/" or a quota such as "holds: 100"`,
)

// Parse parses a rules file. The error lists every invalid line.
func Parse(text []byte) (*Rules, error) {
	rules, err := parse(text)
	if line, message := textfile.FindPasteDamage(text); err != nil && line > 0 {
		return nil, fmt.Errorf("line %d: %s\n%w", line, message, err)
	}
	return rules, err
}

func parse(text []byte) (*Rules, error) {
	var spec fileSpec
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&spec); err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.New(yamlErrorReplacer.Replace(err.Error()))
	}
	sum := sha256.Sum256(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")))
	p := parser{rules: &Rules{
		identities: make(map[string]*Identity),
		byCertName: make(map[string]*Identity),
		checksum:   hex.EncodeToString(sum[:6]),
	}}
	p.checkExtraDocuments(decoder)
	for _, name := range slices.Sorted(maps.Keys(spec.Identities)) {
		if name == Anonymous {
			p.errorf(0, "%q must be a top-level key, not an entry in identities", Anonymous)
			continue
		}
		if name == "" || len(name) > maxNameLen ||
			strings.ContainsFunc(name, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }) {
			p.errorf(0, "invalid identity name %q: use 1 to %d bytes and no spaces", name, maxNameLen)
		}
		p.addIdentity(name, spec.Identities[name])
	}
	if len(spec.Anonymous.Credentials)+len(spec.Anonymous.Certificates) > 0 {
		p.errorf(0, "%s cannot have credentials or certificates", Anonymous)
	}
	p.addIdentity(Anonymous, spec.Anonymous)
	if len(p.errs) > 0 {
		return nil, errors.Join(p.errs...)
	}
	return p.rules, nil
}

type parser struct {
	rules *Rules
	errs  []error
}

// errorf records an error that starts with the line number, unless line is 0.
func (p *parser) errorf(line int, format string, args ...any) {
	err := fmt.Errorf(format, args...)
	if line > 0 {
		err = fmt.Errorf("line %d: %w", line, err)
	}
	p.errs = append(p.errs, err)
}

// checkExtraDocuments reports a YAML document with content after the first one.
func (p *parser) checkExtraDocuments(decoder *yaml.Decoder) {
	for {
		var extra yaml.Node
		switch err := decoder.Decode(&extra); {
		case errors.Is(err, io.EOF):
			return
		case err != nil:
			p.errorf(0, "%v", err)
			return
		case extra.Content[0].Tag != "!!null":
			p.errorf(extra.Content[0].Line, "unexpected second YAML document after ---; put all rules in one document")
			return
		}
	}
}

func (p *parser) addIdentity(name string, spec identitySpec) {
	identity := &Identity{Name: name}
	p.rules.identities[name] = identity
	for i := range spec.Credentials {
		c := resolveAlias(&spec.Credentials[i])
		hash, err := parseHash(c.Value)
		if err != nil {
			p.errorf(c.Line, "invalid credential for %q: %w", name, err)
			continue
		}
		other := slices.IndexFunc(p.rules.credentials, func(h credentialEntry) bool { return h.hash == hash })
		if other >= 0 {
			p.errorf(c.Line, "%q and %q have the same credential", p.rules.credentials[other].identity.Name, name)
		}
		p.rules.credentials = append(p.rules.credentials, credentialEntry{hash, identity})
	}
	for i := range spec.Certificates {
		c := resolveAlias(&spec.Certificates[i])
		certName := strings.ToLower(strings.TrimSpace(c.Value))
		if certName == "" || c.Tag == "!!null" {
			p.errorf(c.Line, "empty certificate name")
		} else if other := p.rules.byCertName[certName]; other != nil {
			p.errorf(c.Line, "%q and %q have the same certificate name %q", other.Name, name, certName)
		}
		p.checkCertificateName(c)
		p.rules.byCertName[certName] = identity
	}
	for _, permissions := range spec.May {
		for _, verb := range slices.Sorted(maps.Keys(permissions)) {
			value := permissions[verb]
			p.addGrants(identity, verb, resolveAlias(&value))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(spec.AtMost)) {
		value := spec.AtMost[key]
		p.setQuota(&identity.Quota, key, resolveAlias(&value))
	}
}

func (p *parser) setQuota(q *Quota, key string, value *yaml.Node) {
	field := map[string]*uint32{
		"sessions": &q.Sessions, "holds": &q.Holds, "waits": &q.Waits, "requests_per_second": &q.Requests,
		"connections": &q.Connections,
	}[strings.ReplaceAll(strings.ToLower(key), "-", "_")]
	n, err := textvalue.ParseCount(value.Value)
	if value.Tag == "!!int" { // YAML also has octal and hexadecimal integers
		err = value.Decode(&n)
	}
	switch {
	case field == nil:
		p.errorf(value.Line, "unknown quota %q (use sessions, holds, waits, requests_per_second or connections)", key)
	case err != nil || n < 1 || n > math.MaxUint32:
		p.errorf(value.Line,
			"invalid value %q for quota %s: use a whole number from 1 to 4294967295, or omit it for no limit",
			value.Value, key)
	case *field != 0:
		p.errorf(value.Line, "duplicate quota %q; keep one of the values", key)
	default:
		*field = uint32(n)
	}
}

// addGrants adds the grants for one verb. The value is a prefix or a list of prefixes, or a boolean
// for admin.
func (p *parser) addGrants(identity *Identity, key string, value *yaml.Node) {
	switch verb := Verb(strings.ToLower(key)); {
	case !verb.Valid() && value.Tag == "!!null": // as in {hold: a/, b/}
		p.errorf(value.Line, "%q is not a permission; write several prefixes as a list, as in hold: [a/, b/]", key)
	case !verb.Valid():
		p.errorf(value.Line, "unknown permission %q (use see, watch, hold, break or admin)", key)
	case verb == Admin:
		if enabled, err := textvalue.ParseBool(value.Value); err != nil && value.Tag != "!!null" {
			p.errorf(value.Line, "admin expects true or false, not a lock name prefix")
		} else if enabled {
			identity.grants = append(identity.grants, Grant{Verb: Admin, Line: value.Line})
		}
	case value.Kind == yaml.SequenceNode:
		for _, item := range value.Content {
			p.addPrefixGrant(identity, verb, resolveAlias(item), true)
		}
	default:
		p.addPrefixGrant(identity, verb, value, false)
	}
}

func (p *parser) addPrefixGrant(identity *Identity, verb Verb, value *yaml.Node, inList bool) {
	switch {
	case value.Kind != yaml.ScalarNode || value.Tag == "!!null" || value.Tag == "!!bool":
		p.errorf(value.Line, `%s expects a lock name prefix, such as "billing/", or "" for all locks`, verb)
	case strings.HasSuffix(value.Value, "*") && strings.Contains(strings.TrimRight(value.Value, "*"), "*"):
		p.errorf(value.Line, "%s: %q contains wildcards, but rules match by literal prefix; list each prefix",
			verb, value.Value)
	case strings.HasSuffix(value.Value, "*"):
		p.errorf(value.Line, "%s: %q ends with a wildcard; rules always match by prefix, so use %q", verb, value.Value,
			strings.TrimRight(value.Value, "*"))
	default:
		p.checkPrefix(verb, value, inList)
		identity.grants = append(identity.grants, Grant{Verb: verb, Prefix: value.Value, Line: value.Line})
	}
}
