import { chmod, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Machine } from './machine.ts';

/** A machine's own `/dev`, with what NVIDIA's driver makes there. */
const devices = `
set -e
mkdir -p "$1" && mount -t tmpfs -o mode=755 tmpfs "$1"
for name in null zero full random urandom tty fd stdin stdout stderr; do cp -a "/dev/$name" "$1/"; done
mkdir "$1/pts" "$1/shm"
for name in nvidiactl nvidia-uvm; do cp -a /dev/null "$1/$name"; done
mount --bind "$1" /dev`;

export const rtx3090 = 'GPU-11111111-2222-3333-4444-555555555555';
export const gtx1070 = 'GPU-66666666-2222-3333-4444-555555555555';

/** Prints again and again, like the real one, what the files beside it say. */
const nvidiaSmi = `#!/bin/sh
cd "$(dirname "$0")"
case "$1" in --query-gpu=*) what=gpus ;; *) what=processes ;; esac
while :; do
  while read -r line; do echo "$line"; done <$what
  sleep 1
done`;

/** What real cards print, in one line each: model, memory in MiB (total, used, free), capability. */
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

/** The NVIDIA driver of a machine that has none. */
export class FakeGpus {
  readonly #directory: string;

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** Two cards for this machine. Its node must be started after this. */
  static async plugIn(machine: Machine): Promise<FakeGpus> {
    const directory = join(machine.directory, 'driver');
    await mkdir(directory);
    await writeFile(join(directory, 'nvidia-smi'), nvidiaSmi);
    await chmod(join(directory, 'nvidia-smi'), 0o755);
    const gpus = new FakeGpus(directory);
    await gpus.show(['3090', '1070']);
    await gpus.runs([]);
    await machine.expect('sh', '-c', devices, 'sh', join(machine.directory, 'dev'));
    return gpus;
  }

  /** For the PATH of the daemon. */
  get path(): string {
    return `${this.#directory}:${process.env['PATH'] ?? '/usr/bin:/bin'}`;
  }

  /** Which cards there are, and how much of the first one's memory is free, MiB. */
  async show(cards: readonly ('3090' | '1070')[], freeMebibytes = 23_200): Promise<void> {
    const used = 24_576 - freeMebibytes;
    const lines = {
      '3090': gpuLine(0, rtx3090, 'GeForce RTX 3090', `24576, ${used}, ${freeMebibytes}`, '8.6'),
      '1070': gpuLine(1, gtx1070, 'GeForce GTX 1070', '8192, 10, 8100', '6.1'),
    };
    await writeFile(join(this.#directory, 'gpus'), cards.map((card) => lines[card]).join(''));
  }

  /** Which processes use 900 MiB of the first card each. */
  async runs(pids: readonly number[]): Promise<void> {
    const lines = pids.map((pid) => `${rtx3090}, ${pid}, 900\n`);
    await writeFile(join(this.#directory, 'processes'), lines.join(''));
  }
}
