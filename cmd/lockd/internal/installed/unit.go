package installed

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
)

// The names of the packaged units.
const (
	Node    = "lockd.service"
	Gateway = "lockd-gateway.service"
)

// unitDirs lists the directories of unit files, in order of increasing precedence.
var unitDirs = []string{
	"/lib/systemd/system", "/usr/lib/systemd/system", "/usr/local/lib/systemd/system",
	"/run/systemd/system", "/etc/systemd/system",
}

// A Unit is a systemd service that runs lockd.
type Unit struct {
	// Environment includes the flags of the unit's command, as their variables.
	config.Environment

	mounts     []string // RequiresMountsFor
	specifiers specifiers
	// unexpanded has the errors for the variables whose values are unknown. They matter only if
	// lockd or the unit's command uses the variable.
	unexpanded map[string]error
}

// A directive is the value of one assignment in a unit file.
type directive struct{ value, file string }

// Read reads a unit, its drop-ins and its environment files. The unit directories are relative to
// root, which is empty except in tests.
//
// Read returns nil unless the unit runs the executable of this process. Development builds and
// tests are therefore independent of the host's installation. If a file is unreadable or a
// specifier is unknown, Read returns the remaining settings together with the error.
func Read(root, name string) (*Unit, error) {
	var errs []error
	u := &Unit{
		Dir: "/", Variables: map[string]config.Variable{},
		specifiers: newSpecifiers(name), unexpanded: map[string]error{},
	}
	directives, runsSelf := map[string][]directive{}, false
	for _, file := range unitFiles(root, name) {
		text, err := os.ReadFile(file)
		errs = append(errs, err)
		for key, value := range unitAssignments(string(text)) {
			directives[key] = append(directives[key], directive{value, file})
			if value == "" { // resets a list
				delete(directives, key)
			}
			// An overridden command counts too, because its replacement may be a wrapper script.
			expanded, _ := u.specifiers.expand(value, file) // apply reports the error
			if key == "ExecStart" && slices.ContainsFunc(splitWords(expanded), isSelf) {
				runsSelf = true
			}
		}
	}
	if !runsSelf {
		return nil, nil
	}
	return u, errors.Join(append(errs, u.apply(directives))...)
}

// unitFiles returns the unit file and its drop-ins, in the order in which they apply.
func unitFiles(root, name string) (files []string) {
	dropIns := map[string]string{}
	for _, dir := range unitDirs {
		file := filepath.Join(root, dir, name)
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() { // skips a mask
			files = []string{file}
		}
		matches, _ := filepath.Glob(file + ".d/*.conf") // the pattern is valid
		for _, match := range matches {
			dropIns[filepath.Base(match)] = match
		}
	}
	for _, base := range slices.Sorted(maps.Keys(dropIns)) {
		files = append(files, dropIns[base])
	}
	return files
}

// isSelf reports whether path is the executable of this process.
func isSelf(path string) bool {
	executable, _ := os.Executable() // Stat fails for an empty path
	self, selfErr := os.Stat(executable)
	other, otherErr := os.Stat(path)
	return selfErr == nil && otherErr == nil && filepath.IsAbs(path) && os.SameFile(self, other)
}

// directoryRoots maps the directives that create a directory to the specifier of its parent.
// systemd passes the path in a variable, such as STATE_DIRECTORY for StateDirectory.
var directoryRoots = map[string]string{
	"Cache": "%C", "Configuration": "%E", "Logs": "%L", "Runtime": "%t", "State": "%S",
}

// apply evaluates the directives, in order of increasing precedence.
func (u *Unit) apply(directives map[string][]directive) error {
	var errs []error
	expand := func(d directive) string {
		value, err := u.specifiers.expand(d.value, d.file)
		errs = append(errs, err)
		return value
	}
	for _, d := range directives["RequiresMountsFor"] {
		value, _ := u.specifiers.expand(d.value, d.file) // an unknown path matches no directory
		u.mounts = append(u.mounts, splitWords(value)...)
	}
	for _, d := range directives["WorkingDirectory"] {
		u.Dir = strings.TrimPrefix(expand(d), "-")
	}
	u.assign("CREDENTIALS_DIRECTORY=%d", "")
	for kind, root := range directoryRoots {
		for _, d := range directives[kind+"Directory"] {
			u.assign(strings.ToUpper(kind)+"_DIRECTORY="+root+"/"+d.value, d.file)
		}
	}
	for _, d := range directives["Environment"] {
		for _, word := range unitWord.FindAllString(d.value, -1) {
			u.assign(word, d.file)
		}
	}
	for _, d := range directives["EnvironmentFile"] {
		errs = append(errs, u.readEnvironmentFiles(expand(d)))
	}
	for _, d := range directives["ExecStart"] {
		command := os.Expand(expand(d), func(name string) string {
			errs = append(errs, u.unexpanded[name])
			return u.Get(name)
		})
		u.applyFlags(splitWords(command), d.file)
	}
	for _, name := range slices.Sorted(maps.Keys(u.unexpanded)) {
		if strings.HasPrefix(name, "LOCKD_") {
			errs = append(errs, u.unexpanded[name])
		}
	}
	return errors.Join(errs...)
}

// assign evaluates a possibly quoted word of the form NAME=VALUE.
func (u *Unit) assign(word, file string) {
	word, err := u.specifiers.expand(word, file)
	name, value, _ := strings.Cut(unquote(word), "=")
	u.set(name, value, file)
	u.unexpanded[name] = err
}

func (u *Unit) set(name, value, file string) {
	u.Variables[name] = config.Variable{Value: value, Source: file}
	delete(u.unexpanded, name)
}

// readEnvironmentFiles evaluates the value of EnvironmentFile, which may contain wildcards.
func (u *Unit) readEnvironmentFiles(value string) error {
	pattern, isOptional := strings.CutPrefix(value, "-")
	files, _ := filepath.Glob(pattern)
	if len(files) == 0 {
		files = []string{pattern} // ReadFile reports the reason
	}
	var errs []error
	for _, file := range files {
		text, err := os.ReadFile(file)
		if !isOptional || !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		for name, value := range envAssignments(string(text)) {
			u.set(name, value, file)
		}
	}
	return errors.Join(errs...)
}

// gatewayFlags lists the flags that determine a gateway's exposure and are not node settings.
var gatewayFlags = []string{
	"listen-redis", "listen-kubernetes", "require-credential", "endpoints", "tls", "cacert", "cert", "credential-file",
}

// applyFlags converts the settings in a command line to variables.
func (u *Unit) applyFlags(words []string, file string) {
	if i := slices.IndexFunc(words, func(word string) bool { return word == "serve" || word == "gateway" }); i >= 0 {
		words = slices.Delete(words, i, i+1) // the command is not the value of a flag before it
	}
	for i, word := range words {
		name, value, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
		if name == "e" {
			name = "endpoints"
		}
		isSetting := name == "config" || len(config.Flags(name)) > 0 || slices.Contains(gatewayFlags, name)
		if !strings.HasPrefix(word, "-") || !isSetting {
			continue
		}
		if !hasValue && i+1 < len(words) && !strings.HasPrefix(words[i+1], "-") {
			value = words[i+1]
		}
		if !hasValue {
			value = cmp.Or(value, "true")
		}
		u.set(cmdline.Variable(name), value, file)
	}
}

// RequiresMount reports whether the unit starts only after the file system of dir is mounted.
func (u *Unit) RequiresMount(dir string) bool {
	return slices.ContainsFunc(u.mounts, func(mount string) bool {
		relative, err := filepath.Rel(mount, dir)
		return err == nil && filepath.IsLocal(relative)
	})
}
