/** Detects the host's container engine and tracks its availability. */

import { hash } from 'node:crypto';
import { backoffMs } from '../../../lib/backoff.ts';
import { MusterError, succeeds } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { Launch } from '../../ports.ts';
import { directoryLabel } from './create-arguments.ts';
import { describeKernel, Engine, type EngineKernel, findEngine, findNetwork } from './engine.ts';
import { EngineImages } from './engine-images.ts';

/** Interval between checks of the engine's availability. */
const pollMs = 20_000;
/** The interval while Docker is down after it has worked, because its services cannot start until then. */
const outagePollMs = 2000;
/** A test of Podman starts a container, so it is repeated less often. */
const searchBackoff = { firstMs: pollMs, maxMs: 900_000 };

export interface EngineHostDeps {
  /** Directory for the driver's engine-related state. Attempt directories may be elsewhere. */
  readonly directory: string;
  readonly env: NodeJS.ProcessEnv;
  readonly clock: Clock;
  readonly log: Log;
}

export interface EngineStatus {
  /** Whether containers can be started now. */
  readonly isUsable: boolean;
  /** Whether an engine that worked earlier has become unavailable. */
  readonly hasFailed?: boolean;
  /** Why the engine is unavailable, or which feature containers lack. */
  readonly problem: string | undefined;
}

/**
 * Finds the host's engine and reports changes in its availability. Docker may start after the node,
 * be installed later, or be down during an upgrade.
 */
export class EngineHost {
  kernel: EngineKernel = {};
  readonly #deps: EngineHostDeps;
  #engine: Engine | null = null;
  #images: EngineImages | null = null;
  #network: Awaited<ReturnType<typeof findNetwork>> = {};
  #changed: (status: EngineStatus) => void = () => {};
  #cancelPoll = () => {};
  #isStopped = false;
  #searchCount = 0;
  #searchAtMs = 0;

  constructor(deps: EngineHostDeps) {
    this.#deps = deps;
  }

  /** Null until an engine has been found. It stays set while the engine is unavailable. */
  get engine(): Engine | null {
    return this.#engine;
  }

  /** The options with which the containers of a project share one of containerd's shims. Each costs 4 MB. */
  shimOptions({ project }: Pick<Launch, 'project'>): readonly string[] {
    if (!this.kernel.hasAnnotations || project === undefined) return [];
    // The directory tells the nodes on one machine apart.
    const group = hash('sha256', `${this.#deps.directory}/${project.project}`);
    return [`--annotation=io.containerd.runc.v2.group=${group}`];
  }

  get images(): EngineImages | null {
    return this.#images;
  }

  get lacksNetwork(): boolean {
    return this.#network.problem !== undefined;
  }

  /** Resolves with the network that isolates containers from each other. Rejects with UNAVAILABLE. */
  async isolatedNetwork(engine: Engine): Promise<string> {
    if (this.#network.name === undefined) this.#network = await findNetwork(engine);
    const { name, problem: details } = this.#network;
    if (name !== undefined) return name;
    throw new MusterError('UNAVAILABLE', 'the container engine has no isolated network', {
      details,
    });
  }

  /**
   * Resolves with the current status.
   * @param changed Called on each later change.
   */
  async start(changed: (status: EngineStatus) => void): Promise<EngineStatus> {
    this.#changed = changed;
    this.#isStopped = false;
    const found = await findEngine(this.#deps.env, this.#deps.directory);
    const isAvailable = found instanceof Engine;
    if (isAvailable) await this.#use(found);
    // Podman has no daemon, so its availability does not change.
    if (!isAvailable || found.program === 'docker') this.#schedulePoll(isAvailable);
    return {
      isUsable: isAvailable,
      problem: isAvailable ? this.#network.problem : (found ?? undefined),
    };
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPoll();
  }

  async #use(engine: Engine): Promise<void> {
    const { directory, clock } = this.#deps;
    (await Directory.create(directory, 0o700))[Symbol.dispose]();
    this.#network = await findNetwork(engine);
    this.kernel = await describeKernel(engine);
    await removeOrphans(engine);
    this.#images = new EngineImages(engine, directory, clock);
    this.#engine = engine;
  }

  #schedulePoll(wasAvailable: boolean): void {
    const isDown = !wasAvailable && this.#engine !== null;
    this.#cancelPoll = this.#deps.clock.after(isDown ? outagePollMs : pollMs, () => {
      void this.#poll(wasAvailable)
        .catch((error: unknown) => {
          this.#deps.log.error('Docker is unavailable', { problem: String(error) });
          return wasAvailable;
        })
        .then((isAvailable) => {
          if (!this.#isStopped && this.#engine?.program !== 'podman')
            this.#schedulePoll(isAvailable);
        });
    });
  }

  async #poll(wasAvailable: boolean): Promise<boolean> {
    const { clock, env, directory } = this.#deps;
    if (this.#engine === null && clock.now() >= this.#searchAtMs) {
      this.#searchAtMs = clock.now() + backoffMs(searchBackoff, this.#searchCount++);
      const found = await findEngine(env, directory);
      if (this.#isStopped || !(found instanceof Engine)) return false;
      await this.#use(found);
      this.#changed({ isUsable: true, problem: this.#network.problem });
      return true;
    }
    const docker = this.#engine ?? new Engine('docker', env);
    const problem = await docker.problem();
    const isAvailable = problem === null;
    if (this.#isStopped || isAvailable === wasAvailable) return isAvailable;
    if (isAvailable && this.#engine === null) {
      if (await docker.isPodman()) return false;
      await this.#use(docker);
    }
    this.#changed({
      isUsable: isAvailable,
      hasFailed: !isAvailable,
      problem: problem ?? this.#network.problem,
    });
    return isAvailable;
  }
}

/**
 * Removes containers and networks whose directory no longer exists, such as those left by a killed
 * daemon.
 */
export async function removeOrphans(engine: Engine): Promise<void> {
  const label = engine.program === 'podman' ? 'index .Labels' : '.Label';
  const format = `{{.Names}}\t{{${label} "${directoryLabel}"}}`;
  const listed = await engine
    .request(['ps', '--all', '--filter', `label=${directoryLabel}`, '--format', format])
    .catch(() => '');
  for (const line of listed.split('\n')) {
    const [name = '', directory = ''] = line.split('\t');
    if (name !== '' && directory !== '' && !Directory.exists(directory)) await engine.remove(name);
  }
  if (engine.program === 'podman') return;
  const query = [
    '--filter',
    `label=${directoryLabel}`,
    '--format',
    format.replace('Names', 'Name'),
  ];
  for (const line of (await engine.request(['network', 'ls', ...query]).catch(() => '')).split(
    '\n',
  )) {
    const [name = '', directory] = line.split('\t');
    if (directory && !Directory.exists(directory))
      await succeeds(engine.request(['network', 'rm', name]));
  }
}
