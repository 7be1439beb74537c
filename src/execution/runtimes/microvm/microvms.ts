/**
 * The exec driver's support for microVMs: it builds the boot files, selects KVM or emulation with a test
 * boot, and stores the images. It is loaded only on a node that has QEMU, busybox and a kernel.
 */

import { createHash } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import type { MicrovmMode } from '../../../domain/runtimes/microvm.ts';
import { backoffMs } from '../../../lib/backoff.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { driverDirectoryName } from '../../exec-driver/host/host.ts';
import type { ExecHost } from '../../exec-driver/host/host-types.ts';
import {
  type DriverUnderTest,
  explain,
  type ProbeOptions,
  runProbe,
} from '../../exec-driver/host/self-test.ts';
import { statDevice } from '../../exec-driver/launch/prepare-directory.ts';
import { ImageStore } from '../../images/image-store.ts';
import type { Launch } from '../../ports.ts';
import type { Place } from '../runtime.ts';
import buildScript from './build.sh' with { type: 'text' };
import initScript from './guest-init.sh' with { type: 'text' };
import { type PreparedMicrovm, prepareMicrovm } from './prepare-microvm.ts';
import type { MicrovmRequirements } from './requirements.ts';

/** The guest's kernel modules, in the order of loading. A kernel may lack one or have it built in. */
const guestModules = {
  base: [
    ...['virtio_ring', 'virtio', 'virtio_mmio'].map((name) => `drivers/virtio/${name}`),
    ...['drivers/char/virtio_console', 'fs/overlayfs/overlay', 'fs/netfs/netfs'],
    ...['fs/fscache/fscache', 'net/9p/9pnet', 'net/9p/9pnet_virtio', 'fs/9p/9p'],
  ],
  network: [
    'lib/dim/dimlib',
    'net/core/failover',
    'drivers/net/net_failover',
    'drivers/net/virtio_net',
  ],
};
const fileBytesMax = 256 << 20;
const retestBackoff = { firstMs: 60_000, maxMs: 6 * 3_600_000 };
/** Records the result of the last successful test as `FINGERPRINT MODE`. */
const testedFile = 'tested';

interface MicrovmDeps {
  readonly driver: DriverUnderTest;
  readonly host: ExecHost;
  readonly clock: Clock;
  readonly requirements: MicrovmRequirements;
}

export class Microvms {
  readonly images: ImageStore;
  mode: MicrovmMode = 'testing';
  /** Why guests do not boot. Undefined unless the test has failed. */
  problem: string | undefined;
  readonly #deps: MicrovmDeps;
  readonly #bootDirectory: string;
  readonly #stopping = new AbortController();
  #test: Promise<void> = Promise.resolve();
  #usesKvm = false;
  #cancelRetest = () => {};

  constructor(deps: MicrovmDeps) {
    const directory = join(deps.host.attemptsDirectory, driverDirectoryName);
    this.#deps = deps;
    this.#bootDirectory = join(directory, 'microvm-boot');
    this.images = new ImageStore(join(directory, 'microvm-images'), deps.clock, 'microvm');
  }

