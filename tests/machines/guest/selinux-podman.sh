#!/bin/sh
# Stands in for Podman under SELinux, where a confined container cannot use files with the host's labels.
case " $* " in
*label=disable*) ;;
*type=bind* | *' --volume '* | *' --rootfs '*) echo 'Error: permission denied' >&2; exit 126 ;;
esac
exec /usr/bin/podman "$@"
