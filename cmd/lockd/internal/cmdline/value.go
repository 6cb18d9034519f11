package cmdline

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// normalizeValue converts the value of f to the Go syntax that package cli requires, and resolves a
// path. Any other value is returned unchanged. The error refers to the value by source, which is
// the name of a flag or an environment variable.
func normalizeValue(f cli.Flag, source, value string) (string, error) {
	var err error
	switch f.(type) {
	case *cli.StringFlag:
		if KindOf(f) == KindPath {
			value, err = ResolvePath(value)
		}
	case *cli.BoolFlag:
		if _, err = strconv.ParseBool(value); err != nil {
			var b bool
			b, err = textvalue.ParseBool(value)
			value = strconv.FormatBool(b)
		}
	case *cli.IntFlag:
		if _, err = strconv.ParseInt(value, 0, 0); err != nil {
			var n int64
			n, err = textvalue.ParseCount(value)
			value = strconv.FormatInt(n, 10)
		}
	case *cli.Uint64Flag: // a fencing token, which is never abbreviated
		if _, err = strconv.ParseUint(value, 0, 64); err != nil {
			err = &textvalue.Error{Kind: "value", Text: value, Hint: "use a whole number, e.g. 97123"}
		}
	case *cli.DurationFlag:
		if _, err = time.ParseDuration(value); err != nil {
			var d time.Duration
			d, err = textvalue.ParseDuration(value)
			value = textvalue.FormatDuration(d)
		}
	}
	if invalid, ok := errors.AsType[*textvalue.Error](err); ok {
		if cause := textvalue.Mistake(strings.TrimSpace(invalid.Text)); cause != "" {
			invalid.Hint = "it " + cause
		}
		return "", errors.New(invalid.For(source))
	}
	return value, err
}

// NormalizeEnv rewrites the environment variables of the command's flags in the syntax that package
// cli requires, so that they accept the same values as the flags.
func (line *Line) NormalizeEnv() error {
	for _, f := range line.Flags() {
		for _, name := range EnvVars(f) {
			value, ok := os.LookupEnv(name)
			if !ok {
				continue
			}
			value, err := normalizeValue(f, name, value)
			if err != nil {
				return line.UsageError(err.Error())
			}
			if err := os.Setenv(name, value); err != nil {
				return err
			}
		}
	}
	return nil
}

// Flags returns the flags that the command accepts, including the global flags.
func (line *Line) Flags() (flags []cli.Flag) {
	for _, l := range line.Levels {
		flags = append(flags, l.Flags...)
	}
	return flags
}

// Lookup returns the flag with the given name or alias, or nil.
func Lookup(flags []cli.Flag, name string) cli.Flag {
	if i := slices.IndexFunc(flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), name) }); i >= 0 {
		return flags[i]
	}
	return nil
}

// IsDefault reports whether value is the default value of f.
func IsDefault(f cli.Flag, value string) bool {
	switch f := f.(type) {
	case *cli.BoolFlag:
		b, err := textvalue.ParseBool(value)
		return err == nil && b == f.Value
	case *cli.IntFlag:
		n, err := textvalue.ParseCount(value)
		return err == nil && n == int64(f.Value)
	case *cli.DurationFlag: // a default of 0 can stand for "forever" or a computed value
		d, err := textvalue.ParseDuration(value)
		return err == nil && d == f.Value && f.DefaultText == ""
	case *cli.StringFlag:
		return value == f.Value || value == f.DefaultText
	default:
		return false
	}
}

// EnvVars returns the names of the environment variables that set f.
func EnvVars(f cli.Flag) []string {
	if d, ok := f.(cli.DocGenerationFlag); ok {
		return d.GetEnvVars()
	}
	return nil
}
