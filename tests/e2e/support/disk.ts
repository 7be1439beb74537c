/** A test machine's own disk: an ext4 image that the machine mounts through a loop device. */
import { existsSync, readdirSync } from 'node:fs';
import { mkdir, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { cutPowerCommand } from '../../../src/platform/store/testing/disk.ts';
import { until } from '../../support/until.ts';
import { execute } from './execute.ts';

/**
 * A journal commit every ten minutes instead of every five seconds, so that a missing fsync loses
 * data however slowly a test runs.
 */
const mountOptions = 'loop,commit=600';

const cgroups = '/sys/fs/cgroup';
const throttleV1 = `${cgroups}/blkio/blkio.throttle`;
const slowRates = { bps: 10_000_000, iops: 500 };

/** The control files and values that set a limit. In cgroup v2, only the children of the root have limits. */
function throttleSettings(isSlow: boolean): (readonly [path: string, value: string])[] {
  const groups = existsSync(cgroups) ? readdirSync(cgroups) : [];
  return Object.entries(slowRates)
    .flatMap(([unit, rate]) => [
      [`${throttleV1}.write_${unit}_device`, String(isSlow ? rate : 0)] as const,
      ...groups.map(
        (name) => [join(cgroups, name, 'io.max'), `w${unit}=${isSlow ? rate : 'max'}`] as const,
      ),
    ])
    .filter(([path]) => existsSync(path));
}

export const throttleSkipReason =
  throttleSettings(true).length === 0 && 'needs the cgroup controller io or blkio';

/**
 * The disk is mounted only in the machine's mount namespace, so it is released when the machine
 * dies. On the host, `directory` is a symbolic link into that namespace.
 */
export class Disk {
  /** A directory on the disk. The path is valid on the machine and on the host while it is on. */
  readonly directory: string;
  readonly #image: string;
  readonly #mountPoint: string;
  /** The loop device as `MAJOR:MINOR`. */
  #device = '';
  #isSlow = false;

  private constructor(parent: string, name: string) {
    this.#image = join(parent, `${name}.img`);
    this.#mountPoint = join(parent, name);
    this.directory = join(this.#mountPoint, 'files');
  }

  /** Creates and formats a disk whose image is in `parent`. The image is sparse. */
  static async create(parent: string, imageSize = '2G', name = 'disk'): Promise<Disk> {
    const disk = new Disk(parent, name);
    await mkdir(disk.#mountPoint);
    await run('mkfs.ext4', '-q', '-E', 'lazy_journal_init=1', disk.#image, imageSize);
    return disk;
  }

  /** Mounts the disk in the machine whose init process has this host PID. */
  async mount(firstPid: number): Promise<void> {
    const script = 'mount -o "$1" "$2" "$3" && mkdir -p -m 711 "$4" && sync -f "$4"';
    const args = [mountOptions, this.#image, this.#mountPoint, this.directory];
    await run('nsenter', `--target=${firstPid}`, '--mount', 'sh', '-c', script, 'sh', ...args);
    await rm(this.directory, { force: true });
    await symlink(join(`/proc/${firstPid}/root`, this.directory), this.directory);
    this.#device = (await run('stat', '-Lc', '%Hd:%Ld', this.directory)).trim();
    await this.resetDevice();
    await this.setSlow(this.#isSlow);
  }

  /** A slow disk writes like an SD card of class A1, also after a reboot. See `throttleSkipReason`. */
  async setSlow(isSlow: boolean): Promise<void> {
    this.#isSlow = isSlow;
    await this.#throttle(isSlow);
  }

  async #throttle(isSlow: boolean): Promise<void> {
    for (const [path, value] of throttleSettings(isSlow))
      await writeFile(path, `${this.#device} ${value}`).catch((error: unknown) => {
        if (isSlow && existsSync(path)) throw error;
      });
  }

  /** Removes the limits of the loop device, which its next user would inherit. */
  async resetDevice(): Promise<void> {
    await this.#throttle(false);
    for (const [name, value] of Object.entries({ strict_limit: '0', max_ratio: '100' }))
      await writeFile(`/sys/class/bdi/${this.#device}/${name}`, value).catch(() => undefined);
  }

  /** Discards all unsynced data. The disk rejects writes until it is mounted again. */
  async discardUnsynced(): Promise<void> {
    await run(...cutPowerCommand(this.directory));
  }

  /** Waits until the kernel has unmounted the disk of a machine that is off. */
  async untilDetached(): Promise<void> {
    await until(
      `${this.#image} is detached`,
      async () => (await run('losetup', '--associated', this.#image)) === '',
    );
  }
}

async function run(program: string, ...args: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await execute(program, args);
  if (exitCode !== 0) throw new Error(`${program} ${args.join(' ')}: ${stderr}`);
  return stdout;
}
