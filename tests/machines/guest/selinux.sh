#!/bin/bash
# Stands in for podman, chcon and stat under SELinux, where a container can mount only labelled files. It also
# rejects a workload whose confinement is turned off.
labels=/var/lib/labelled-inodes
is_labelled() { grep -qsx "$(/usr/bin/stat -c '%d %i %W' "$1")" $labels; }
case "${0##*/} $*" in
'chcon -R'*container_file_t*)
  for path; do [[ $path != /* ]] || find "$path" -exec /usr/bin/stat -c '%d %i %W' {} + >>$labels || exit; done
  exit 0 ;;
'stat -c %C '*)
  is_labelled "${!#}" && echo system_u:object_r:container_file_t:s0 || echo system_u:object_r:var_t:s0
  exit ;;
'podman info '*SELinuxEnabled*) exec /usr/bin/podman "${@/if /if not }" ;;
'podman create '*label=disable*) echo 'Error: the container is not confined' >&2; exit 126 ;;
'podman create '*)
  for option; do
    [[ $option =~ ^type=bind,source=([^,]*) ]] || continue
    is_labelled "${BASH_REMATCH[1]}" || { echo "Error: $option: permission denied" >&2; exit 126; }
  done ;;
esac
exec "/usr/bin/${0##*/}" "$@"
