# Builds the guest's `kernel` and `initrd` in the working directory. It runs once, in a sandbox.
#
#   busybox sh build.sh BUSYBOX
#
# Inputs: `vmlinuz`, `init`, `modules/`, and `config` if the kernel's configuration is known.
set -e
busybox=$1

header_field() { echo $(($("$busybox" od -An -tu"$2" -j $(($1)) -N "$2" vmlinuz))); }

# Decompresses the kernel, so that a guest does not have to. QEMU then uses the PVH entry point. The offsets
# are those of setup_sects, payload_offset and payload_length in the Linux x86 boot protocol.
decompress_kernel() {
  grep -qs '^CONFIG_PVH=y' config || return
  start=$((($(header_field 0x1f1 1) + 1) * 512 + $(header_field 0x248 4)))
  length=$(header_field 0x24c 4)
  tail -c "+$((start + 1))" vmlinuz | head -c "$length" >payload
  gzip -dc <payload >kernel && return
# The other formats are followed by four bytes with the size.
  for program in xz zstd; do
    head -c $((length - 4)) payload | "$(which $program)" -dc >kernel && return
  done
  return 1
}
decompress_kernel 2>/dev/null || cp vmlinuz kernel

mkdir root
mv init modules root
cd root
chmod 755 init
mkdir -p bin dev etc host image lower proc run sys upper
for module in modules/*/*; do
  case $module in
  *.xz) "$busybox" unxz "$module" ;;
  *.gz) "$busybox" gunzip "$module" ;;
  *.zst) zstd -qd --rm "$module" ;;
  esac
done
# Verifying signatures is slow under emulation. Without its last 28 bytes, a module counts as unsigned.
if grep -qs '^# CONFIG_MODULE_SIG_FORCE is not set' ../config; then
  for module in modules/*/*; do
    if [ "$(tail -c 28 "$module")" = '~Module signature appended~' ]; then
      head -c -28 "$module" >../unsigned && mv ../unsigned "$module"
    fi
  done 2>/dev/null
fi
cp "$busybox" bin/busybox
for applet in $("$busybox" --list); do [ "$applet" = busybox ] || echo "$applet"; done |
  while read -r applet; do ln -s busybox "bin/$applet"; done
for library in $(ldd "$busybox" 2>/dev/null | grep -o '/[^ ]*'); do
  mkdir -p ".${library%/*}"
  cp -L "$library" ".$library"
done
cat >etc/fstab <<'FSTAB'
proc /proc proc defaults
sysfs /sys sysfs defaults
cgroup2 /sys/fs/cgroup cgroup2 defaults
devpts /dev/pts devpts gid=5,mode=620,ptmxmode=666
shm /dev/shm tmpfs nosuid,nodev
host /host 9p trans=virtio,version=9p2000.L,msize=512000,cache=mmap
image /lower 9p trans=virtio,version=9p2000.L,msize=512000,cache=loose,ro
overlay /image overlay lowerdir=/lower,upperdir=/upper/files,workdir=/upper/work
FSTAB
find . | "$busybox" cpio -o -H newc -R 0:0 >../initrd
