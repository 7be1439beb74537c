# Copies programs of the node, with their libraries, to `tools` in the directory on descriptor 3.
# $1 is the path of that directory in the container. An image may have another C library or none, so each
# program starts through the copy of the node's dynamic loader. $2 has further directories to search.
set -eu
cd /proc/self/fd/3
draft=$(mktemp -d draft-XXXXXX)
trap 'rm -rf "$draft"' EXIT
mkdir "$draft/bin" "$draft/loaders"
PATH=$PATH:$2
sftp=$(command -v sftp-server) || true
for name in cat chmod env id mkdir mktemp mv rm sh sleep tar touch ${sftp:+sftp-server}; do
  # Where the Rust coreutils are the default, Ubuntu has GNU's much smaller programs under these names.
  program=$(command -v "gnu$name" || command -v "$name")
  # One program can have many names.
  file=$draft/program-$(stat -L -c %d-%i "$program")
  [ -e "$file" ] || cat "$program" >"$file"
  ln "$file" "$draft/$name"
  # The Rust coreutils choose their function by the name of the file that the kernel has executed.
  ln -s ../ld.so "$draft/loaders/$name"
  preload=
  [ "$name" != sftp-server ] || preload=libnss_wrapper.so
  for library in $({ LD_PRELOAD=$preload ldd "$program" 2>/dev/null || ldd "$program"; } | grep -o '/[^ ]*'); do
    copy=${library##*/}
    case $copy in ld-*) copy=ld.so ;; esac
    [ -e "$draft/$copy" ] || cat "$library" >"$draft/$copy"
  done
  cat >"$draft/bin/$name" <<END
#!$1/tools/ld.so $1/tools/sh
exec $1/tools/loaders/$name $1/tools/$name "\$@"
END
done
chmod -R 755 "$draft"
# Of concurrent runs, the first one wins.
mv -T "$draft" tools || [ -d tools ]
