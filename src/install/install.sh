# Installs Muster from a node of a cluster, and joins that cluster. The line that `muster nodes invite`
# shows has fetched this text, and compared its SHA-256.
set -eu
join=$1 invitation=$2
read -r code

stop() {
  echo "muster: not installed: $*" >&2
  exit 1
}

# The certificate there is not trusted yet: what comes from there is compared with what the code proves.
# Whoever answers may never stop: $2 is the most bytes that are taken.
get() {
  if command -v curl >/dev/null; then
    curl -fsSk --noproxy '*' "$1"
  else
    wget -qO- -Y off --no-check-certificate "$1"
  fi | head -c "$2"
}

hash() {
  sha256sum | cut -c1-64
}

case $(uname -s)/$(uname -m) in
  Linux/x86_64 | Linux/amd64) processor=x64 loader=/lib64/ld-linux-x86-64.so.2 ;;
  Linux/aarch64 | Linux/arm64) processor=arm64 loader=/lib/ld-linux-aarch64.so.1 ;;
  *) stop "Muster needs Linux or Android on a 64-bit Intel, AMD or ARM processor; this is $(uname -sm)" ;;
esac
if [ -e /system/bin/linker64 ]; then
  platform=android-$processor
elif [ -e $loader ]; then
  platform=linux-$processor
elif ls /lib/ld-musl-*.so.1 >/dev/null 2>&1; then
  platform=linux-$processor-musl
  ls /usr/lib/libstdc++.so.6 >/dev/null 2>&1 || stop 'this system lacks a library; first run: apk add libstdc++ setpriv'
else
  stop "the system on this $(uname -m) is one of 32 bits, or has its C library in an unusual place"
fi

if [ -n "${MUSTER_INSTALL_FOLDER:-}" ]; then
  folder=$MUSTER_INSTALL_FOLDER
elif [ -n "${PREFIX:-}" ] && [ $platform = android-arm64 ]; then
  folder=$PREFIX/bin
elif [ "$(id -u)" = 0 ]; then
  folder=/usr/local/bin
else
  folder=$HOME/.local/bin
fi
mkdir -p "$folder"
file=$(mktemp "$folder/.muster.XXXXXX") || stop "$folder cannot be written"
trap 'rm -f "$file"' EXIT
# Some shells forget the line above when they are interrupted.
trap 'exit 130' HUP INT TERM

program=$join/executables/$platform
node=${join%/api/*}
echo "muster: asking $node for Muster on $platform; the first time that may take minutes" >&2
# "SHA256 PROOF", "making", or why it cannot.
while answer=$(get "$program?invitation=$invitation" 1024) && [ "$answer" = making ]; do
  echo "muster: it is not ready yet …" >&2
done
case $answer in
  # Nothing proves that its words are those of the node, so they are not shown.
  'cannot: '*) stop "$node cannot make Muster for $platform: that takes free disk there, and for another kind \
than its own the npm registry. Or copy muster-$platform of npm run build here, then: muster join CODE" ;;
esac
sha256=${answer%% *}
key=$(printf %s "$code" | hash)
if [ "$answer" != "$sha256 $(printf %s "$key$sha256" | hash)" ]; then
  stop "$node does not answer for this code: was it used, or has it expired? muster nodes invite makes another"
fi

# It may be newer, and its node of another cluster.
if [ -e "$folder/muster" ] && ! { [ -f "$folder/muster" ] && [ "$(hash <"$folder/muster")" = "$sha256" ]; }; then
  stop "there is another $folder/muster already: use that (muster join CODE, muster upgrade), or remove it"
fi

get "$program/file?invitation=$invitation" 536870912 >"$file" || stop "the file cannot be written: is the disk of $folder full?"
[ "$(hash <"$file")" = "$sha256" ] || stop "the file that came is not whole, or not the one of the cluster; try again"
chmod 755 "$file"
"$file" --version >/dev/null || stop "it does not start in $folder: MUSTER_INSTALL_FOLDER can name another one"
mv -f "$file" "$folder/muster"
echo "muster: installed as $folder/muster" >&2
case :$PATH: in
  *:"$folder":*) ;;
  *) echo "muster: to call it by its name, put $folder into PATH" >&2 ;;
esac

MUSTER_JOIN=$code "$folder/muster" join --detach
if [ "$(id -u)" = 0 ] && [ -d /run/systemd/system ]; then
  # From now on it starts with the machine.
  "$folder/muster" down
  "$folder/muster" daemon install
elif [ -d /run/systemd/system ]; then
  echo "muster: the node does not start with this machine until: muster down && muster daemon install" >&2
else
  echo "muster: there is no systemd here: let this machine run $folder/muster up --detach when it starts" >&2
fi
