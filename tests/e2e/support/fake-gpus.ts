/** Fake GPUs for a test machine: device files, and stand-ins for the driver's files. */
import { chmod, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Machine } from './machine.ts';

const privateDevices = `
set -e
umask 022
cd "$1"
mkdir -p dev && mount -t tmpfs -o mode=755 tmpfs dev
for name in null zero full random urandom tty fd stdin stdout stderr; do cp -a "/dev/$name" dev/; done
mkdir dev/pts && mkdir -m 1777 dev/shm
mount --bind dev /dev`;

/**
 * Script that gives the machine a private `/dev` and installs the driver. As after a reboot,
 * /dev/nvidia-uvm is missing until root runs `nvidia-modprobe`.
 */
const install = `${privateDevices}
mkdir -p driver/lib driver/sbin
for name in nvidiactl nvidia0 nvidia1; do cp -a /dev/null "dev/$name"; done
cd driver
gcc -shared -fPIC -DNEEDS_DEVICES -o lib/libcuda.so.550.54.14 "$2" -ldl
ln -s libcuda.so.550.54.14 lib/libcuda.so.1
printf '%s\\n' '#!/bin/sh' '[ "$*" = "-u -c=0" ] && cp -a /dev/null /dev/nvidia-uvm' >sbin/nvidia-modprobe
chmod 755 sbin/nvidia-modprobe
cp nvidia-smi sbin/
add() { mount -t overlay -o "lowerdir=$PWD/$1:$2" driver "$2"; }
add lib "/usr/lib/$(uname -m)-linux-gnu"
add sbin /usr/sbin`;

export const rtx3090 = 'GPU-11111111-2222-3333-4444-555555555555';
export const gtx1070 = 'GPU-66666666-2222-3333-4444-555555555555';

/**
 * Stub `nvidia-smi` that prints a file from its own directory every second, like the real loop
 * mode.
 */
const nvidiaSmi = `#!/bin/sh
cd "$(dirname "$0")"
case "$1" in --query-gpu=*) what=gpus ;; *) what=processes ;; esac
while :; do
  while read -r line; do echo "$line"; done <$what
  sleep 1
done`;

/** Formats one GPU as `nvidia-smi` does. `memory` is "total, used, free" in MiB. */
function gpuLine(
  id: number,
  uuid: string,
  model: string,
  memory: string,
  capability: string,
): string {
  const rest = `7, 45, 30.12, 350.00, 210, 2100, 405, ${capability}, [N/A], Default`;
  return `${id}, ${uuid}, NVIDIA ${model}, 00000000:0${id + 1}:00.0, 550.54.14, ${memory}, ${rest}\n`;
}

/** Simulates the NVIDIA driver on a machine that has no GPU. */
export class FakeGpus {
  readonly #directory: string;

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** Installs two GPUs in the machine. Call this before starting its node. */
  static async plugIn(machine: Machine): Promise<FakeGpus> {
    const directory = join(machine.directory, 'driver');
    await mkdir(directory);
    await writeFile(join(directory, 'nvidia-smi'), nvidiaSmi);
    await chmod(join(directory, 'nvidia-smi'), 0o755);
    const gpus = new FakeGpus(directory);
    await gpus.setGpus(['3090', '1070']);
    await gpus.setProcesses([]);
    const source = join(import.meta.dirname, '..', '..', 'support', 'libcuda.c');
    await machine.expect('sh', '-c', install, 'sh', machine.directory, source);
    return gpus;
  }

  /** Value of PATH with which the daemon finds the stub `nvidia-smi`. */
  get path(): string {
    return `${this.#directory}:${process.env['PATH'] ?? '/usr/bin:/bin'}`;
  }

  /** Sets which GPUs are present, and the free memory of the first one. */
  async setGpus(cards: readonly ('3090' | '1070')[], freeMebibytes = 23_200): Promise<void> {
    const used = 24_576 - freeMebibytes;
    const lines = {
      '3090': gpuLine(0, rtx3090, 'GeForce RTX 3090', `24576, ${used}, ${freeMebibytes}`, '8.6'),
      '1070': gpuLine(1, gtx1070, 'GeForce GTX 1070', '8192, 10, 8100', '6.1'),
    };
    await writeFile(join(this.#directory, 'gpus'), cards.map((card) => lines[card]).join(''));
  }

  /** Sets the processes that run on the first GPU. Each uses 900 MiB, unless `mebibytes` has its size. */
  async setProcesses(pids: readonly number[], mebibytes: readonly number[] = []): Promise<void> {
    const lines = pids.map((pid, at) => `${rtx3090}, ${pid}, ${mebibytes[at] ?? 900}\n`);
    await writeFile(join(this.#directory, 'processes'), lines.join(''));
  }
}

/**
 * Installs an AMD GPU (renderD128) and an Intel GPU (renderD129). As on a real machine, only the group of
 * their devices can open them. The files are those of the kernel's amdgpu_vram_mgr.c, amdgpu_pm.c and
 * xe_device_sysfs.c. Intel's driver has none with the size of the memory.
 */
export async function plugInDrmGpus(machine: Machine): Promise<void> {
  const script = `${privateDevices}
    mount -t tmpfs -o mode=755 tmpfs /sys/bus
    mkdir class && cp -a /sys/class/net class/ && mkdir class/kfd && mount --bind class /sys/class
    mkdir /dev/dri
    card() {
      mkdir -p /sys/bus/pci/devices/$1/drm/$2 && cd /sys/bus/pci/devices/$1
      echo 0x030000 >class; echo $3 >vendor; echo 0x1234 >device; echo DRIVER=$4 >uevent
    }
    card 0000:03:00.0 renderD128 0x1002 amdgpu
    echo 17179869184 >mem_info_vram_total; echo 0 >mem_busy_percent; echo 0123456789abcdef >unique_id
    card 0000:04:00.0 renderD129 0x8086 xe
    echo 300 >vram_d3cold_threshold
    for name in kfd dri/renderD128 dri/renderD129; do mknod -m 660 /dev/$name c 1 3; chgrp 44 /dev/$name; done`;
  await machine.expect('sh', '-c', script, 'sh', machine.directory);
}
