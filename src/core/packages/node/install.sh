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

# The code of an editable project comes with the task, so that an edit needs no new installation.
install_uv_lock() {
  set -- --no-install-package muster-client
  while IFS='"' read -r key value _; do
    case $key in
      'name = ') name=$value ;;
      'source = { editable = ') set -- "$@" --no-install-package "$name" ;;
    esac
  done <"$MUSTER_LOCK_DIRECTORY/uv.lock"
  UV_PROJECT_ENVIRONMENT=$prefix uv sync --directory "$MUSTER_LOCK_DIRECTORY" --python $prefix/bin/python \
    --frozen --inexact --no-dev --all-packages "$@"
  activation="$activation
export UV_PROJECT_ENVIRONMENT=$prefix UV_NO_SYNC=1"
}

install() {
  index=${UV_DEFAULT_INDEX:-${UV_INDEX_URL:-${PIP_INDEX_URL:-${MUSTER_NODE_INDEX:-}}}}
  extra=${UV_EXTRA_INDEX_URL:-${PIP_EXTRA_INDEX_URL:-}}
  [ -z "$index" ] || export UV_DEFAULT_INDEX="$index"
  [ -z "$extra" ] || export UV_EXTRA_INDEX_URL="$extra"
  # The environment is read-only later, so Python could not save its bytecode.
  export UV_COMPILE_BYTECODE=1 UV_PYTHON_DOWNLOADS=never UV_NO_PROGRESS=1
  bundle=/etc/ssl/certs/ca-certificates.crt
  [ ! -r $bundle ] || export SSL_CERT_FILE="${SSL_CERT_FILE:-$bundle}"

  if [ -f "$own/conda.lock" ]; then install_conda_packages; else create_venv; fi
  PATH=$prefix/bin:$PATH
  [ -z "${MUSTER_LOCK_DIRECTORY:-}" ] || install_uv_lock
  if [ $# -gt 0 ]; then
    uv pip install --python $prefix/bin/python ${PIP_NO_INDEX:+--no-index} "$@"
    uv pip freeze --quiet --python $prefix/bin/python >&3
  fi

  # Activation scripts can be slow and can write files, so they run once, and tasks get their variables.
  printf '\0' >&3
  shell=$(PATH=$task_path command -v bash || echo /bin/sh)
  # shellcheck disable=SC2016
  env -i PATH="$task_path" HOME="$HOME" "$shell" -c 'eval "$1" >&2; exec env -0' sh "$activation" >&3
  rm -rf "$own"
}

"$@"
