#!/usr/bin/env bash
# Builds a release: an archive, a .deb, an .rpm, the Helm chart, an SBOM, their checksums, and the image if a Docker engine answers.
# `./dev release` installs the tools and runs this script.
#
#   --binaries DIR   package `twinfeed` and `wsctl` from DIR, built from this checkout, instead of compiling them
#   --out DIR        where to write the files; default: dist in the checkout
#   --revision N     the packages' revision, which orders builds of the same version; default: 1
#   --no-image       do not build the image
#   --fast           compress as little as possible
#
# TWINFEED_MAINTAINER sets the packages' maintainer, as `Name <address>`. SOURCE_DATE_EPOCH sets the time of their
# files; the default is the time of the commit.
set -euo pipefail
umask 022
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=deploy/package/build.sh
source "$here/package/build.sh"

usage() { sed -n '2,/^set /{/^set /!s/^# \{0,1\}//p;}' "${BASH_SOURCE[0]}"; }
say() { printf 'release: %s\n' "$*"; }
fail() {
  say "$@" >&2
  exit 1
}

compile() {
  set_up_release_build
  cargo build --manifest-path "$CHECKOUT/Cargo.toml" --locked --release \
    --package twinfeed-node --package twinfeed-ctl --bin twinfeed --bin wsctl
  binaries=$(cargo metadata --manifest-path "$CHECKOUT/Cargo.toml" --format-version 1 --no-deps |
    python3 -c 'import json, sys; print(json.load(sys.stdin)["target_directory"])')/release
}

