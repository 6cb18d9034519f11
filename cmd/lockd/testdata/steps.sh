# Functions for the scenarios in pages/. See runScenario. Descriptor 5 is a terminal, and
# descriptor 4 is its keyboard.

out=$SCRATCH/out
PATH=$SCRATCH:$PATH
trap 'echo "last output:"; cat "$out"' EXIT

# run STEP runs a step in this shell, and leaves its output in $out. If the page shows output, the
# two must match.
run() {
	sed 's/^/$ /' "$1"
	rm -f "$out" # a background command may still write to the old file
	if [ -s "$1.want" ]; then
		eval "$(cat "$1")" >"$out" 2>&1 && status=0 || status=$?
		matches "$1.want" "$out" && return $status
	else
		eval "$(cat "$1")" >"$out" 2>&1
	fi
}

# run_with PATTERN VALUE STEP is like run, with a real value in place of an example value.
run_with() {
	sed -Ei "s/$1/$2/" "$3"
	run "$3"
}

# run_failing CODE STEP is like run for a console command that exits with CODE.
run_failing() {
	! run "$2" && [ $status = "$1" ] && matches "$2.want" "$out"
}

# matches WANT GOT compares two files. WANT may have one line "...", which matches any lines.
matches() {
	mask <"$1" >"$1.masked"
	gap=$(sed -n '/^\.\.\.$/=' "$1")
	if [ -n "$gap" ]; then
		head -n $((gap - 1)) "$2"
		echo ...
		tail -n $(($(wc -l <"$1") - gap)) "$2"
	else
		cat "$2"
	fi | mask | diff "$1.masked" -
}

# mask replaces the values that vary between runs.
mask() {
	sed -E '
		s/[0-9a-f]{32}/ID/g
		s/[0-9]{15,}/TOKEN/g
		s/([0-9-]{10}[ T])?[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]+)?Z?/TIME/g
		s/\b([0-9.]+(ms|s|m))+\b/DURATION/g
		s/[[:alnum:]_.-]+(:|, PID )[0-9]+/HOST\1N/g
		s/"[^" ]+@[^" ]+"/"OPERATOR"/
		s/(term |"valid_ms": |"session_index":|^leader +n|^via +n)[0-9]+/\1N/g
		/^n[0-9] /{ s/leader|follower|voter/VOTER/; s/  ([0-9]+|-|DURATION)/  N/g; s/ v[0-9].*/ BUILD/; }
		s/ +/ /g'
}

# await COMMAND... polls a read-only command until it succeeds.
await() {
	deadline=$(($(date +%s) + 60))
	until "$@" >"$SCRATCH/poll" 2>&1; do
		if [ "$(date +%s)" -gt $deadline ]; then
			echo "timed out waiting for: $*"
			cat "$SCRATCH/poll"
			exit 1
		fi
		sleep 0.2
	done
}

# prints PATTERN COMMAND... reports whether the command's output contains the pattern.
prints() (
	pattern=$1
	shift
	"$@" | grep -- "$pattern"
)

# write_script FILE creates an executable from the shell commands on standard input.
write_script() {
	{ echo '#!/bin/sh' && cat; } >"$1"
	chmod +x "$1"
}
