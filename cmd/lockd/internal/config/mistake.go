package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// This file finds values that are probably not what the user meant. Nodes of earlier releases start
// with many of them, so a mistake is only a warning, or the explanation of another error.

var (
	spacedList = textvalue.NewPattern(`[\s;]`, "is one item; separate the items of a list with commas")
	listSyntax = textvalue.NewPattern(`^\[|\]$`, "has the brackets of a list; separate the items only with commas")
	wildcard   = textvalue.NewPattern(`\*`, "contains a wildcard, which matches only the character *")
	tinySize   = textvalue.NewPattern(`^[1-9]\d{0,3}$`, "has no unit, so it is a number of bytes; use e.g. MiB or GiB")
	inMinutes  = textvalue.NewPattern(`^\d+m$`, "is in minutes; for milliseconds, use ms")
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
	"replace-after": {textvalue.NewPattern(`^([1-9]|[1-5]\d)$`,
		"has no unit, so a voter is replaced after that many seconds; use e.g. 30s or 30m")},
	"audit": {textvalue.NewPattern(`^((?i:on|off|true|false|yes|no|none|stdout|syslog|-)|STDERR|Stderr)$`,
		"is used as a file name; use a path or stderr, or remove the setting to disable the audit log")},
	"join": {textvalue.NewPattern(`^[^/]*=`, "has the form of initial_cluster; a seed is only an address")},
	"history-retention": {
		textvalue.NewPattern(`^0$`, "disables the history; the longest retention is 3650d"),
		textvalue.NewPattern(minutesOrMonths.String(),
			"could mean minutes or months, and counts as minutes unless the history is already older; "+
				"use e.g. 30min or 180d"),
	},
}

// set parses the value of a setting, whose source must have been recorded, and notes its mistakes.
func (c *Config) set(s Setting, value string) (err error) {
	field, kind := s.field(&c.Values), cmdline.KindOf(s.Flag(Defaults()))
	if kind == cmdline.KindPath {
		if value, err = cmdline.ResolvePath(value); err != nil {
			return err
		}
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
	for _, item := range items {
		if mistake := kind.Mistake(item, patterns...); mistake != "" {
			c.mistakes[s.Name] = fmt.Sprintf("%s: %s %s", c.sources[s.Name], s.Key(), mistake)
			break
		}
	}
	return err
}

// Mistakes describes the values that are probably not what the user meant.
func (c *Config) Mistakes() (mistakes []string) {
	advice := map[string]string{
		"name":         "; a node that has started with this name must keep it",
		"cluster-name": "; a cluster that has started with this name must keep it",
		"data-dir":     "; if you change the path, move the directory too",
	}
	if c.IsNewNode() {
		advice["name"], advice["data-dir"] = "; the data directory stores the name at the first start", ""
	}
	for _, s := range append([]Setting{{Name: "config"}}, Settings()...) {
		if mistake := c.mistakes[s.Name]; mistake != "" {
			mistakes = append(mistakes, mistake+advice[s.Name])
		}
	}
	return mistakes
}

// withMistakes adds the mistakes, which may be its cause, to err. It returns nil if err is nil.
func (c *Config) withMistakes(err error) error {
	if err == nil || len(c.mistakes) == 0 {
		return err
	}
	return errors.Join(err, errors.New(strings.Join(c.Mistakes(), "\n")))
}
