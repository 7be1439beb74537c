/** Fake NVIDIA GPUs for a test machine: device files and a stub `nvidia-smi`. */
import { chmod, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Machine } from './machine.ts';

/** Script that gives the machine a private `/dev` with NVIDIA's device files. */
const devices = `
set -e
mkdir -p "$1" && mount -t tmpfs -o mode=755 tmpfs "$1"
for name in null zero full random urandom tty fd stdin stdout stderr; do cp -a "/dev/$name" "$1/"; done
mkdir "$1/pts" "$1/shm"
for name in nvidiactl nvidia-uvm; do cp -a /dev/null "$1/$name"; done
mount --bind "$1" /dev`;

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
    await machine.expect('sh', '-c', devices, 'sh', join(machine.directory, 'dev'));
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

  /** Sets the processes that run on the first GPU. Each uses 900 MiB. */
  async setProcesses(pids: readonly number[]): Promise<void> {
    const lines = pids.map((pid) => `${rtx3090}, ${pid}, 900\n`);
    await writeFile(join(this.#directory, 'processes'), lines.join(''));
  }
}
