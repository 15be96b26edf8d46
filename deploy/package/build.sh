# shellcheck shell=bash
# What the scripts that build packages and images share.

CHECKOUT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

# Packages and images must use the distribution's libraries. A separately installed GCC can put its own libgcc_s first in the search path.
# shellcheck disable=SC2034
SYSTEM_LIBRARIES=/lib/$(uname -m)-linux-gnu

source_version() { sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"$/\1/p' "$CHECKOUT/Cargo.toml"; }

# The short commit, with `-dirty` if files differ from it. Without Git, TWINFEED_COMMIT may name it.
source_commit() {
  local commit
  if [[ -e $CHECKOUT/.git ]] && commit=$(git -C "$CHECKOUT" rev-parse --short HEAD 2>/dev/null); then
    [[ -z $(git -C "$CHECKOUT" --no-optional-locks status --porcelain) ]] || commit+=-dirty
  else
    commit=${TWINFEED_COMMIT:-unknown}
  fi
  printf '%s\n' "$commit"
}

# A release links the OpenSSL and zstd that Cargo.lock pins, statically, where `./dev` otherwise uses this machine's.
set_up_release_build() {
  unset OPENSSL_LIB_DIR OPENSSL_INCLUDE_DIR OPENSSL_NO_VENDOR OPENSSL_STATIC ZSTD_SYS_USE_PKG_CONFIG
  # Incremental compilation gives slower code.
  export CARGO_INCREMENTAL=0
  TWINFEED_COMMIT=$(source_commit)
  export TWINFEED_COMMIT
}

# The commit that a `twinfeed` binary was built from.
binary_commit() {
  local printed
  printed=$("$1" --version 2>/dev/null) || true
  if [[ $printed =~ commit\ ([^,\)]+) ]]; then echo "${BASH_REMATCH[1]}"; else echo unknown; fi
}

# DEBIAN_MIRROR, or else the first of this machine's mirrors that has bookworm. Other Debian releases and Ubuntu have none.
debian_mirror() {
  local mirror=${DEBIAN_MIRROR:-}
  if [[ -z $mirror ]] && command -v apt-get >/dev/null; then
    # shellcheck disable=SC2016
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Codename: bookworm' 'Created-By: Packages' | sed -n '1s|/$||p')
  fi
  printf '%s\n' "${mirror:-http://deb.debian.org/debian}"
}
