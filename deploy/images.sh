#!/usr/bin/env bash
# Provides the images for deploy/compose.yaml. Existing images are kept, and missing ones are pulled. If that fails, the
# base image is built with debootstrap, Kafka's from its Maven jars and PostgreSQL's from Debian's package, under the
# official names.
#
#   deploy/images.sh                    compile Twinfeed in a container
#   deploy/images.sh --binaries DIR     use stripped copies of `twinfeed` and `wsctl` from DIR
#   deploy/images.sh --only-twinfeed    leave out Kafka and PostgreSQL
#
# TWINFEED_IMAGE names Twinfeed's image; the default is twinfeed:local.
# DEBIAN_MIRROR sets the mirror for debootstrap; the default is the first one in this machine's apt sources. The usual
# proxy variables apply. Building the base image needs root and debootstrap; the Kafka image needs mvn, or jars in JARS.
# Exit code 69: an image can be neither pulled nor built on this machine.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=deploy/package/build.sh
source "$here/package/build.sh"

debian=debian:bookworm-slim
kafka=apache/kafka:4.3.0
postgres=postgres:15-bookworm
image=${TWINFEED_IMAGE:-twinfeed:local}
pom=$here/../chaos-tests/pom.xml

usage() { sed -n '2,/^set /{/^set /!s/^# \{0,1\}//p;}' "${BASH_SOURCE[0]}"; }
say() { printf 'images: %s\n' "$*"; }
fail() {
  printf 'images: %s\n' "$*" >&2
  exit 1
}
# Exits because an image can be neither pulled nor built on this machine.
unavailable() {
  printf 'images: %s\n' "$*" >&2
  exit 69
}

scratch=$(mktemp -d "${TMPDIR:-/tmp}/twinfeed-images.XXXXXX")
trap 'rm -rf "$scratch"' EXIT
log=$scratch/log
work=$scratch/work

new_work() {
  rm -rf "$work"
  mkdir "$work"
}

# Succeeds if the engine has the image or can pull it.
present() {
  if docker image inspect "$1" >/dev/null 2>&1; then
    say "$1 is present"
  elif docker pull --quiet "$1" >/dev/null 2>&1; then
    say "$1 was pulled"
  else
    say "$1 cannot be pulled; building it locally"
    return 1
  fi
}

# Builds with the host's network and proxies, because a bridge network may have no outside access.
build() {
  local arguments=(--network host) name
  for name in http_proxy https_proxy no_proxy HTTP_PROXY HTTPS_PROXY NO_PROXY; do
    [[ -z ${!name:-} ]] || arguments+=(--build-arg "$name")
  done
  docker build "${arguments[@]}" "$@" >"$log" 2>&1
}

build_debian() {
  ((EUID == 0)) || unavailable "debootstrap needs root to build $debian"
  command -v debootstrap >/dev/null || unavailable "debootstrap is not installed: apt-get install debootstrap"
  new_work
  debootstrap --variant=minbase bookworm "$work/root" "$(debian_mirror)" >"$log" 2>&1 ||
    unavailable "debootstrap failed: $(tail -n 1 "$log")"
  # As in the official slim image: no documentation, no translations, no package lists.
  rm -rf "$work"/root/var/{cache/apt,lib/apt/lists,log}/* "$work"/root/usr/share/{doc,man,info,locale}/*
  tar -C "$work/root" -c . | docker import --change 'CMD ["bash"]' - "$debian" >/dev/null
}

build_kafka() {
  new_work
  mkdir "$work/jars"
  local cached=${JARS:-${XDG_CACHE_HOME:-$HOME/.cache}/twinfeed/kafka-${kafka##*:}}
  if [[ -d $cached ]]; then
    cp "$cached"/*.jar "$work/jars/"
  else
    command -v mvn >/dev/null || unavailable "mvn is not installed, and there are no jars in $cached: set JARS"
    mvn -q -B -f "$pom" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$work/jars" ||
      unavailable "mvn could not fetch Kafka"
  fi
  cp "$here/kafka/start-kafka" "$work/"
  # The build installs a Java runtime from the mirror, which may be unreachable.
  build --file "$here/kafka/Dockerfile" --tag "$kafka" "$work" || unavailable "$kafka cannot be built: $(tail -n 1 "$log")"
}

build_postgres() {
  build --tag "$postgres" "$here/postgres" || unavailable "$postgres cannot be built: $(tail -n 1 "$log")"
}

build_twinfeed() {
  local options=(--file "$here/Dockerfile" --build-arg VERSION="$(source_version)" --tag "$image")
  if [[ -z $1 ]]; then
    build "${options[@]}" --build-arg TWINFEED_COMMIT="$(source_commit)" "$CHECKOUT" ||
      fail "the build of $image failed: $(tail -n 20 "$log")"
    return
  fi
  new_work
  local binary
  for binary in twinfeed wsctl; do
    strip -o "$work/$binary" "$1/$binary" || fail "no usable $1/$binary"
    chmod 0755 "$work/$binary"
  done
  build "${options[@]}" --build-arg TWINFEED_COMMIT="$(binary_commit "$work/twinfeed")" --target prebuilt "$work" ||
    fail "the build of $image failed: $(tail -n 20 "$log")"
}

binaries=
only_twinfeed=
while (($#)); do
  case $1 in
  --binaries)
    binaries=${2:?--binaries needs a directory}
    shift 2
    ;;
  --only-twinfeed)
    only_twinfeed=yes
    shift
    ;;
  -h | --help)
    usage
    exit
    ;;
  *) fail "unknown argument $1; see --help" ;;
  esac
done

docker version >/dev/null 2>&1 || unavailable "cannot connect to a Docker engine"
present "$debian" || build_debian
if [[ -z $only_twinfeed ]]; then
  present "$kafka" || build_kafka
  present "$postgres" || build_postgres
fi
build_twinfeed "$binaries"
size() { docker image inspect --format '{{.Size}}' "$1"; }
above=$(($(size "$image") - $(size "$debian")))
say "built $image: $((above / 1000000)) MB larger than $debian"
