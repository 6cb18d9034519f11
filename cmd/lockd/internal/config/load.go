package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/lockd"
)

// A Config holds the effective settings of a node and records the source of each.
type Config struct {
	Values
	// sources maps the name of a setting to "flag --name", "LOCKD_NAME" or "file:line". Defaults
	// have no entry.
	sources map[string]string
	// warnings describes the input that is valid but may be unintended.
	warnings []string
	// mistakes maps the name of a setting to the reason why its value is probably unintended.
	mistakes map[string]mistake
	// intended maps the name of a setting to the items that are never mistakes.
	intended map[string][]string
	// environment is the installed node's environment, if the settings are from its unit.
	environment Environment
}

// A FlagSet provides the values of flags and their environment variables. *cli.Context implements
// it.
type FlagSet interface {
	IsSet(name string) bool
	String(name string) string
	StringSlice(name string) []string
	Bool(name string) bool
}

// Load reads the settings from file, if it is not empty, and overrides them with flags. The
// onCommandLine function distinguishes flags from environment variables. The error lists every
// invalid value with its source. The result is never nil, but is incomplete after an error.
func Load(file string, flags FlagSet, onCommandLine func(name string) bool) (*Config, error) {
	return load(file, func(c *Config) []error { return c.readFlags(flags, onCommandLine) })
}

// load reads file, if it is not empty, and calls override to apply the other sources.
func load(file string, override func(*Config) []error) (*Config, error) {
	c := &Config{
		Values:   *Defaults(),
		sources:  map[string]string{},
		mistakes: map[string]mistake{},
		intended: map[string][]string{},
	}
	var errs []error
	if file != "" {
		errs = append(errs, c.readFile(file)...)
	}
	errs = append(errs, override(c)...)
	errs = append(errs, c.normalize()...)
	errs = append(errs, c.normalizeAddresses()...)
	errs = append(errs, c.checkMistakes()...)
	return c, errors.Join(errs...)
}

// readFlags applies the flags and their environment variables.
func (c *Config) readFlags(flags FlagSet, onCommandLine func(name string) bool) (errs []error) {
	for _, s := range Settings() {
		if !flags.IsSet(s.Name) {
			continue
		}
		if s.Name == "data-dir" && !onCommandLine(s.Name) && onCommandLine("dev") && flags.Bool("dev") {
			continue // --dev overrides LOCKD_DATA_DIR, which the container image sets
		}
		c.sources[s.Name] = s.EnvVar()
		if onCommandLine(s.Name) {
			c.sources[s.Name] = "flag --" + s.Name
		}
		var value string
		switch s.field(&c.Values).(type) {
		case *bool:
			value = fmt.Sprint(flags.Bool(s.Name))
		case *[]string:
			value = strings.Join(flags.StringSlice(s.Name), ",")
		default:
			value = flags.String(s.Name)
		}
		if err := c.set(s, value); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", c.sources[s.Name], err))
		}
	}
	return errs
}

// IsSet reports whether the named setting was given in a flag, a variable or the file.
func (c *Config) IsSet(name string) bool { return c.sources[name] != "" }

// normalize converts keywords to lowercase, replaces 0 with the default where 0 is not a valid
// value, and scales the default of --min-free to the data volume.
func (c *Config) normalize() (errs []error) {
	defaults := Defaults()
	for _, s := range Settings() {
		if text, ok := s.field(&c.Values).(*string); ok {
			// An unknown keyword stays as it is, for the error message.
			if word := strings.ToLower(strings.TrimSpace(*text)); slices.Contains(keywords(s.Name), word) {
				*text = word
			}
		}
		if s.Name == "drain-timeout" || s.Name == "min-free" {
			continue // keep a value of 0, which is valid for these settings
		}
		defaultValue := formatValue(s.field(defaults))
		switch value := formatValue(s.field(&c.Values)); {
		case value == defaultValue:
		case strings.HasPrefix(value, "-") &&
			slices.Contains([]string{"max-connections", "max-in-flight", "hello-timeout"}, s.Name):
			errs = append(errs, fmt.Errorf("%s: %s must not be negative; remove the setting to use the default, %s",
				c.sources[s.Name], s.Key(), defaultValue))
		case value == "0", value == "0s", value == "0B":
			if parseValue(s.field(&c.Values), defaultValue) == nil {
				c.sources[s.Name] += ": 0 selects the default"
			}
		}
	}
	if c.sources["min-free"] == "" {
		c.MinFree = lockd.DefaultMinFreeFor(c.DataDir)
	}
	return errs
}

// keywords returns the values of a setting that selects one of several words, and otherwise nil.
func keywords(name string) []string {
	return map[string][]string{
		"log-level":      {"", "debug", "info", "warn", "warning", "error"},
		"log-format":     {"", "text", "json"},
		"gossip-profile": {"", "default", "lan", "wan", "fast"},
		"relay":          {"", "auto", "on", "off"},
		"tls-mode":       {"", "allow", "prefer", "optional-client-cert", "require"},
	}[name]
}

// readFile loads the settings in a YAML file.
func (c *Config) readFile(file string) []error {
	data, err := textfile.Read(file)
	if err != nil {
		if cause := cmdline.KindPath.Mistake(file); cause != "" {
			err = fmt.Errorf("%w\n%s", err, cause)
		}
		return []error{fmt.Errorf("--config: %w", err)}
	}
	for i, line := range bytes.Split(data, []byte("\n")) {
		if !utf8.Valid(line) {
			return []error{fmt.Errorf("%s:%d: invalid UTF-8; save the file as UTF-8", file, i+1)}
		}
	}
	errs := c.parseFile(file, data)
	if len(errs) == 0 && len(c.sources) == 0 { // the file is the first source
		c.warnings = append(c.warnings, file+": the file has no settings")
	}
	if line, message := textfile.FindPasteDamage(data); len(errs) > 0 && line > 0 {
		return slices.Insert(errs, 0, fmt.Errorf("%s:%d: %s", file, line, message))
	}
	return errs
}