  /**
   * Reuses the result of the last test if the machine has not changed or restarted since. Otherwise tests
   * in the background, and calls `tested` afterwards.
   */
  async start(tested: () => void): Promise<void> {
    const fingerprint = this.#fingerprint();
    using boot = Directory.find(this.#bootDirectory);
    const [known, mode] = String((await boot?.read(testedFile, 100))?.bytes ?? '').split(' ');
    if (known === fingerprint && (mode === 'kvm' || mode === 'emulated')) {
      this.mode = mode;
      this.#usesKvm = mode === 'kvm';
      return;
    }
    this.#startTest(tested, 0);
  }

  /** A boot can fail on an overloaded machine, so a failed test is repeated. */
  #startTest(tested: () => void, failures: number): void {
    this.problem = undefined;
    this.#test = this.#buildAndBoot(this.#fingerprint())
      .catch((error: unknown) => {
        this.problem = toMusterError(error).message;
      })
      .then(() => {
        if (this.#stopping.signal.aborted) return;
        tested();
        if (this.problem === undefined) return;
        const repeat = () => this.#startTest(tested, failures + 1);
        this.#cancelRetest = this.#deps.clock.after(backoffMs(retestBackoff, failures), repeat);
      });
  }

  /** Ends a test that is in progress. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#cancelRetest();
    await this.#test;
  }

  /** Waits for the test. Rejects with UNAVAILABLE if it has failed. */
  async ready(): Promise<void> {
    await this.#test;
    if (this.problem === undefined) return;
    throw new MusterError('UNAVAILABLE', 'this node cannot run microVMs', {
      details: this.problem,
    });
  }

  /** Prepares the launch of a microVM. A launch without an image is a test boot. */
  async prepare(place: Place, launch: Launch): Promise<PreparedMicrovm> {
    const image =
      launch.image === undefined
        ? undefined
        : await this.images.useInContainer(launch.image, launch.directory);
    const { qemu, busybox } = this.#deps.requirements;
    const machine = { qemu, busybox, usesKvm: this.#usesKvm, bootDirectory: this.#bootDirectory };
    return await prepareMicrovm(machine, place, launch, image);
  }

  #fingerprint(): string {
    const { requirements, host } = this.#deps;
    const { qemu, busybox, kernel } = requirements;
    const changed = [qemu, busybox, kernel].map((path) => statDevice(path)?.mtimeMs);
    const kvm = [statDevice('/dev/kvm')?.mode, process.getgroups?.()];
    const facts = [requirements, changed, kvm, host.bootId, buildScript, initScript];
    return createHash('sha256').update(JSON.stringify(facts)).digest('hex');
  }

  async #buildAndBoot(fingerprint: string): Promise<void> {
    using boot = await Directory.create(this.#bootDirectory, 0o755);
    await boot.chmod('', 0o755);
    await boot.remove(testedFile);
    await this.#build(boot);
    const bootWithin = (timeoutMs: number) =>
      this.#run('the test boot', 'microvm', ['true'], { timeoutMs });
    this.#usesKvm = statDevice('/dev/kvm') !== undefined;
    if (this.#usesKvm) {
      await bootWithin(driverLimits.microvmKvmBootMsMax).catch(() => {
        this.#usesKvm = false;
      });
    }
    if (!this.#usesKvm) await bootWithin(driverLimits.microvmBootMsMax);
    this.mode = this.#usesKvm ? 'kvm' : 'emulated';
    await boot.writeFile(testedFile, `${fingerprint} ${this.mode}`, 0o600);
  }

  /**
   * Builds the boot files. This process only copies the inputs, and a sandbox decompresses and packs
   * them.
   */
  async #build(boot: Directory): Promise<void> {
    const { busybox, kernel, modules } = this.#deps.requirements;
    const command = [busybox, 'sh', '-c', buildScript, 'build.sh', busybox];
    await this.#run('building the boot files', 'sandbox', command, {
      async before(work) {
        using source = Directory.open(dirname(kernel));
        await copy(source, basename(kernel), work, 'vmlinuz');
        await copy(source, basename(kernel).replace('vmlinuz', 'config'), work, 'config');
        await work.writeFile('init', initScript, 0o644);
        using tree = Directory.open(modules);
        for (const [group, paths] of Object.entries(guestModules)) {
          await work.makeDirectory(`modules/${group}`, 0o755);
          for (const [index, path] of paths.entries()) {
            for (const suffix of ['.ko', '.ko.xz', '.ko.zst', '.ko.gz']) {
              const target = `modules/${group}/${10 + index}-${basename(path)}${suffix}`;
              await copy(tree, `kernel/${path}${suffix}`, work, target);
            }
          }
        }
      },
      async after(work) {
        for (const name of ['kernel', 'initrd']) await copy(work, name, boot, name);
        await boot.syncFileSystem();
      },
    });
  }

  async #run(
    what: string,
    level: IsolationLevel,
    command: readonly string[],
    options: ProbeOptions,
  ) {
    this.#stopping.signal.throwIfAborted();
    // Kill the probe before its own timeout, which would not wait for its processes to exit.
    const { timeoutMs = driverLimits.microvmBootMsMax } = options;
    const deadline = new AbortController();
    const cancel = this.#deps.clock.after(timeoutMs, () => deadline.abort());
    const abort = AbortSignal.any([this.#stopping.signal, deadline.signal]);
    const settings = { ...options, abort, timeoutMs: 2 * timeoutMs };
    const probe = await runProbe(this.#deps, level, command, settings);
    cancel();
    if (deadline.signal.aborted)
      throw new MusterError('TIMEOUT', `${what} timed out after ${timeoutMs / 1000} s`);
    if (probe.exit.exitCode !== 0)
      throw new MusterError('UNAVAILABLE', `${what} failed: ${explain(probe.exit, probe.stderr)}`);
  }
}

/** Copies a regular file if it exists. */
async function copy(from: Directory, path: string, to: Directory, target: string): Promise<void> {
  if (!from.stat(path)?.isFile()) return;
  await using source = await from.openFile(path);
  await to.remove(target);
  await using file = await to.createFile(target, 0o644);
  const buffer = Buffer.allocUnsafe(1 << 20);
  for (let copied = 0; copied < fileBytesMax; copied += buffer.length) {
    const { bytesRead } = await source.read(buffer, 0, buffer.length, null);
    if (bytesRead === 0) return;
    await file.writeFile(buffer.subarray(0, bytesRead));
  }
}
