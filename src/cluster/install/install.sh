# Installs Muster from a cluster node and joins that cluster. The command printed by
# `muster nodes invite` downloads this script and verifies its SHA-256 before running it.
set -eu
join=$1 invitation=$2
# The options that make curl or wget bypass the proxy. Empty if only the proxy reaches the node.
direct=$3
shift 3
# The remaining arguments are flags for `muster join`.
read -r code

stop() {
  echo "muster: not installed: $*" >&2
  exit 1
}

# TLS verification is off because the certificate is not trusted yet; downloads are verified with
# the join code instead. $2 limits the response size, since an untrusted server could send forever.
get() {
  if command -v curl >/dev/null; then
    (set -f; curl -fsSgk $direct "$1")
  else
    wget -qO- $direct --no-check-certificate "$1"
  fi | head -c "$2"
}

hash() {
  { sha256sum || shasum -a 256; } 2>/dev/null | cut -c1-64
}

case $(uname -s)/$(uname -m) in
  Linux/x86_64 | Linux/amd64) processor=x64 loader=/lib64/ld-linux-x86-64.so.2 ;;
  Linux/aarch64 | Linux/arm64) processor=arm64 loader=/lib/ld-linux-aarch64.so.1 ;;
  Darwin/x86_64) processor=x64 ;;
  Darwin/arm64) processor=arm64 ;;
  *) stop "Muster needs Linux, Android or macOS on 64-bit Intel, AMD or ARM; this is $(uname -sm)" ;;
esac
if [ $processor = x64 ] && grep -qs '^flags' /proc/cpuinfo && ! grep -qw sse4_2 /proc/cpuinfo; then
  stop 'this processor lacks SSE4.2, which Muster needs; in a virtual machine, select the CPU type host or x86-64-v2'
fi
if [ "$(uname -s)" = Darwin ]; then
  platform=darwin-$processor
elif [ -e /system/bin/linker64 ]; then
  platform=android-$processor
elif [ -e $loader ]; then
  platform=linux-$processor
elif ls /lib/ld-musl-*.so.1 >/dev/null 2>&1; then
  platform=linux-$processor-musl
  ls /usr/lib/libstdc++.so.6 >/dev/null 2>&1 || stop 'libstdc++ is missing; first run: apk add libstdc++ setpriv'
else
  stop "this $(uname -m) system is 32-bit, or its C library is in a non-standard location"
fi

if [ -n "${MUSTER_INSTALL_DIR:-}" ]; then
  directory=$MUSTER_INSTALL_DIR
elif [ -n "${PREFIX:-}" ] && [ $platform = android-arm64 ]; then
  directory=$PREFIX/bin
elif [ "$(id -u)" = 0 ]; then
  directory=/usr/local/bin
else
  directory=$HOME/.local/bin
fi
mkdir -p "$directory"
file=$(mktemp "$directory/.muster.XXXXXX") || stop "cannot write to $directory"
trap 'rm -f "$file"' EXIT
# Some shells skip the EXIT trap when they are interrupted by a signal.
trap 'exit 130' HUP INT TERM

program=$join/executables/$platform
node=${join%/api/*}
echo "muster: requesting Muster for $platform from $node; the first build may take minutes" >&2
# The response is "SHA256 PROOF", "making" or "cannot: REASON".
while response=$(get "$program?invitation=$invitation" 1024) && [ "$response" = making ]; do
  echo "muster: waiting for the build …" >&2
done
case $response in
# The reason is not authenticated, so do not print it.
  'cannot: '*) stop "$node cannot provide Muster for $platform: it needs free disk space and, for other \
platforms, npm registry access or, if it runs a signed release, releases/muster-$platform in its data \
directory. Or copy muster-$platform from a release or npm run build here, then run: muster join CODE" ;;
esac
sha256=${response%% *}
key=$(printf %s "$code" | hash)
if [ "$response" != "$sha256 $(printf %s "$key$sha256" | hash)" ]; then
  stop "no valid response from $node: the join code may be used or expired; run muster nodes invite"
fi

# Do not overwrite a different executable: it may be newer or belong to another cluster's node.
if [ -e "$directory/muster" ] && ! { [ -f "$directory/muster" ] && [ "$(hash <"$directory/muster")" = "$sha256" ]; }; then
  stop "a different $directory/muster already exists: use it (muster join CODE, muster upgrade), or remove it"
fi

get "$program/file?invitation=$invitation" 536870912 >"$file" || stop "cannot write to $directory: is the disk full?"
[ "$(hash <"$file")" = "$sha256" ] || stop "the download is incomplete or failed SHA-256 verification; try again"
chmod 755 "$file"
"$file" --version >/dev/null || stop "cannot run Muster from $directory: set MUSTER_INSTALL_DIR to another directory"
mv -f "$file" "$directory/muster"
echo "muster: installed as $directory/muster" >&2
echo "muster: to see the key that upgrades must be signed with, run: muster signing-key show" >&2
case :$PATH: in
  *:"$directory":*) ;;
  *) echo "muster: add $directory to PATH to run muster by name" >&2 ;;
esac

has_init() { [ -d /run/systemd/system ] || [ -e /run/openrc/softlevel ]; }

# Prepare the machine first, because joining tests its sandbox and its inbound ports.
if [ "$(id -u)" = 0 ] && has_init; then
  "$directory/muster" setup --yes --no-start || echo "muster: joining without a complete setup" >&2
elif [ "${platform%%-*}" = linux ]; then
  echo "muster: to install the helper programs, run: sudo $directory/muster setup --no-start" >&2
fi

# Standard input held the join code. `join` needs the terminal to prompt on a machine without a sandbox.
if [ -t 2 ] && (: </dev/tty) 2>/dev/null; then exec </dev/tty; fi
MUSTER_JOIN=$code "$directory/muster" join --detach "$@"
if [ -z "$direct" ]; then
  echo "muster: to start Muster at boot, see the guide to remote machines: its service needs HTTPS_PROXY" >&2
elif [ "$(id -u)" = 0 ] && has_init; then
# Install the service so that the node starts at boot.
  "$directory/muster" down
  "$directory/muster" setup --yes
elif [ -d /run/systemd/system ] || [ $platform = darwin-$processor ]; then
  echo "muster: to start the node at boot, run: muster down && muster daemon install" >&2
else
  echo "muster: systemd not found: to start the node at boot, run $directory/muster up --detach from an init script" >&2
fi
