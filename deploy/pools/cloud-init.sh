#!/bin/sh
# A command provider that starts virtual machines on AWS, Azure or GCP. It has not been tested.
#
#   muster pools add cloud --provider command --max 5 --env-from cloud.env -- ./cloud-init.sh aws
#
# cloud.env has the credentials of the cloud's CLI, and these variables:
#   all    IMAGE (with cloud-init, Muster and bubblewrap installed), SIZE
#   azure  GROUP
#   gcp    ZONE
set -eu
umask 077
cloud=$1 operation=$2 worker=${3:-}

if [ "$operation" = start ]; then
  # cloud-init runs this script at the first boot. The machine powers off when the worker ends, even if the
  # cluster is gone. Azure charges for a machine until `stop` deletes it.
  data=$(mktemp)
  trap 'rm -f "$data"' EXIT
  printf '#!/bin/sh\n(\n%s\n)\npoweroff\n' "$(cat)" >"$data"
fi

aws_instances() {
  aws ec2 describe-instances --output text --query "Reservations[].Instances[].$2" \
    --filters "$1" Name=instance-state-name,Values=pending,running,shutting-down,stopping,stopped
}

case $cloud-$operation in
  aws-start)
    aws ec2 run-instances --image-id "$IMAGE" --instance-type "$SIZE" --user-data "file://$data" \
      --client-token "$worker" --instance-initiated-shutdown-behavior terminate --query 'Instances[].InstanceId' \
      --tag-specifications "ResourceType=instance,Tags=[{Key=Name,Value=$worker},{Key=muster-pool,Value=$MUSTER_POOL}]"
    # EC2 is eventually consistent, and `list` must include the worker from now on.
    aws ec2 wait instance-exists --filters "Name=tag:Name,Values=$worker"
    ;;
  aws-list)
    aws_instances "Name=tag:muster-pool,Values=$MUSTER_POOL" "Tags[?Key=='Name'].Value"
    ;;
  aws-stop)
    ids=$(aws_instances "Name=tag:Name,Values=$worker" InstanceId)
    for id in $ids; do
      aws ec2 get-console-output --instance-id "$id" --output text | tail -n 40
      aws ec2 terminate-instances --instance-ids "$id" >/dev/null
    done
    ;;
  azure-start)
    az vm create --resource-group "$GROUP" --name "$worker" --image "$IMAGE" --size "$SIZE" --custom-data "$data" \
      --tags "muster-pool=$MUSTER_POOL" --generate-ssh-keys --public-ip-address '' --nsg '' \
      --os-disk-delete-option Delete --nic-delete-option Delete --output none
    ;;
  azure-list)
    az vm list --resource-group "$GROUP" --query "[?tags.\"muster-pool\"=='$MUSTER_POOL'].name" --output tsv
    ;;
  azure-stop)
    az vm delete --resource-group "$GROUP" --name "$worker" --yes --no-wait
    ;;
  gcp-start)
    gcloud compute instances create "$worker" --zone "$ZONE" --image "$IMAGE" --machine-type "$SIZE" \
      --metadata-from-file "user-data=$data" --labels "muster-pool=$MUSTER_POOL" --no-service-account --no-scopes
    ;;
  gcp-list)
    gcloud compute instances list --filter "labels.muster-pool=$MUSTER_POOL" --format 'value(name)'
    ;;
  gcp-stop)
    found=$(gcloud compute instances list --filter "name=$worker" --format 'value(name)')
    [ -z "$found" ] || gcloud compute instances delete "$worker" --zone "$ZONE" --quiet
    ;;
  *)
    echo "usage: $0 aws|azure|gcp start|list|stop [WORKER]" >&2
    exit 2
    ;;
esac
