# shellcheck shell=sh
# Solves or installs a task's packages in a sandbox. The result goes to stdout, and the log to stderr.
#
#   install.sh solve MICROMAMBA-ARGUMENT...
#   install.sh install UV-PIP-ARGUMENT...
#
# The node puts its instructions into installer/, which is deleted at the end. Everything else in
# /opt/muster-packages becomes the environment.
set -eu
exec 3>&1 >&2
root=/opt/muster-packages
prefix=$root/env
own=$root/installer
task_path=$PATH
# Both caches are beside the environment, so that its files are hard links instead of copies.
export PATH="$own:$PATH:/usr/local/bin" MAMBA_ROOT_PREFIX="$own/mamba" UV_CACHE_DIR="$own/uv-cache"

create() { micromamba create --rc-file "$own/condarc.yml" --yes --prefix $prefix "$@"; }

solve() {
  # The result must also suit the oldest machines of the platform. glibc 2.28 is that of Debian 10.
  export CONDA_OVERRIDE_GLIBC="${CONDA_OVERRIDE_GLIBC:-2.28}" CONDA_OVERRIDE_CUDA="${CONDA_OVERRIDE_CUDA:-}"
  export CONDA_OVERRIDE_ARCHSPEC="${CONDA_OVERRIDE_ARCHSPEC:-$MUSTER_ARCHITECTURE}"
  set -- --dry-run --json "$@"
  status=0
  create "$@" >"$own/solution.json" || status=$?
  # A program that happens to be written in Python may need another version than the caller has.
  if [ $status = 1 ] && [ -n "${MUSTER_PYTHON_PIN:-}" ]; then
    status=0
    create --no-pin "$@" >"$own/solution.json" || status=$?
  fi
  cat "$own/solution.json" >&3
  exit $status
}

install_conda_packages() {
  alias=$(micromamba config list --rc-file "$own/condarc.yml" --all | while read -r name value; do
    [ "$name" != channel_alias: ] || echo "$value"
  done)
  while read -r line; do
    case $line in @* | *://*) echo "$line" ;; *) echo "$alias/$line" ;; esac
  done <"$own/conda.lock" >"$own/explicit.txt"
  echo "downloading $MUSTER_PACKAGE_COUNT conda packages"
  # The rest of micromamba's output is a table of all packages, and advice that does not apply here.
  { create --log-level error --file "$own/explicit.txt" && : >"$own/complete"; } | while read -r line; do
    case $line in Linking*) echo "$line" ;; esac
  done
  [ -f "$own/complete" ]
  activation=$(micromamba shell activate --shell bash --prefix $prefix)
}

create_venv() {
  uv venv --no-project --python "$MUSTER_PYTHON" $prefix
  activation="export VIRTUAL_ENV=$prefix PATH=$prefix/bin:\$PATH"
}

install_uv_lock() {
  set --
  while read -r name; do set -- "$@" --no-install-package "$name"; done <"$own/unlocked.txt"
  UV_PROJECT_ENVIRONMENT=$prefix uv sync --directory "$MUSTER_LOCK_DIRECTORY" --python $prefix/bin/python \
    --frozen --inexact --no-dev --all-packages "$@"
  activation="$activation
export UV_PROJECT_ENVIRONMENT=$prefix UV_NO_SYNC=1"
}

# Prints the versions that an installation would add. The first argument names its log.
choose() {
  log=$own/$1.log
  shift
  uv pip install --dry-run "$@" 2>"$log" && sed -n 's/^ + //p' "$log"
}

# Prints the first few lines of one list that another lacks.
only_in() { grep -vxFf "$own/$2" "$own/$1" | head -n 3 | tr '\n' ' '; }

# Stops unless the first index that has each package also has the version that pip would install.
# See ../model/index-order.ts.
compare_indexes() {
  if ! choose best --index-strategy unsafe-best-match "$@" >"$own/best"; then
    cat "$own/best.log"
    exit 1
  fi
  usable=
  for order in "$UV_INDEX" "$OPPOSITE_INDEX_ORDER"; do
    [ -n "$order" ] || continue
    (export UV_INDEX="$order" UV_DEFAULT_INDEX="${order##* }" && choose first "$@" >"$own/first") || continue
    if [ "$(cat "$own/first")" != "$(cat "$own/best")" ]; then
      echo "error: the indexes disagree: pip would install $(only_in best first)but another index has $(only_in first best)and may be private. To keep that version, pin it. If you trust every index, add --env UV_INDEX_STRATEGY=unsafe-best-match"
      exit 1
    fi
    usable=${usable:-$order}
  done
  if [ -z "$usable" ]; then
    echo 'error: pip would take a package from a later index, although an earlier one has its name and may be private. If you trust every index, add --env UV_INDEX_STRATEGY=unsafe-best-match'
    grep -v 'hint:\|^Using' "$own/first.log"
    exit 1
  fi
  export UV_INDEX="$usable" UV_DEFAULT_INDEX="${usable##* }"
}

install() {
  # The environment is read-only later, so Python could not save its bytecode.
  export UV_COMPILE_BYTECODE=1 UV_PYTHON_DOWNLOADS=never UV_NO_PROGRESS=1
  bundle=/etc/ssl/certs/ca-certificates.crt
  [ ! -r $bundle ] || export SSL_CERT_FILE="${SSL_CERT_FILE:-$bundle}"

  if [ -f "$own/conda.lock" ]; then install_conda_packages; else create_venv; fi
  PATH=$prefix/bin:$PATH
  [ -z "${MUSTER_LOCK_DIRECTORY:-}" ] || install_uv_lock
  uses_uv=${MUSTER_LOCK_DIRECTORY:-}${1:-}
  if [ $# -gt 0 ]; then
    set -- --python $prefix/bin/python ${PIP_NO_INDEX:+--no-index} "$@"
    [ -z "${INDEXES_ARE_COMPARED:-}" ] || compare_indexes "$@"
    uv pip install "$@"
    uv pip freeze --quiet --python $prefix/bin/python >&3
  fi
  printf '\0' >&3
  if [ -n "$uses_uv" ]; then
    python -I -S -c 'import sys; print("python=%d.%d.%d" % sys.version_info[:3])' >&3
    uv pip list --quiet --format freeze --python $prefix/bin/python | sed 's/^/pip:/' >&3
  fi

  # Activation scripts can be slow and can write files, so they run once, and tasks get their variables.
  printf '\0' >&3
  shell=$(PATH=$task_path command -v bash || echo /bin/sh)
  # shellcheck disable=SC2016
  env -i PATH="$task_path" HOME="$HOME" "$shell" -c 'eval "$1" >&2; exec env -0' sh "$activation" >&3
  rm -rf "$own"
}

"$@"
