package config

import (
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// This file rejects values that are probably not what the user meant.

var (
	spacedList = textvalue.NewPattern(`[\s;]`, "is one item; separate the items of a list with commas")
	listSyntax = textvalue.NewPattern(`^\[|\]$`, "has the brackets of a list; separate the items only with commas")
	wildcard   = textvalue.NewPattern(`\*`, "contains a wildcard, which matches only the character *")
	tinySize   = textvalue.NewPattern(`^[1-9]\d{0,3}$`, "has no unit; use e.g. MiB or GiB, or B for bytes")
	inMinutes  = textvalue.NewPattern(`^\d+m$`, "is in minutes; for milliseconds, use ms, and for minutes, use min")
	oneAddress = textvalue.NewPattern(`,`, "contains a comma, but the setting takes one address")
)

// mistakesBySetting lists the mistakes that are specific to a setting.
var mistakesBySetting = map[string][]textvalue.Pattern{
	"lock-classes":      {wildcard, spacedList, listSyntax},
	"job-prefixes":      {wildcard, spacedList, listSyntax},
	"preferred-leaders": {wildcard, spacedList, listSyntax},
	"min-free":          {tinySize},
	"max-state":         {tinySize},
	"max-queue":         {tinySize},
	"history-max-size":  {tinySize},
	"heartbeat":         {inMinutes},
	"election-timeout":  {inMinutes},
	"audit": {textvalue.NewPattern(`^((?i:on|off|true|false|yes|no|none|stdout|syslog|-)|STDERR|Stderr)$`,
		"would be a file name; use a path or stderr, or remove the setting to disable the audit log")},
	"join": {textvalue.NewPattern(`^[^/]*=`, "has the form of initial_cluster; a seed is only an address")},
	"history-retention": {
		textvalue.NewPattern(minutesOrMonths.String(), "could mean minutes or months; use e.g. 30min or 180d"),
	},
}

// freeText lists the settings for which an apparent mistake can be intended.
var freeText = []string{"lock-classes", "job-prefixes", "preferred-leaders", "zone"}

// doubtsBySetting lists the values that have a documented meaning, but are easy to misread.
var doubtsBySetting = map[string]textvalue.Pattern{
	"replace-after": textvalue.NewPattern(`^([1-9]|[1-5]\d)$`,
		"has no unit, so a voter is replaced after that many seconds; use e.g. 30s or 30m"),
	"history-retention": textvalue.NewPattern(`^0$`, "disables the history; the longest retention is 3650d"),
}

// A mistake describes why the value of a setting is probably unintended.
type mistake struct {
	message string
	isDoubt bool // see doubtsBySetting
}

// noteTags records the items of a setting in the file that have a YAML tag. Zones and prefixes can
// contain any text, so !!str marks an unusual one as intended, as it does in the access rules.
func (c *Config) noteTags(name string, value *yaml.Node) {
	for _, item := range scalars(value) {
		if item.Style&yaml.TaggedStyle != 0 && slices.Contains(freeText, name) {
			c.intended[name] = append(c.intended[name], item.Value)
		}
	}
}

// scalars returns the items of a list, or else the value itself.
func scalars(value *yaml.Node) []*yaml.Node {
	if value.Kind == yaml.SequenceNode {
		return value.Content
	}
	return []*yaml.Node{value}
}

// set parses the value of a setting, whose source must have been recorded, and notes its mistakes.
func (c *Config) set(s Setting, value string) (err error) {
	field, kind := s.field(&c.Values), cmdline.KindOf(s.Flag(Defaults()))
	if kind == cmdline.KindPath {
		if value, err = cmdline.ResolvePath(value); err != nil {
			return err
		}
	}
	if s.Name == "zone" { // an environment file with CRLF leaves a carriage return
		value = strings.TrimSpace(value)
	}
	err = parseValue(field, value)
	items, patterns := []string{strings.TrimSpace(value)}, slices.Clone(mistakesBySetting[s.Name])
	switch p := field.(type) {
	case *[]string:
		items = *p
	case *string:
		if kind == cmdline.KindAddress {
			patterns = append(patterns, oneAddress)
		}
		if keywords(s.Name) == nil {
			items = []string{value}
		}
	}
	delete(c.mistakes, s.Name) // a flag overrides the file
	prefix := c.sources[s.Name] + ": " + s.Key() + " "
	for _, item := range items {
		if slices.Contains(c.intended[s.Name], item) {
			continue
		}
		if cause := kind.Mistake(item, patterns...); cause != "" {
			c.mistakes[s.Name] = mistake{message: prefix + cause}
			break
		}
		if doubt, ok := doubtsBySetting[s.Name]; ok {
			if cause := kind.Mistake(item, doubt); cause != "" {
				c.mistakes[s.Name] = mistake{message: prefix + cause, isDoubt: true}
			}
		}
	}
	return err
}

// checkMistakes returns an error for each mistake in the effective settings. It records only a
// warning if a correction would separate the node from its data or its cluster.
func (c *Config) checkMistakes() (errs []error) {
	for _, s := range Settings() {
		m, ok := c.mistakes[s.Name]
		switch {
		case !ok, c.namesInputFile(s):
		case m.isDoubt:
			c.warnings = append(c.warnings, m.message)
		case s.Name == "cluster-name": // even a new node needs the name, to join such a cluster
			c.warnings = append(c.warnings, m.message+"; a cluster that has started with this name must keep it")
		case s.Name == "name" && !c.IsNewNode():
			c.warnings = append(c.warnings, m.message+"; a node that has started with this name must keep it")
		case s.Name == "data-dir" && !c.IsNewNode():
			c.warnings = append(c.warnings, m.message+"; if you change the path, move the directory too")
		case slices.Contains(freeText, s.Name):
			errs = append(errs, errors.New(m.message+" (if it is intended, write !!str before it in the file)"))
		default:
			errs = append(errs, errors.New(m.message))
		}
	}
	return errs
}

// namesInputFile reports whether s is the path of an existing file, which is valid however unusual
// its name is. The audit log does not count, because the node creates it.
func (c *Config) namesInputFile(s Setting) bool {
	isPath := cmdline.KindOf(s.Flag(Defaults())) == cmdline.KindPath
	return isPath && s.Name != "audit" && textfile.IsRegular(s.Format(&c.Values))
}

// Warnings describes the input that is valid but may be unintended.
func (c *Config) Warnings() []string { return c.warnings }
