# Accepts an invitation: installs Muster from a controller, and then joins its cluster, signs in, or both.
# The invitation's command has authenticated this script. The controller prepends a line that sets `node`.
set -eu

stop() {
  echo "muster: not installed: $*" >&2
  exit 1
}

# The token is the invitation's id, followed by its secret. Only shell built-ins get it as an argument.
token=${MUSTER_JOIN:-}
unset MUSTER_JOIN
[ ${#token} = 34 ] || stop 'MUSTER_JOIN is missing or incomplete; paste the whole line, without sudo before it'
invitation=${token%????????????????????????}

# TLS verification is off because the certificate is not trusted yet; responses are verified with
# the token instead. $2 limits the response size, since an untrusted server could send forever.
get() {
  if command -v curl >/dev/null; then
    curl -fsSgk --connect-timeout 10 ${direct:+--noproxy '*'} "$1"
  else
    wget -qO- -T 60 -t 1 ${direct:+-Y off} --no-check-certificate "$1"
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
elif [ -e "$loader" ]; then
  platform=linux-$processor
elif ls /lib/ld-musl-*.so.1 >/dev/null 2>&1; then
  platform=linux-$processor-musl
  ls /usr/lib/libstdc++.so.6 >/dev/null 2>&1 || stop 'libstdc++ is missing; first run: apk add libstdc++ setpriv'
else
  stop "this $(uname -m) system is 32-bit, or its C library is in a non-standard location"
fi

direct=yes
[ "$(get "${node:?}/i" 1 2>/dev/null)" ] || direct=

program=$node/api/v1/join/executables/$platform
key=$(printf %s "$token" | hash)
echo "muster: requesting Muster for $platform from $node; the first build may take minutes" >&2
while :; do
  response=$(get "$program?invitation=$invitation" 8192)
  offer=${response#* }
  [ "${response%% *}" = "$(printf %s "$key$(printf %s "$offer" | hash)" | hash)" ] ||
    stop "no valid response from $node: the invitation may be revoked or expired; request a new one"
  case $offer in
    building) echo "muster: the controller is still preparing and signing the executable …" >&2 ;;
    'error '*) stop "${offer#error }" ;;
    *) break ;;
  esac
done
# `kind` is managed, lent or user. `user` is the user to sign in, or a dash.
read -r _ sha256 kind user public summary <<EOF
$offer
EOF
code=$public.$token
echo "muster: $summary" >&2

has_init() { [ -d /run/systemd/system ] || [ -e /run/openrc/softlevel ]; }

# With MUSTER_HOME, the caller manages a node in that directory, which sudo would not use.
sudo='' is_system=''
if [ "$kind" != user ] && [ "${platform%%-*}" = linux ]; then
  if [ "$(id -u)" = 0 ]; then
    if has_init || [ -z "${MUSTER_HOME:-}" ]; then is_system=yes; fi
  elif [ -z "${MUSTER_HOME:-}" ]; then
    if sudo=$(command -v sudo || command -v doas) && $sudo true; then
      is_system=yes
    else
      sudo=
      echo "muster: sudo is not available, so the node will run as $(id -un), and no helper program is installed" >&2
    fi
  fi
fi

if [ -n "${MUSTER_INSTALL_DIR:-}" ]; then
  directory=$MUSTER_INSTALL_DIR
elif [ -n "${PREFIX:-}" ] && [ $platform = android-arm64 ]; then
  directory=$PREFIX/bin
elif [ "$sudo" ] || [ "$(id -u)" = 0 ]; then
  directory=/usr/local/bin
else
  directory=$HOME/.local/bin
fi
muster=$directory/muster

download() {
  $sudo mkdir -p "$directory"
  file=$($sudo mktemp "$directory/.muster.XXXXXX") || stop "cannot write to $directory"
  trap '$sudo rm -f "$file"' EXIT
  # Some shells skip the EXIT trap when they are interrupted by a signal.
  trap 'exit 130' HUP INT TERM
  get "$program/file?invitation=$invitation" 536870912 | $sudo tee "$file" >/dev/null ||
    stop "cannot write to $directory: is the disk full?"
  $sudo chmod 755 "$file"
  [ "$(hash <"$file")" = "$sha256" ] || stop "the download is incomplete or failed SHA-256 verification; try again"
  "$file" --version >/dev/null || stop "cannot run Muster from $directory: set MUSTER_INSTALL_DIR to another directory"
  $sudo mv -f "$file" "$muster"
  trap - EXIT
}

if [ "$kind" = user ] && found=$(command -v "$muster" || command -v muster); then
  muster=$found
elif [ ! -e "$muster" ]; then
  download
elif [ ! -f "$muster" ] || [ "$(hash <"$muster")" != "$sha256" ]; then
  # It may be newer, or belong to another cluster's node.
  stop "a different $muster already exists: use it (muster join CODE, muster upgrade), or remove it"
fi
echo "muster: installed as $muster" >&2
case :$PATH: in
  *:"${muster%/*}":*) ;;
  *) echo "muster: to run muster by name: export PATH=\"${muster%/*}:\$PATH\"" >&2 ;;
esac

if [ "$kind" = user ]; then
  MUSTER_JOIN=$code "$muster" login
  exit
fi

# Runs Muster with the join code $1 and this shell's proxy. sudo clears the environment and logs its
# arguments, so they go through standard input.
# shellcheck disable=SC2016
with_secrets() {
  join=$1; shift
  printf '%s\n' "$join" "${https_proxy:-${HTTPS_PROXY:-}}" "${http_proxy:-${HTTP_PROXY:-}}" "${no_proxy:-${NO_PROXY:-}}" |
    $sudo sh -c 'for name in MUSTER_JOIN https_proxy http_proxy no_proxy; do
      read -r value; [ -z "$value" ] || export "$name=$value"
    done; exec "$@"' sh "$muster" "$@"
}

# Prepare the machine first, because joining tests its sandbox and its inbound ports.
if [ "$is_system" ]; then
  with_secrets '' setup --yes --no-start || echo "muster: joining without a complete setup" >&2
fi

set -- join --detach ${is_system:+--quiet}
if [ "$kind" = lent ]; then set -- "$@" --lent; fi
with_secrets "$code" "$@" || {
  status=$?
  if [ "$is_system" ] && [ -e /var/lib/muster/node.json ]; then
    echo "muster: if this machine was removed from its cluster, paste the line again after: ${sudo:+sudo }muster leave --force" >&2
  fi
  exit $status
}

status=0
if [ "$user" != - ]; then MUSTER_JOIN=$code "$muster" login </dev/null || status=$?; fi

if [ "$is_system" ]; then
  # Stop the gateway too, because it would otherwise stay in this login session.
  $sudo "$muster" down --stop-tasks --kill-tasks --quiet
  with_secrets '' setup --yes
elif [ -z "${MUSTER_HOME:-}" ] && systemctl --user show-environment >/dev/null 2>&1; then
  # If this is not permitted, `daemon install` prints the command for an administrator.
  loginctl --no-ask-password enable-linger 2>/dev/null || true
  "$muster" down --stop-tasks --kill-tasks --quiet
  "$muster" daemon install
elif [ -d /run/systemd/system ] || [ $platform = darwin-$processor ]; then
  echo "muster: to start the node at boot, run: $muster system down && $muster daemon install" >&2
else
  echo "muster: systemd not found: to start the node at boot, run $muster system up --detach from an init script" >&2
fi
echo "muster: this machine has joined the cluster as a $kind node" >&2
exit $status
