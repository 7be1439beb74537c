/** Tests the exec driver's runtimes at startup, after a failed test, and when a program is installed. */

import type { IsolationLevel } from '../../domain/runtimes/isolation.ts';
import type { Cgroups } from '../../lib/linux/cgroups.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { readUptimeMs } from '../../lib/system/clock.ts';
import type { DriverCapabilities } from '../ports.ts';
import type { Runtime } from '../runtimes/runtime.ts';
import { addNewPrograms, type HostSettings } from './host/host.ts';
import type { ExecHost } from './host/host-types.ts';
import { mergeSupport, noSupport, type Support } from './host/self-test.ts';

/** Bounds of the delay before a failed self-test is repeated. It doubles after each failure. */
const retestMsMin = 2000;
const retestMsMax = 600_000;
const programsPollMs = 10_000;

interface RuntimeSupportDeps {
  readonly host: ExecHost;
  readonly runtimes: readonly Runtime[];
  readonly levelMax: IsolationLevel;
  readonly clock: Clock;
  readonly log: Log;
  onChanged(capabilities: DriverCapabilities): void;
}

/** Tracks the isolation levels that work on this machine. */
export class RuntimeSupport {
  readonly #deps: RuntimeSupportDeps;
  #levels: readonly IsolationLevel[] = [];
  #cgroups: Cgroups | undefined;
  /** What the tests of the runtimes have found, in the order of the runtimes. */
  #support = new Map<Runtime, Support>();
  /** Tested only on a machine without a sandbox. A success is kept, because attempts may rely on it. */
  #confinement = noSupport;
  #cancelRetest: () => void = () => {};
  #cancelPoll: () => void = () => {};
  #isStopped = false;

  constructor(deps: RuntimeSupportDeps) {
    this.#deps = deps;
    this.#cgroups = deps.host.cgroups;
  }

  get levels(): readonly IsolationLevel[] {
    return this.#levels;
  }

  /** Undefined if cgroups do not work on this machine. */
  get cgroups(): Cgroups | undefined {
    return this.#cgroups;
  }

  /** Resolves with the result of the first self-test. */
  async start(settings: HostSettings): Promise<DriverCapabilities> {
    const capabilities = await this.#use(await this.#test(retestMsMin));
    this.#watchPrograms(settings);
    return capabilities;
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelRetest();
    this.#cancelPoll();
  }

  /** Repeats the self-test whenever a helper program has been installed. */
  #watchPrograms(settings: HostSettings): void {
    const poll = async () => {
      if (!(await addNewPrograms(this.#deps.host, settings)) || this.#isStopped) return;
      this.#cancelRetest();
      const latest = await this.#use(await this.#test(retestMsMin));
      this.#deps.onChanged(latest);
    };
    if (this.#isStopped) return;
    this.#cancelPoll = this.#deps.clock.after(programsPollMs, () => {
      void poll()
        .catch((error: unknown) =>
          this.#deps.log.warn('the self-test failed', { problem: String(error) }),
        )
        .finally(() => this.#watchPrograms(settings));
    });
  }

  /** Tests the runtimes that require no other. A failed test is repeated after `retestMs`. */
  async #test(retestMs: number): Promise<Map<Runtime, Support>> {
    const runsCommands = (found: ReadonlyMap<Runtime, Support>) =>
      this.#capabilitiesOf(found).isolationLevels.length > 0;
    let support = await this.#testAll();
    const cgroups = this.#cgroups;
    // Every command joins a cgroup, so a kernel that rejects that fails all tests.
    if (cgroups && this.#levels.length === 0 && !runsCommands(support) && !this.#isStopped) {
      this.#cgroups = undefined;
      const without = await this.#testAll();
      this.#cgroups = cgroups;
      // Test once more, in case the first failure had another cause that has passed.
      if (runsCommands(without)) support = await this.#testAll();
      if (!runsCommands(support)) support = without;
    }
    if (support.values().some(({ hasFailed }) => hasFailed) && !this.#isStopped)
      this.#cancelRetest = this.#deps.clock.after(retestMs, () => void this.#retest(retestMs));
    return support;
  }

  async #testAll(): Promise<Map<Runtime, Support>> {
    const tests = this.#deps.runtimes
      .filter(({ requires }) => requires === undefined)
      .map(async (runtime) => [runtime, await this.#testOne(runtime)] as const);
    return new Map(await Promise.all(tests));
  }

  #testOne(runtime: Runtime): Promise<Support> {
    return runtime.test((support) => {
      this.#support.set(runtime, support);
      const capabilities = this.#updateLevels();
      this.#deps.onChanged(capabilities);
    });
  }

  /** Repeats a failed self-test, and reports the result if it adds an isolation level. Never rejects. */
  async #retest(delayMs: number): Promise<void> {
    const support = await this.#test(Math.min(2 * delayMs, retestMsMax));
    const { isolationLevels } = this.#capabilitiesOf(support);
    if (this.#isStopped || isolationLevels.length <= this.#levels.length) return;
    const latest = await this.#use(support);
    this.#deps.onChanged(latest);
  }

  /** Applies the result of `#test`, and tests the runtimes that build on the levels that it found. */
  async #use(support: Map<Runtime, Support>): Promise<DriverCapabilities> {
    const { isolationLevels, limits } = this.#capabilitiesOf(support);
    this.#support = support;
    // If no command ran, the self-test has not tested cgroups.
    if (limits === 'rlimit' && isolationLevels.length > 0) this.#cgroups = undefined;
    for (const runtime of this.#deps.runtimes) {
      if (runtime.requires && isolationLevels.includes(runtime.requires))
        support.set(runtime, await this.#testOne(runtime));
    }
    if (!this.#confinement.features?.canConfine) {
      const isNeeded = isolationLevels.includes('limits') && !isolationLevels.includes('sandbox');
      const runtime = isNeeded ? this.#deps.runtimes.find((it) => 'testConfinement' in it) : null;
      this.#confinement = (await runtime?.testConfinement?.()) ?? noSupport;
    }
    return this.#updateLevels();
  }

  /** Makes the levels that work available to `launch`. */
  #updateLevels(): DriverCapabilities {
    const capabilities = this.#capabilitiesOf(this.#support);
    this.#levels = capabilities.isolationLevels;
    return capabilities;
  }

  #capabilitiesOf(support: ReadonlyMap<Runtime, Support>): DriverCapabilities {
    const { host } = this.#deps;
    const merged = mergeSupport(
      [...support.values(), this.#confinement],
      host,
      this.#deps.levelMax,
    );
    const systemView = host.sandbox?.system;
    return {
      driver: 'exec',
      ownUid: host.uids !== undefined,
      systemView,
      ...(this.#cgroups?.canFreeze && { hasFreezer: true }),
      ...(readUptimeMs() === undefined && { lacksUptime: true }),
      ...merged,
    };
  }
}