# Fills $tree, which is laid out like /usr, with the files that all formats have.
stage() {
  local program doc=$tree/share/doc/twinfeed
  mkdir -p "$tree"/{bin,lib/systemd/system} "$doc/examples" \
    "$tree"/share/{man/man1,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
  for program in twinfeed wsctl; do
    strip --remove-section=.comment -o "$tree/bin/$program" "$binaries/$program" || fail "no usable $binaries/$program"
    chmod 0755 "$tree/bin/$program"
    "$tree/bin/$program" man --dir "$tree/share/man/man1" >"$work/log" 2>&1 || fail "\`$program man\` failed: $(<"$work/log")"
    "$tree/bin/$program" completion bash >"$tree/share/bash-completion/completions/$program"
    "$tree/bin/$program" completion zsh >"$tree/share/zsh/site-functions/_$program"
    "$tree/bin/$program" completion fish >"$tree/share/fish/vendor_completions.d/$program.fish"
  done
  gzip -9n "$tree"/share/man/man1/*.1

  local built
  built=$("$tree/bin/twinfeed" --version)
  [[ "$built " == "twinfeed $version "* ]] || fail "the binaries are \`$built\`, but this checkout is version $version"
  commit=$(binary_commit "$tree/bin/twinfeed")
  [[ $commit == "$(source_commit)" ]] ||
    say "warning: the binaries are of commit $commit, but the documentation and the SBOM's crates are of $(source_commit)"

  cp "$here"/systemd/*.service "$tree/lib/systemd/system/"
  cp -r "$CHECKOUT"/{LICENSE,README.md,CHANGELOG.md,CONTRIBUTING.md,docs} "$doc/"
  cp -r "$here"/{package/node.toml,examples/feeds,examples/markets,alerts/alert-rules.yml} "$doc/examples/"
  cp "$here/systemd/node.toml" "$doc/examples/cluster.toml"
  cp "$here/observability/dashboards/twinfeed.json" "$doc/examples/dashboard.json"
  python3 "$here/package/sbom.py" --binaries "$tree/bin" --commit "$commit" --sbom "$doc/sbom.cdx.json" --notices "$doc/THIRD-PARTY-NOTICES"
  cp "$doc/sbom.cdx.json" "$files/twinfeed-$version.cdx.json"
  chmod -R u=rwX,go=rX "$tree"
}

# Lays a package's files out in a directory. They are links to those in $tree: replace them, never edit them.
package_tree() {
  install -D -m 0644 "$here/package/node.toml" "$1/etc/twinfeed/node.toml"
  cp -al "$tree" "$1/usr"
}

# fill_in TEMPLATE [NAME=VALUE...]: prints the template with its @NAME@ placeholders replaced.
fill_in() {
  local text pair
  text=$(<"$1")
  # Both package formats sort a tilde before the release itself, as a pre-release must.
  for pair in "VERSION=${version//-/\~}" "REVISION=$revision" "COMMIT=$commit" "MAINTAINER=$maintainer" "${@:2}"; do
    text=${text//"@${pair%%=*}@"/"${pair#*=}"}
  done
  printf '%s\n' "$text"
}

build_archive() {
  local name
  name=twinfeed-$version-linux-$(uname -m)
  cp -al "$tree" "$work/$name"
  sed -i 's|=/usr/bin/|=/usr/local/bin/|; s|file:/usr/share/|file:/usr/local/share/|' "$work/$name"/lib/systemd/system/*.service
  tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c "$name" |
    gzip -n "-$gzip_level" >"$files/$name.tar.gz"
}

# Writes what `helm package` would: the chart's directory, with files in place of its links.
build_chart() {
  tar -C "$here/helm" --dereference --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c twinfeed |
    gzip -n "-$gzip_level" >"$files/twinfeed-$(sed -n 's/^version: //p' "$here/helm/twinfeed/Chart.yaml").tgz"
}

build_deb() {
  local root=$work/deb/debian/twinfeed libraries
  local doc=$root/usr/share/doc/twinfeed
  package_tree "$root"
  mv "$root/usr/share/zsh/site-functions" "$root/usr/share/zsh/vendor-completions"
  rm "$doc/LICENSE"
  install -m 0644 "$here/package/deb/copyright" "$doc/"
  gzip -9n <"$doc/CHANGELOG.md" >"$doc/changelog.gz"
  rm "$doc/CHANGELOG.md"
  # The pages link to the changelog, which has Debian's name here.
  find "$doc" -name '*.md' -exec sed -i 's|CHANGELOG\.md)|changelog.gz)|g' {} +
  fill_in "$here/package/deb/changelog" "DATE=$(date -uR -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$doc/changelog.Debian.gz"
  install -D -m 0644 "$here/package/deb/lintian-overrides" "$root/usr/share/lintian/overrides/twinfeed"

  install -D -t "$root/DEBIAN" "$here"/package/deb/{postinst,prerm,postrm}
  echo /etc/twinfeed/node.toml >"$root/DEBIAN/conffiles"
  (cd "$root" && find usr -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
  # dpkg-shlibdeps expects to run in a source package.
  touch "$work/deb/debian/control"
  libraries=$(cd "$work/deb" && dpkg-shlibdeps -l"$SYSTEM_LIBRARIES" -O debian/twinfeed/usr/bin/*)
  fill_in "$here/package/deb/control" "ARCHITECTURE=$(dpkg --print-architecture)" "LIBRARIES=${libraries#shlibs:Depends=}" \
    "SIZE=$(du -sk --apparent-size "$root/usr" | cut -f 1)" >"$root/DEBIAN/control"
  dpkg-deb --root-owner-group "${deb_compression[@]}" --build "$root" "$files" >/dev/null
}

build_rpm() {
  local top=$work/rpm
  package_tree "$top/tree"
  # Licences are installed even where documentation is not.
  mkdir -p "$top/tree/usr/share/licenses/twinfeed"
  mv "$top"/tree/usr/share/doc/twinfeed/{LICENSE,THIRD-PARTY-NOTICES} "$top/tree/usr/share/licenses/twinfeed/"
  fill_in "$here/package/rpm/twinfeed.spec" >"$top/twinfeed.spec"
  rpmbuild -bb --define "_topdir $top" --define "_dbpath $top/db" --define "_tmppath $top" --define "tree $top/tree" \
    --define "_binary_payload $rpm_compression" --define "_buildhost localhost" --define "use_source_date_epoch_as_buildtime 1" \
    --define "clamp_mtime_to_source_date_epoch 1" "$top/twinfeed.spec" >"$work/log" 2>&1 || fail "rpmbuild failed: $(tail -n 20 "$work/log")"
  mv "$top"/RPMS/*/*.rpm "$files/"
}

build_image() {
  if [[ -z $wants_image ]]; then
    say "the image was NOT built, because of --no-image"
  elif ! docker version >/dev/null 2>&1; then
    say "the image was NOT built, because no Docker engine answers"
  else
    TWINFEED_IMAGE=twinfeed:$version "$here/images.sh" --only-twinfeed --binaries "$tree/bin"
  fi
}

binaries=
out=$CHECKOUT/dist
revision=1
wants_image=yes
gzip_level=9 deb_compression=(-Zxz) rpm_compression=w6.xzdio
while (($#)); do
  case $1 in
  --binaries) binaries=${2:?--binaries needs a directory} && shift ;;
  --out) out=${2:?--out needs a directory} && shift ;;
  --revision) revision=${2:?--revision needs a number} && shift ;;
  --no-image) wants_image= ;;
  --fast) gzip_level=1 deb_compression=(-Zgzip -z1) rpm_compression=w1.gzdio ;;
  -h | --help)
    usage
    exit
    ;;
  *) fail "unknown argument $1; see --help" ;;
  esac
  shift
done
[[ $revision =~ ^[1-9][0-9]*$ ]] || fail "--revision needs a positive number, not \`$revision\`"
for tool in cargo python3 strip dpkg-deb dpkg-shlibdeps rpmbuild; do
  command -v "$tool" >/dev/null || fail "$tool is not installed: run ./dev release, which installs it"
done

version=$(source_version)
maintainer=${TWINFEED_MAINTAINER:-Twinfeed maintainers <maintainers@twinfeed.invalid>}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$CHECKOUT" log -1 --format=%ct 2>/dev/null || date +%s)}
work=$(mktemp -d "${TMPDIR:-/tmp}/twinfeed-release.XXXXXX")
trap 'rm -rf "$work"' EXIT
tree=$work/tree
files=$work/files
mkdir -p "$files" "$out"

[[ -n $binaries ]] || compile
export SOURCE_DATE_EPOCH
stage
build_archive
build_deb
build_rpm
build_chart
(cd "$files" && sha256sum -- twinfeed* >SHA256SUMS)
cp "$files"/* "$out/"
say "built version $version of commit $commit in $out:"
(cd "$files" && du -h --apparent-size -- *)
build_image
