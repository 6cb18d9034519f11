#!/usr/bin/env bash
# Checks every Java file in the repository with Checkstyle and the compiler's warnings. Requires JDK
# 17 or later, and the Debian packages that .ci/install lists.
set -euo pipefail
cd "$(dirname "$0")/../.."

skip() {
	echo "skipping Java checks: $1" >&2
	[[ ${CI-} != true ]]
	exit
}

javac=(javac --release 17 -encoding UTF-8 -proc:none -Werror -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC)
"${javac[@]}" -version &>/dev/null || skip 'javac 17 or later is not on the PATH'
command -v checkstyle >/dev/null || skip 'checkstyle is not on the PATH'
junit=/usr/share/java/junit-jupiter-api.jar
libraries=
for name in junit-{jupiter-{api,engine,params},platform-launcher} gson quartz2 spring3-{beans,context,core} \
	curator-{client,framework,recipes} zookeeper{,-jute}; do
	[[ -f /usr/share/java/$name.jar ]] || skip "/usr/share/java/$name.jar is missing"
	libraries+=:/usr/share/java/$name.jar
done

tmp=$(mktemp -d)
trap 'wait; rm -rf "$tmp"' EXIT
# The bash of macOS lacks mapfile. No path contains white space.
# shellcheck disable=SC2207
module=($(find client/java/src/main -name '*.java'))
# shellcheck disable=SC2207
others=($(find client/java/src/test examples bench integrations -name node_modules -prune -o -name '*.java' -print))

JAVA_ARGS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC' \
	checkstyle -c client/java/checkstyle.xml "${module[@]}" "${others[@]}" >"$tmp/checkstyle" 2>&1 &
checkstyle=$!

# pom.xml explains --add-reads.
"${javac[@]}" -Xlint:all -Xdoclint:all,-missing --add-reads io.github.lockd=ALL-UNNAMED \
	-cp "$junit" -d "$tmp/module" "${module[@]}"

# Many programs are named Main. To compile them together, a copy of each file without a package gets
# one that is named after its directory. The line numbers do not change.
for file in "${others[@]}"; do
	dir=${file%/*}
	mkdir -p "$tmp/$dir"
	{
		grep -q '^package ' "$file" || printf 'package %s; ' "${dir//[^[:alnum:]]/_}"
		cat "$file"
	} >"$tmp/$file"
done
# The manifests of Debian's jars refer to optional jars, which -Xlint:path reports as missing.
(cd "$tmp" && "${javac[@]}" -Xlint:all,-path -cp "module$libraries" -d others "${others[@]}")

wait "$checkstyle" || {
	cat "$tmp/checkstyle" >&2
	exit 1
}
