# shellcheck shell=bash
# Downloads Kubernetes, a container runtime and Kafka, and builds the old release. All of it is cached.

CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/twinfeed
OLD_RELEASE=4c02b68
# Later kubelets refuse cgroup v1.
KUBERNETES_VERSION=1.34
KUBERNETES=$CACHE/kubernetes-$KUBERNETES_VERSION
RUNTIME=$CACHE/container-runtime
KAFKA=$CACHE/kafka-$(sed -n '/<artifactId>kafka/{n;s/.*<version>\(.*\)<.*/\1/p;q;}' "$ROOT/chaos-tests/pom.xml")

# cached DIRECTORY FUNCTION: fills the directory with the function, unless an earlier run has completed that.
cached() {
  [[ ! -e $1/.complete ]] || return 0
  mkdir -p "$CACHE"
  (
    flock 9 || exit
    [[ ! -e $1/.complete ]] || exit 0
    say "preparing $1"
    rm -rf "$1" && "$2" "$1" && touch "$1/.complete"
  ) 9>"$1.lock"
}

install_commands() {
  local need missing=()
  for need in ip:iproute2 curl:curl jq:jq openssl:openssl java:default-jre-headless git:git; do
    command -v "${need%%:*}" >/dev/null || missing+=("${need#*:}")
  done
  ((${#missing[@]})) || return 0
  say "installing ${missing[*]}"
  apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
}

download_kubernetes() {
  command -v micromamba >/dev/null || give_up "micromamba is required, to download Kubernetes from conda-forge"
  micromamba create --yes --quiet --prefix "$1" --channel conda-forge \
    kubernetes-{server,node,client}="$KUBERNETES_VERSION" kubernetes-helm=4 etcd coredns >/dev/null
}

# The packages are only unpacked: installing them would start containerd and a firewall service on the machine.
download_runtime() {
  local package
  mkdir -p "$1/packages" && apt-get update -qq || return
  (cd "$1/packages" && apt-get download -qq -o APT::Sandbox::User=root containerd runc containernetworking-plugins nftables \
    libnftables1 libnftnl11 libmnl0 libxtables12 libjansson4 libedit2 libbsd0 libseccomp2) || return
  for package in "$1"/packages/*.deb; do
    dpkg --extract "$package" "$1" || return
  done
  rm -r "$1/packages"
}

install_tools() {
  install_commands || give_up "cannot install Debian packages"
  cached "$KUBERNETES" download_kubernetes || give_up "cannot download Kubernetes"
  cached "$RUNTIME" download_runtime || give_up "cannot download the container runtime"
  # `broker` downloads the jars, and stops at the end of its input.
  [[ -d $KAFKA ]] || "$BINARIES/broker" </dev/null >/dev/null || give_up "cannot download Kafka with $BINARIES/broker"
}

compile_old_release() {
  mkdir -p "$1/source" && git -C "$ROOT" archive "$OLD_RELEASE" | tar -x -C "$1/source" || return
  (cd "$1/source" && CARGO_TARGET_DIR=$1/target CARGO_PROFILE_RELEASE_DEBUG=0 cargo build --locked --release --quiet \
    --package twinfeed-node --package twinfeed-ctl --bin twinfeed --bin wsctl) || return
  mv "$1/target/release/twinfeed" "$1/target/release/wsctl" "$1" && rm -rf "$1/source" "$1/target"
}
