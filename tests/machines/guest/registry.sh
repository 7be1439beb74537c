#!/bin/sh
# Serves one request of the OCI distribution API from /srv/registry, where tags are links to digests.
respond() {
  printf 'HTTP/1.1 %s\r\n' "$1"
  shift
  printf '%s\r\n' "$@" 'Connection: close' ''
}

read -r method path _
# Engines try TLS first.
case $method in GET | HEAD) ;; *) respond '400 Bad Request'; exit ;; esac
while read -r header && [ ${#header} -gt 1 ]; do :; done

file=$(realpath "/srv/registry/${path##*/}")
if [ "$path" = /v2/ ]; then
  respond '200 OK'
elif [ -f "$file" ]; then
  respond '200 OK' "Content-Length: $(stat -c %s "$file")" "Docker-Content-Digest: ${file##*/}" \
    'Content-Type: application/vnd.oci.image.manifest.v1+json'
  [ "$method" = HEAD ] || cat "$file"
else
  respond '404 Not Found'
fi
