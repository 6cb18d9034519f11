#!/usr/bin/env bash
# Runs Maven offline, with the plugins and libraries of the Debian packages that .ci/install lists.
# REPOSITORY is the local repository to use. If it does not exist, it is filled with links to
# Debian's repository, which stays unchanged.
#
#   offline-mvn.sh REPOSITORY ARGUMENT...
set -euo pipefail
repository=${1:?usage: offline-mvn.sh REPOSITORY ARGUMENT...}
debian=/usr/share/maven-repo
surefire=("$debian"/org/apache/maven/surefire/surefire-junit-platform/[0-9]*)
if ! command -v mvn >/dev/null || [[ ! -d ${surefire[0]} ]]; then
	echo "offline-mvn.sh: Debian's Maven packages are missing: see CONTRIBUTING.md#releases" >&2
	exit 1
fi
[[ -d $repository ]] || cp --recursive --symbolic-link "$debian" "$repository"
export MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC ${MAVEN_OPTS-}"
# Debian's version of Surefire differs from the one in pom.xml.
exec mvn --offline --batch-mode -Dmaven.repo.local="$repository" -Dsurefire.version="${surefire[0]##*/}" "${@:2}"
