package cmdline

import (
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

const variablePrefix = "LOCKD_"

// Variable returns the name of the environment variable that corresponds to a flag.
func Variable(flag string) string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// An UnknownVariable is an environment variable that starts with LOCKD_ and that no command reads.
type UnknownVariable struct {
	Name   string
	Flag   string // the flag that the variable probably stands for; empty if there is none
	advice string
}

// String describes the problem and the remedy. It omits the value, which may be a secret.
func (v UnknownVariable) String() string { return "unknown environment variable " + v.Name + v.advice }

// outputVariable matches the variables that lockd sets for a child process.
var outputVariable = regexp.MustCompile(
	`^LOCKD_(LOCK|TOKENS?|SESSION|TTL_MS|PREVIOUS(_TOKEN|_OUTCOME|_EXIT_CODE)?|SLOT|ITEM|POOL_COUNT|` +
		`EVENT(_\w+)?|KEEPER)=`)

// binaryVariable selects the binary that the clients' test helpers run.
const binaryVariable = "LOCKD_BINARY"

// serviceLink matches the variables that Kubernetes and Docker set for a service whose name starts
// with "lockd".
var serviceLink = regexp.MustCompile(
	`^LOCKD_((\w+_)?(SERVICE_(HOST|PORT\w*)=|PORT_\d+_(TCP|UDP|SCTP)\w*=|PORT=(tcp|udp|sctp)://)|ENV_)`)

// foreignVariables lists the names that other clients and servers use for a flag, without
// separators.
var foreignVariables = []struct{ flag, names string }{
	{"endpoints", "addr addrs address addresses host hosts port server servers url urls uri nodes"},
	{"http", "httpaddr httpaddress httpurl"},
	{"tls", "ssl usetls tlsenabled"},
	{"cacert", "ca cafile capath cacertfile"},
	{"cert", "certfile clientcert"},
	{"key", "keyfile clientkey"},
	{"server-name", "tlsservername"},
	{"credential-file", "credential credentials password"},
	{"config", "conf configfile configpath"},
	{"name", "nodename"},
	{"data-dir", "data datapath datadirectory"},
	{"gossip-key-file", "gossipkey"},
	{"tls-cert", "tlscertfile"},
	{"tls-key", "tlskeyfile"},
	{"tls-ca", "tlscafile tlscacert"},
	{"tls-client-ca", "tlsclientcafile"},
}

// UnknownVariables returns the variables in environ that look like options of lockd, but that no
// command of app reads. The flags of the running command are the candidates for a match.
func UnknownVariables(environ []string, app *cli.App, flags []cli.Flag) (unknown []UnknownVariable) {
	var known []string
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if runtime.GOOS == "windows" { // names are not case-sensitive
			name = strings.ToUpper(name)
		}
		word, ok := strings.CutPrefix(strings.ToUpper(name), variablePrefix)
		if !ok || value == "" || outputVariable.MatchString(entry) || serviceLink.MatchString(entry) {
			continue
		}
		if known == nil {
			known = append(variableNames(app.Flags, app.Commands), binaryVariable)
		}
		if slices.Contains(known, variablePrefix+word) && name == variablePrefix+word {
			continue
		}
		v := UnknownVariable{Name: name, advice: Suggest(word, trimPrefixes(known), variablePrefix)}
		if f := intendedFlag(word, flags); f != nil {
			v.Flag = f.Names()[0]
			v.advice = fmt.Sprintf("; use the flag --%s", v.Flag)
			if variables := EnvVars(f); len(variables) > 0 {
				v.advice = fmt.Sprintf("; did you mean %s?", variables[0])
			}
		}
		unknown = append(unknown, v)
	}
	return unknown
}

// variableNames returns the environment variables of flags, and of all flags of commands.
func variableNames(flags []cli.Flag, commands []*cli.Command) (names []string) {
	for _, f := range flags {
		names = append(names, EnvVars(f)...)
	}
	for _, c := range commands {
		names = append(names, variableNames(c.Flags, c.Subcommands)...)
	}
	return names
}

func trimPrefixes(variables []string) (words []string) {
	for _, name := range variables {
		words = append(words, strings.TrimPrefix(name, variablePrefix))
	}
	return words
}

// intendedFlag returns the flag that word stands for, or nil. It allows only one typing error,
// because a match can turn a working command into an error.
func intendedFlag(word string, flags []cli.Flag) cli.Flag {
	const minMisspelledLen = 5 // shorter words are often one letter away from an unrelated word
	squeeze := strings.NewReplacer("_", "", "-", "")
	word = squeeze.Replace(strings.ToLower(word))
	for _, foreign := range foreignVariables {
		if f := Lookup(flags, foreign.flag); f != nil && slices.Contains(strings.Fields(foreign.names), word) {
			return f
		}
	}
	var misspelled cli.Flag
	for _, f := range flags {
		switch name := squeeze.Replace(f.Names()[0]); {
		case name == word:
			return f
		case len(EnvVars(f)) > 0 && len(name) >= minMisspelledLen && editDistance(word, name) == 1:
			misspelled = f
		}
	}
	return misspelled
}
