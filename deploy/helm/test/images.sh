# shellcheck shell=bash
# Builds images from this machine's files, as archives in the format of `docker save`, so that no registry is needed.

# What the chart's scripts and the test use of the Debian base in deploy/Dockerfile.
BASE_PROGRAMS=(/usr/bin/{dash,date,grep,head,printenv,rm,sed,sleep,sort,tail,tr})

# image NAME:TAG CONFIG PROGRAM...: packs the programs and their libraries. CONFIG is the image's configuration as JSON.
image() {
  local name=$1 config=$2 directory=$WORK/image program library layer
  shift 2
  mkdir -p "$directory"/root/{etc,usr/bin,var/lib/twinfeed} "$WORK/images"
  ln -s usr/bin "$directory/root/bin"
  ln -s dash "$directory/root/usr/bin/sh"
  echo 'hosts: files dns' >"$directory/root/etc/nsswitch.conf"
  for program in "$@"; do
    install "$program" "$directory/root/usr/bin/"
    for library in $(LD_LIBRARY_PATH=$SYSTEM_LIBRARIES ldd "$program" | grep -o '/[^ ]*'); do
      install -D "$library" "$directory/root$library"
    done
  done
  chmod -R a+rX "$directory/root"
  tar -c -f "$directory/layer.tar" -C "$directory/root" .
  layer=$(sha256sum "$directory/layer.tar")
  jq -n --argjson config "$config" --arg layer "sha256:${layer%% *}" --arg architecture "$(dpkg --print-architecture)" \
    '{$architecture, os: "linux", $config, rootfs: {type: "layers", diff_ids: [$layer]}}' >"$directory/config.json"
  jq -n --arg name "$name" '[{Config: "config.json", RepoTags: [$name], Layers: ["layer.tar"]}]' >"$directory/manifest.json"
  tar -c -f "$WORK/images/${name//[\/:]/-}.tar" -C "$directory" manifest.json config.json layer.tar
  rm -r "$directory"
}

build_images() {
  local version node='{"User": "65532:65532", "Entrypoint": ["twinfeed"], "Cmd": ["node"], "Env": ["PATH=/usr/bin"]}'
  version=$(sed -n 's/^appVersion: "\(.*\)"/\1/p' "$ROOT/deploy/helm/twinfeed/Chart.yaml")
  image localhost/pause:1 '{"User": "65535", "Entrypoint": ["/usr/bin/sleep", "infinity"]}' /usr/bin/sleep
  image "twinfeed:$version" "$node" "$BINARIES"/{twinfeed,wsctl} "${BASE_PROGRAMS[@]}"
  [[ -z $OLD_BINARIES ]] || image "twinfeed:$OLD_RELEASE" "$node" "$OLD_BINARIES"/{twinfeed,wsctl} "${BASE_PROGRAMS[@]}"
}
