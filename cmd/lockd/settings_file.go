package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/lockd"
)

// loaded is the settings with where each of them comes from: "flag --name", "LOCKD_NAME", "file:line" or "default".
type loaded struct {
	settings
	from map[string]string // by name
}

// flagged is how the command line and the environment are asked for a setting.
type flagged interface {
	IsSet(name string) bool
	String(name string) string
	StringSlice(name string) []string
	Bool(name string) bool
}

// loadSettings reads the file, if there is one, and lets the environment and then the flags stand above it. Every error is
// reported, with the place it is in.
func loadSettings(file string, flags flagged, given func(name string) bool) (*loaded, error) {
	l := &loaded{settings: *defaultSettings(), from: map[string]string{}}
	var errs []error
	if file != "" {
		errs = append(errs, l.readFile(file)...)
	}
	for _, s := range everySetting() {
		if !flags.IsSet(s.name) {
			continue
		}
		if s.name == "data-dir" && !given(s.name) && given("dev") && flags.Bool("dev") {
			continue // the flag wins over the variable, which the image always sets
		}
		l.from[s.name] = s.variable()
		if given(s.name) {
			l.from[s.name] = "flag --" + s.name
		}
		var value string
		switch s.field(&l.settings).(type) {
		case *bool:
			value = fmt.Sprint(flags.Bool(s.name))
		case *[]string:
			value = strings.Join(flags.StringSlice(s.name), ",")
		default:
			value = flags.String(s.name)
		}
		if err := set(s.field(&l.settings), value); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", l.from[s.name], err))
		}
	}
	l.tidy()
	return l, errors.Join(errs...)
}

// tidy converts keywords to lowercase, replaces 0 with the default where 0 is not a valid value,
// and scales the default of --min-free to the data volume.
func (l *loaded) tidy() {
	for _, word := range []*string{&l.LogLevel, &l.LogFormat, &l.GossipProfile, &l.Relay} {
		*word = strings.ToLower(*word)
	}
	defaults := defaultSettings()
	for _, s := range everySetting() {
		if s.name == "drain-timeout" || s.name == "min-free" {
			continue // 0 is what it says
		}
		usual := text(s.field(defaults))
		switch text(s.field(&l.settings)) {
		case usual:
		case "0", "0s", "0B":
			if set(s.field(&l.settings), usual) == nil {
				l.from[s.name] += ": 0 stands for the default"
			}
		}
	}
	if l.from["min-free"] == "" {
		l.MinFree = size(lockd.DefaultMinFreeFor(l.DataDir))
	}
}

// readFile reads a YAML file of keys and values.
func (l *loaded) readFile(file string) []error {
	data, err := textfile.Read(file)
	if err != nil {
		return []error{fmt.Errorf("--config: %w", err)}
	}
	for i, line := range bytes.Split(data, []byte("\n")) {
		if !utf8.Valid(line) {
			return []error{fmt.Errorf("%s:%d: not UTF-8: save the file in that encoding", file, i+1)}
		}
	}
	documents := yaml.NewDecoder(bytes.NewReader(data))
	var document, more yaml.Node
	switch err := documents.Decode(&document); {
	case errors.Is(err, io.EOF):
		return nil // empty
	case err != nil:
		return []error{atLine(file, err)}
	}
	switch err := documents.Decode(&more); {
	case errors.Is(err, io.EOF):
	case err != nil:
		return []error{atLine(file, err)}
	case more.Content[0].Tag != "!!null":
		return []error{fmt.Errorf("%s:%d: a second document begins after the line ---: put all settings into one", file, more.Content[0].Line)}
	}
	root := document.Content[0]
	if root.Tag == "!!null" {
		return nil // nothing but comments
	}
	if root.Kind != yaml.MappingNode {
		return []error{fmt.Errorf("%s:%d: not a list of keys with values", file, root.Line)}
	}
	var errs []error
	seen := map[string]int{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		if err := l.take(file, key, value, seen); err != nil {
			errs = append(errs, fmt.Errorf("%s:%d: %w", file, key.Line, err))
		}
	}
	return errs
}

// atLine names the place of a mistake in the form of a file as all other errors do. Package yaml leaves out the first line's number.
func atLine(file string, err error) error {
	text := strings.TrimPrefix(err.Error(), "yaml: ")
	line := "1"
	if rest, ok := strings.CutPrefix(text, "line "); ok {
		line, text, _ = strings.Cut(rest, ": ")
	}
	return fmt.Errorf("%s:%s: %s", file, line, text)
}

// take takes one key of the file.
func (l *loaded) take(file string, key, value *yaml.Node, seen map[string]int) error {
	all := everySetting()
	i := slices.IndexFunc(all, func(s setting) bool { return s.key() == key.Value })
	if i < 0 {
		known := make([]string, len(all))
		for i, s := range all {
			known[i] = s.key()
		}
		return fmt.Errorf("unknown key %q%s", key.Value, didYouMean(key.Value, known, ""))
	}
	if line, ok := seen[key.Value]; ok {
		return fmt.Errorf("%s stands in line %d already", key.Value, line)
	}
	seen[key.Value] = key.Line
	l.from[all[i].name] = fmt.Sprintf("%s:%d", file, key.Line)
	field := all[i].field(&l.settings)
	if list, ok := field.(*[]string); ok && value.Kind == yaml.SequenceNode {
		var items []string
		if err := value.Decode(&items); err != nil {
			return fmt.Errorf("%s: not a list of texts", key.Value)
		}
		return set(list, strings.Join(items, ","))
	}
	if value.Kind != yaml.ScalarNode || value.Tag == "!!null" {
		return fmt.Errorf("%s: a value is missing, or not a single one", key.Value)
	}
	if err := set(field, value.Value); err != nil {
		return fmt.Errorf("%s: %w", key.Value, err)
	}
	return nil
}

// print writes the settings in force as a file that could be read again, with where each of them comes from.
func (l *loaded) print(w io.Writer) error {
	root := &yaml.Node{Kind: yaml.MappingNode}
	for _, s := range everySetting() {
		key := &yaml.Node{Kind: yaml.ScalarNode, Value: s.key()}
		value := new(yaml.Node)
		var encoded any = text(s.field(&l.settings))
		switch p := s.field(&l.settings).(type) {
		case *bool:
			encoded = *p
		case *int:
			encoded = *p
		case *uint64:
			encoded = *p
		case *[]string:
			encoded = *p
		}
		if err := value.Encode(encoded); err != nil {
			return err
		}
		if value.Kind == yaml.SequenceNode {
			value.Style = yaml.FlowStyle
		}
		value.LineComment = orElse(l.from[s.name], "default")
		root.Content = append(root.Content, key, value)
	}
	out, err := yaml.Marshal(root)
	if err != nil {
		return err
	}
	_, err = w.Write(out)
	return err
}

// secretWords are in the names of variables that may hold what must not be shown.
var secretWords = []string{"HEADERS", "KEY", "SECRET", "PASSWORD", "TOKEN", "CREDENTIAL"}

// telemetryEnvironment returns the variables that decide where telemetry goes, those with secrets masked.
func telemetryEnvironment(environ []string) []string {
	var found []string
	for _, v := range environ {
		name, _, _ := strings.Cut(v, "=")
		if !strings.HasPrefix(name, "OTEL_") {
			continue
		}
		if slices.ContainsFunc(secretWords, func(w string) bool { return strings.Contains(name, w) }) {
			v = name + "=(masked)"
		}
		found = append(found, v)
	}
	slices.Sort(found)
	return found
}
