/** Turns a root file system into a container or an emulated virtual machine. */
import { unpackedPackages } from './debian.ts';
import type { MachineKind } from './machine-kind.ts';
import { quote, shell } from './shell.ts';

/**
 * Returns a script that runs the machine on the LAN, and exits when the machine reboots.
 * @param options Further options of systemd-nspawn.
 */
export function prepareBoot(
  kind: MachineKind,
  root: string,
  options: readonly string[] = [],
): Promise<string> {
  return kind.host === 'vm' ? prepareVm(kind, root) : prepareContainer(kind, root, options);
}

async function prepareContainer(
  { host }: MachineKind,
  root: string,
  options: readonly string[],
): Promise<string> {
  // nspawn hides parts of /proc and /sys. A sandbox can mount them only if a complete copy is visible.
  await shell(
    `for type in proc sysfs; do echo "$type /run/whole/$type $type nofail"; done >"$root/etc/fstab"`,
    { root },
  );
  const ids =
    host === 'container' ? '' : '--private-users=131072:65536 --private-users-ownership=chown';
  // The new cgroup has no controllers on any host, so the outcomes do not depend on the host's cgroups.
  return `echo 0 >"$(mktemp -d -p /sys/fs/cgroup)/cgroup.procs"
    chmod 755 /sys/fs/cgroup/tmp.*
    export SYSTEMD_SECCOMP=0 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
    exec systemd-nspawn --boot --directory=${quote(root)} --machine=box --network-bridge=lan ${ids} \\
      --register=no --keep-unit --resolv-conf=off --link-journal=no --console=read-only \\
      --capability=CAP_IPC_LOCK ${options.map(quote).join(' ')}`;
}

const hardware = {
  amd64: {
    kernelPackage: 'linux-image-cloud-amd64',
    qemu: 'qemu-system-x86_64 -machine q35 -cpu Westmere',
    terminal: 'ttyS0',
  },
  arm64: {
    kernelPackage: 'linux-image-arm64-16k',
    qemu: 'qemu-system-aarch64 -machine virt -cpu cortex-a76',
    terminal: 'ttyAMA0',
  },
};

/** Kernel parameters that skip work which is slow under emulation. */
const fastBoot =
  'quiet mitigations=off norandmaps init_on_alloc=0 tsc=reliable cryptomgr.notests lsm=landlock,yama,apparmor ' +
  'initcall_blacklist=tracer_init_tracefs,trace_eval_init,ftrace_check_for_weak_functions';

/** Writes a disk, and an initramfs with only the drivers for that disk and the LAN. */
const diskScript = `
  modules=$(find "$kernel" -type d -path '*/lib/modules')
  version=$(ls "$modules")
  cp -a "$modules" "$root/usr/lib"
  # Since Debian 14, the package has the kernel beside its modules.
  cp "$modules/$version/vmlinuz" "$root.kernel" || cp "$kernel"/boot/vmlinuz-* "$root.kernel"
  depmod -b "$root" "$version"
  # The generators run at every reload of systemd, which is slow under emulation. None is needed here.
  rm -r "$root/usr/lib/systemd/system-generators"
  mkfs.ext4 -q -d "$root" "$root.disk" 8G

  mkdir -p "$root.initramfs"/{dev,root}
  cd "$root.initramfs"
  cp "$kernel/bin/busybox" . || cp "$kernel/usr/bin/busybox" .
  echo '#!/busybox sh' >init
  modprobe -d "$root" -S "$version" --show-depends -a virtio_pci virtio_{blk,net} crypto-crc32c ext4 |
    while read -r action module _; do
      name=$(basename "$module")
      [ "$action" = insmod ] && [ ! -e "$name" ] || continue
      cp "$module" .
      echo "/busybox insmod /$name" >>init
    done
  printf '%s\\n' '/busybox mount -t devtmpfs dev /dev' '/busybox mount -t ext4 /dev/vda /root' \\
    'exec /busybox switch_root /root /sbin/init' >>init
  chmod +x init
  find . | busybox cpio -o -H newc >"$root.cpio"`;

async function prepareVm({ distribution }: MachineKind, root: string): Promise<string> {
  const { kernelPackage, qemu, terminal } = hardware[distribution.architecture];
  const kernel = await unpackedPackages('kernel', distribution, [kernelPackage, 'busybox-static']);
  await shell(diskScript, { root, kernel });
  // With -icount, the guest's clock counts instructions, so a slow host causes no timeouts in the guest.
  return `[ -e /sys/class/net/vm ] || ip tuntap add vm mode tap
    ip link set vm up master lan
    exec ${qemu} -accel tcg -icount 0 -m 1024 -nodefaults -no-reboot -display none -serial stdio \\
      -kernel ${quote(root)}.kernel -initrd ${quote(root)}.cpio \\
      -append 'console=${terminal} panic=-1 ${fastBoot}' \\
      -drive file=${quote(root)}.disk,format=raw,if=virtio,cache=unsafe -device virtio-rng-pci \\
      -netdev tap,id=lan,ifname=vm,script=no,downscript=no -device virtio-net-pci,netdev=lan,romfile=`;
}
