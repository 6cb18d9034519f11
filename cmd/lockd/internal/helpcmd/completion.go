package helpcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
)

// The completion scripts pass the words up to the cursor to the hidden "complete" command. It
// prints one candidate per line, followed by a tab and a description.
const bashCompletion = `# lockd completion for bash: source <(lockd completion bash)
_lockd() {
	local IFS=$'\n' cur=${COMP_WORDS[COMP_CWORD]}
	local words=("${COMP_WORDS[@]:1:COMP_CWORD}")
	COMPREPLY=($(lockd complete -- "${words[@]}" 2>/dev/null | cut -f1))
	[[ ${#COMPREPLY[@]} -eq 0 ]] && COMPREPLY=($(compgen -f -- "$cur"))
}
complete -F _lockd lockd
`

const zshCompletion = `#compdef lockd
# lockd completion for zsh: source <(lockd completion zsh)
_lockd() {
	local -a found
	local candidate explanation
	while IFS=$'\t' read -r candidate explanation; do
		found+=("${candidate//:/\\:}:${explanation}")
	done < <(lockd complete -- "${(@)words[2,CURRENT]}" 2>/dev/null)
	if (( ${#found} )); then
		_describe lockd found
	else
		_files
	fi
}
if [[ $funcstack[1] == _lockd ]]; then # loaded from $fpath by the first completion
	_lockd "$@"
else
	compdef _lockd lockd
fi
`

const fishCompletion = `# lockd completion for fish: lockd completion fish | source
function __lockd_complete
	set -l words (commandline -opc) (commandline -ct)
	lockd complete -- $words[2..-1] 2>/dev/null
end
complete -c lockd -a '(__lockd_complete)'
`

const (
	listNamesTimeout = 700 * time.Millisecond
	maxCompletions   = 100
)

// Completion returns the command "lockd completion".
func Completion(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "completion",
		Category:  command.GroupOther,
		Usage:     "Generate a shell completion script",
		UsageText: "lockd completion bash|zsh|fish",
		Description: `The script completes commands, flags, and the names of locks and pools.

Examples:
source <(lockd completion bash)         # in ~/.bashrc
lockd completion fish | source`,
		Action: p.Action(func(_ context.Context, c *command.Context) error {
			args, err := c.Args("SHELL")
			if err != nil {
				return err
			}
			scripts := map[string]string{"bash": bashCompletion, "zsh": zshCompletion, "fish": fishCompletion}
			script, ok := scripts[args[0]]
			if !ok {
				return c.UsageErrorf("unsupported shell %q (use bash, zsh or fish)", args[0])
			}
			_, err = fmt.Fprint(c.Stdout, script)
			return err
		}),
	}
}

// Complete returns the hidden command that the completion scripts call.
func Complete(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "complete", Hidden: true, UsageText: "lockd complete -- WORD...",
		Action: p.Action(func(ctx context.Context, c *command.Context) error {
			_, args := cmdline.SplitCommand(c.Flags.Args().Slice())
			if len(args) == 0 {
				return nil
			}
			for _, line := range complete(ctx, c, args[:len(args)-1], args[len(args)-1]) {
				fmt.Fprintln(c.Stdout, line)
			}
			return nil
		}),
	}
}

// complete returns the candidates for a partial word that follows the given words.
func complete(ctx context.Context, c *command.Context, preceding []string, partial string) []string {
	line, err := cmdline.Parse(c.App(), preceding)
	if err != nil || line.Rest != nil {
		return nil // the shell completes flag values and the arguments after "--"
	}
	var candidates []string
	add := func(word, description string) {
		if strings.HasPrefix(word, partial) {
			candidates = append(candidates, word+"\t"+description)
		}
	}
	switch l := line.Last(); {
	case strings.HasPrefix(partial, "-"):
		for _, l := range slices.Backward(line.Levels) {
			for _, f := range l.Flags {
				if d, ok := f.(cli.DocGenerationFlag); ok {
					add("--"+f.Names()[0], strings.ReplaceAll(d.GetUsage(), "`", ""))
				}
			}
		}
	case len(l.Commands) > 0:
		for _, sub := range l.Commands {
			if !sub.Hidden {
				add(sub.Name, sub.Usage)
			}
		}
	case l.Name == "completion":
		for _, shell := range []string{"bash", "zsh", "fish"} {
			add(shell, "")
		}
	case len(line.Args) == 0 && (slices.Contains(line.Path(), "pool") || l.Name == "shards"):
		for _, name := range listNames(ctx, c, partial, poolNames) {
			add(name, "")
		}
	case len(line.Args) == 0 &&
		slices.Contains([]string{"lock", "elect", "ls", "show", "leader", "watch", "check-token"}, l.Name):
		for _, name := range listNames(ctx, c, partial, lockNames) {
			add(name, "")
		}
	}
	return candidates
}

// A nameLister returns up to maxCompletions names that start with prefix. It ignores errors.
type nameLister func(ctx context.Context, cl *client.Client, prefix string) []string

// listNames calls list with a new client, and stops it after listNamesTimeout.
func listNames(ctx context.Context, c *command.Context, prefix string, list nameLister) []string {
	cl, err := c.Connect()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listNamesTimeout)
	defer cancel()
	names := list(ctx, cl, prefix)
	_ = cl.Close(ctx) // the error does not matter, because the client holds no locks
	return names
}

func lockNames(ctx context.Context, cl *client.Client, prefix string) (names []string) {
	for s, err := range cl.List(ctx, prefix, client.Stale()) {
		if err != nil || len(names) == maxCompletions {
			break
		}
		names = append(names, s.Name)
	}
	return names
}

func poolNames(ctx context.Context, cl *client.Client, prefix string) (names []string) {
	pools, _ := cl.Pools(ctx, prefix, client.Stale())
	for _, pool := range pools[:min(len(pools), maxCompletions)] {
		names = append(names, pool.Name)
	}
	return names
}