// parseFile loads the settings in data, which is the content of file.
func (c *Config) parseFile(file string, data []byte) []error {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	var document yaml.Node
	switch err := decoder.Decode(&document); {
	case errors.Is(err, io.EOF):
		return nil // empty file
	case err != nil:
		return []error{yamlError(file, err)}
	}
	var errs []error
	if err := checkExtraDocuments(file, decoder); err != nil {
		errs = append(errs, err)
	}
	root := document.Content[0]
	if root.Tag == "!!null" {
		return errs // only comments
	}
	if root.Kind != yaml.MappingNode {
		return append(errs, fmt.Errorf("%s:%d: expected a mapping of keys to values", file, root.Line))
	}
	keyLines := map[string]int{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		if err := c.setFromYAML(file, key, value, keyLines); err != nil {
			errs = append(errs, fmt.Errorf("%s:%d: %w", file, key.Line, err))
		}
	}
	return errs
}

// checkExtraDocuments returns an error if the rest of the file has a YAML document with content.
func checkExtraDocuments(file string, decoder *yaml.Decoder) error {
	for {
		var extra yaml.Node
		switch err := decoder.Decode(&extra); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return yamlError(file, err)
		case extra.Content[0].Tag != "!!null":
			return fmt.Errorf("%s:%d: unexpected second YAML document after ---; put all settings in one document",
				file, extra.Content[0].Line)
		}
	}
}

// yamlError formats a YAML syntax error as file:line: message. Package yaml omits the number for
// line 1.
func yamlError(file string, err error) error {
	text := strings.TrimPrefix(err.Error(), "yaml: ")
	line := "1"
	if rest, ok := strings.CutPrefix(text, "line "); ok {
		line, text, _ = strings.Cut(rest, ": ")
	}
	switch text {
	case "found unknown escape character", "did not find expected hexdecimal number":
		text += "; put a value with backslashes in single quotes"
	case "found character that cannot start any token", "did not find expected alphabetic or numeric character":
		text += "; indent with spaces, and put a value that starts with *, % or @ in quotes"
	}
	return fmt.Errorf("%s:%s: %s", file, line, text)
}

// setFromYAML applies one key of the file. The keyLines map records the line number of each key, to
// detect duplicates.
func (c *Config) setFromYAML(file string, key, value *yaml.Node, keyLines map[string]int) error {
	settings := Settings()
	name := settingName(key.Value)
	i := slices.IndexFunc(settings, func(s Setting) bool { return s.Name == name })
	if i < 0 {
		return unknownKeyError(key.Value, value)
	}
	if line, ok := keyLines[name]; ok {
		return fmt.Errorf("duplicate key %s (first set on line %d)", key.Value, line)
	}
	keyLines[name] = key.Line
	c.sources[settings[i].Name] = fmt.Sprintf("%s:%d", file, key.Line)
	field := settings[i].field(&c.Values)
	if value.Kind == yaml.AliasNode {
		value = value.Alias
	}
	c.noteTags(name, value)
	if _, ok := field.(*[]string); ok && value.Kind == yaml.SequenceNode {
		var items []string
		if err := value.Decode(&items); err != nil {
			return fmt.Errorf("%s: expected a list of strings", key.Value)
		}
		return c.set(settings[i], strings.Join(items, ","))
	}
	if value.Tag == "!!null" {
		return fmt.Errorf("%s: missing value; delete the line to use the default", key.Value)
	}
	if value.Kind != yaml.ScalarNode {
		return fmt.Errorf("%s: expected a single value", key.Value)
	}
	if err := c.set(settings[i], value.Value); err != nil {
		return fmt.Errorf("%s: %w", key.Value, err)
	}
	return nil
}

// unknownKeyError returns the error for a key that is not a setting. If the key is the first word
// of several settings, as tls is, the error lists them.
func unknownKeyError(key string, value *yaml.Node) error {
	var keys, group []string
	for _, s := range Settings() {
		keys = append(keys, s.Key())
		if strings.HasPrefix(s.Name, settingName(key)+"-") {
			group = append(group, s.Key())
		}
	}
	advice := cmdline.Suggest(key, keys, "")
	if last := len(group) - 1; last > 0 {
		advice = "; use " + strings.Join(group[:last], ", ") + " or " + group[last]
	}
	if value.Kind == yaml.MappingNode {
		advice = "; keys are not nested" + advice
	}
	return fmt.Errorf("unknown key %q%s", key, advice)
}

// Print writes the effective settings as a valid configuration file, with each source in a comment.
func (c *Config) Print(w io.Writer) error {
	root := &yaml.Node{Kind: yaml.MappingNode}
	for _, s := range Settings() {
		key := &yaml.Node{Kind: yaml.ScalarNode, Value: s.Key()}
		value := new(yaml.Node)
		var encoded any = formatValue(s.field(&c.Values))
		switch p := s.field(&c.Values).(type) {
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
		for _, item := range scalars(value) {
			if slices.Contains(c.intended[s.Name], item.Value) {
				item.Style |= yaml.TaggedStyle
			}
		}
		value.LineComment = cmp.Or(c.sources[s.Name], "default")
		root.Content = append(root.Content, key, value)
	}
	out, err := yaml.Marshal(root)
	if err != nil {
		return err
	}
	_, err = w.Write(out)
	return err
}

// settingName converts a key of the file to the name of its setting. The spelling of the flag is
// accepted too, because it is unambiguous.
func settingName(key string) string { return strings.ReplaceAll(strings.ToLower(key), "_", "-") }
