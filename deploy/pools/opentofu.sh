#!/bin/sh
# A command provider that applies an OpenTofu module once per worker. It has not been tested.
#
#   muster pools add cloud --provider command --max 5 --env-from cloud.env -- ./opentofu.sh /srv/worker-module
#
# Run `tofu init` in the module first. It must declare the variables `name` and `user_data`, and create one
# machine that has Muster installed and that is deleted when it powers off.
set -eu
umask 077
cd "$1"
operation=$2 worker=${3:-}
mkdir -p workers
export TF_VAR_name="$worker" TF_VAR_user_data=''

case $operation in
  start)
    # The machine powers off when the worker ends, even if the cluster is gone.
    TF_VAR_user_data=$(printf '#!/bin/sh\n(\n%s\n)\npoweroff\n' "$(cat)")
    touch "workers/$worker"
    tofu apply -auto-approve -input=false -no-color -state="workers/$worker.tfstate"
    ;;
  list)
    ls workers
    ;;
  stop)
    [ -e "workers/$worker" ] || exit 0
    tofu destroy -auto-approve -input=false -no-color -state="workers/$worker.tfstate"
    rm -f "workers/$worker" "workers/$worker".*
    ;;
esac
