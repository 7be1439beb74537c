/** The exec driver, which runs the attempts of all runtimes except the container engine. */

import { resolve } from 'node:path';
import type { Writable } from 'node:stream';
import type { IsolationLevel } from '../../domain/runtimes/isolation.ts';
import type { StorageTest } from '../../domain/runtimes/self-test.ts';
import type { ExecSettings } from '../../domain/tasks/exec-settings.ts';
import type { Usage } from '../../domain/tasks/outcome.ts';
import { MusterError, succeeds, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { pause } from '../../lib/system/clock.ts';
import { sendSignal, threadsByUid } from '../../lib/system/process-table.ts';
import { readOnlyVolumes } from '../mounts/bind-mounts.ts';
import { checkMountPaths } from '../mounts/check-mounts.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import type { AttemptNetworks } from '../network/network-namespaces.ts';
import type {
  AttemptKey,
  Driver,
  DriverCapabilities,
  DriverEvents,
  DriverExit,
  DriverLoad,
  Launch,
  RuntimeImages,
} from '../ports.ts';
import type { EntryMode, TerminalCommand } from '../pty/ports.ts';
import { runCommand } from '../pty/run-command.ts';
import type { RuntimeTraits } from '../runtimes/model/runtime-traits.ts';
import { runtimeFor } from '../runtimes/model/runtimes.ts';
import { createContainerNetwork } from '../runtimes/runc/prepare-container.ts';
import type { Runtime } from '../runtimes/runtime.ts';
import { createRuntimes } from '../runtimes/runtimes.ts';
import { withWrites } from '../volumes/flush-mounts.ts';
import { VolumeDirectories } from '../volumes/volumes.ts';
import { adoptFound, clearUnknown } from './adopt-attempt.ts';
import {
  Attempt,
  attemptName,
  type FoundAttempt,
  type FoundEnd,
  findAttempt,
  findEnd,
  pidOfRunner,
} from './attempt.ts';
import { KnownProcesses, ownerOf } from './attempt-processes.ts';
import { AttemptWatch, currentLoad, currentUsage } from './attempt-watch.ts';
import { DiskUsageMonitor } from './disk-usage.ts';
import { type AttemptEndingDeps, endAttempt } from './end-attempt.ts';
import { prepareHost } from './host/host.ts';
import type { ExecHost } from './host/host-types.ts';
import { testTask } from './host/task-test.ts';
import { ItemLedger } from './items/item-ledger.ts';
import { SandboxItems } from './items/sandbox-items.ts';
import {
  checkLaunch,
  networkOf,
  openSandbox,
  type PrepareDeps,
  type PreparedAttempt,
  prepareAttempt,
  traitsOf,
  uidKindOf,
} from './launch/launch-attempt.ts';
import { removeOrphanedSecrets } from './launch/secret-files.ts';
import { findLeftoverOwners, LeftoverWatch, removeLeftovers } from './orphans.ts';
import { discardOldestOutput } from './output/oldest-output.ts';
import { canUsePipes } from './output/output-fifos.ts';
import { OutputPipes } from './output/output-pipes.ts';
import { killAttempt, setAttemptPaused } from './pause-attempt.ts';
import {
  leaseEnd,
  type Runner,
  type RunnerJob,
  type SharedSandbox,
  startRunner,
  writeLease,
} from './runner/runner.ts';
import { RunnerHomeSweep } from './runner/runner-homes.ts';
import { type NetworkSource, RunnerPool } from './runner/runner-pool.ts';
import { RuntimeSupport } from './runtime-support.ts';
import { outputReason } from './settle-attempt.ts';
import { hasMovableInputs, sandboxDirectoryOf } from './shared-sandbox.ts';
import { SharedUidSweep } from './shared-uid-sweep.ts';
import type { AttemptSignal } from './signal-attempt.ts';
import { stdinDisconnected } from './stdin-stream.ts';

/** How long an attempt waits for its linked services to become reachable. */
const linkMsMax = 5000;
const linkPollMs = 10;
/**
 * How long the start of an attempt in a series is held back. If it ends sooner, its start and its exit cost
 * one message and one commit instead of two, and it needs no directory.
 */
const holdStartMs = 50;

export interface ExecDriverOptions {
  /**
   * The parent of every `Launch.directory`. The driver creates it if necessary, makes it
   * traversable by other users (0711), and keeps its own files in its `.exec` subdirectory.
   */
  readonly attemptsDirectory: string;
  /** Volume storage shared with other drivers. By default the driver creates its own. */
  readonly volumes?: VolumeDirectories;
  /** The attempts that have no directory yet. By default, every attempt has one. */
  readonly items?: ItemLedger;
  readonly clock: Clock;
  readonly log: Log;
  /** The highest isolation level that the node's owner allows. Defaults to `sandbox`. */
  readonly levelMax?: IsolationLevel;
  /**
   * When running as root, the first uid for attempts without an account. Nothing else may use that range,
   * because all its processes are killed. By default the driver claims one.
   */
  readonly uidBase?: number;
  /**
   * Directories to hide from sandboxed attempts wherever they are located, such as the data
   * directory.
   */
  readonly hiddenDirectories?: readonly string[];
  /** Whether the machine is lent, which limits what sandboxes see of /etc. Default: false. */
  readonly isLent?: () => boolean;
  /** Directories in /opt that sandboxes see, in addition to known toolchains. */
  readonly optDirectories?: readonly string[];
  /** Entries of /etc that every sandbox sees. */
  readonly etcEntries?: readonly string[];
  /** Whether only `Peers.admitted` can connect to a launch with peers. It needs root. Default: false. */
  readonly hasRankFirewall?: boolean;
  /** Whether a sandbox with `Launch.login` may create user namespaces. */
  readonly allowsUserNamespaces?: boolean;
  /**
   * Stores the port mappings of attempts that have their own network. Absent: ports cannot be
   * mapped.
   */
  readonly networks?: AttemptNetworks;
  /** Directories to search for programs. Defaults to the standard Linux locations. */
  readonly programDirectories?: readonly string[];
  /** False to run images in the sandbox even if the machine has an OCI runtime. */
  readonly usesOciRuntime?: boolean;
  /** The kernel that microVMs boot. By default the driver searches /boot. */
  readonly microvmKernel?: string | undefined;
}

/** The components that exist once the driver has started. */
interface Parts {
  readonly host: ExecHost;
  readonly events: DriverEvents;
  readonly runtimes: readonly Runtime[];
  readonly support: RuntimeSupport;
  readonly pool: RunnerPool;
  readonly homes: RunnerHomeSweep;
  readonly watch: AttemptWatch;
  /** Undefined if the C library cannot be loaded. */
  readonly outputs: OutputPipes | undefined;
  readonly ending: AttemptEndingDeps;
  readonly sandboxItems: SandboxItems;
}

/**
 * Supervises attempts with runners. What a runner executes is up to the attempt's `Runtime`.
 * Attempts outlive the daemon; see `runner.sh`.
 *
 * A command's environment is exactly `Launch.env`, plus PWD, MUSTER_ATTEMPT, and defaults for HOME,
 * PATH, USER, LOGNAME and TMPDIR.
 *
 * With per-attempt uids, concurrent attempts cannot access each other's files. However, a malicious
 * unsandboxed command shares its runner's uid, so it could take over the runner with a debugger and
 * attack the next attempt. Only commands that are trusted not to do that may run without a sandbox.
 *
 * stdout and stderr are truncated to `outputBytes`. Their size is checked about once a second and
 * at exit, so a fast writer can briefly use more disk space.
 */
export class ExecDriver implements Driver, RuntimeImages {
  readonly name = 'exec';
  readonly #options: ExecDriverOptions;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #volumes: VolumeDirectories;
  readonly #items: ItemLedger;
  readonly #attempts = new Map<string, Attempt>();
  readonly #oldestProcesses = new KnownProcesses();
  /** The total limits that were last set, as JSON, which saves system calls for each launch. */
  #totalLimits = '';
  /** Names of attempts that are being launched or adopted. */
  readonly #starting = new Set<string>();
  /** Cleanup that is still in progress for ended attempts. */
  readonly #ending = new Set<Promise<void>>();
  #partsOrNull: Parts | null = null;
  #isStopped = true;

  constructor(options: ExecDriverOptions) {
    this.#options = options;
    this.#clock = options.clock;
    this.#log = options.log;
    this.#items = options.items ?? new ItemLedger(options.attemptsDirectory);
    this.#volumes = options.volumes ?? new VolumeDirectories(resolve(options.attemptsDirectory));
  }

  async start(events: DriverEvents): Promise<DriverCapabilities> {
    MountStage.removeStale(resolve(this.#options.attemptsDirectory), { isStarting: true });
    const { uidBase, programDirectories, clock, hiddenDirectories = [] } = this.#options;
    const attemptsDirectory = resolve(this.#options.attemptsDirectory);
    const settings = {
      attemptsDirectory,
      uidBase,
      hiddenDirectories,
      isLent: this.#options.isLent ?? (() => false),
      optDirectories: this.#options.optDirectories,
      etcEntries: this.#options.etcEntries,
      hasRankFirewall: this.#options.hasRankFirewall,
      allowsUserNamespaces: this.#options.allowsUserNamespaces,
      programDirectories,
      usesOciRuntime: this.#options.usesOciRuntime ?? true,
      clock,
    };
    let host: ExecHost;
    try {
      host = await prepareHost(settings);
    } catch (error) {
      return this.#unavailableCapabilities(toMusterError(error));
    }
    this.#partsOrNull = this.#createParts(host, events);
    this.#isStopped = false;
    this.#totalLimits = '';
    await this.#recoverHostState();
    return await this.#parts.support.start(settings);
  }

  /**
   * The capabilities to report when a prerequisite is missing: no isolation levels, and the reason.
   */
  #unavailableCapabilities({ message, details, suggestion }: MusterError): DriverCapabilities {
    const reason = [message, details, suggestion].filter(Boolean).join('; ');
    return {
      driver: this.name,
      isolationLevels: [],
      ownUid: false,
      limits: 'rlimit',
      limitations: [{ reason }],
    };
  }

  /** The output copier, which the container driver shares. Undefined unless this driver has started. */
  get outputs(): OutputPipes | undefined {
    return this.#partsOrNull?.outputs;
  }

  #createParts(host: ExecHost, events: DriverEvents): Parts {
    const clock = this.#clock;
    const log = this.#log;
    const leftovers = new LeftoverWatch(clock);
    const mayHaveLeft = (slot: number) =>
      host.uids !== undefined && leftovers.mayHaveLeftovers(slot);
    const homes = new RunnerHomeSweep(host, clock, this.#items);
    const pool = new RunnerPool({
      start: (slot, network, onGone) =>
        startRunner(host, slot, network, (runner) => {
          homes.schedule();
          onGone(runner);
        }),
      clock,
      isExposed: (slot) => host.uids?.isUnsandboxed(slot) ?? false,
      mayHaveLeftovers: mayHaveLeft,
      removeLeftovers: async (slot) => !mayHaveLeft(slot) || (await removeLeftovers(host, slot)),
    });
    const { du } = host.programs;
    const onLost = (directory: string) => this.#interruptForLostOutput(directory);
    const outputs = canUsePipes() ? new OutputPipes(host, clock, log, onLost) : undefined;
    const watch = new AttemptWatch({
      clock,
      bootId: host.bootId,
      attempts: this.#attempts,
      disk: new DiskUsageMonitor({
        clock,
        du,
        exceeded: (attempt, reason) => this.#killForLimit(attempt, reason),
      }),
      wakeHelpers: (attempts) => this.#wakeHelpers(attempts),
      outputExceeded: (attempt) => this.#enforceOutputLimit(attempt),
      checkAdopted: (attempt) => this.#pollAdopted(attempt),
      failed: (error) => log.error('attempt polling failed', { problem: String(error) }),
    });
    const ending = {
      host,
      clock,
      log,
      pool,
      outputs,
      volumes: this.#volumes,
      sweep: new SharedUidSweep(clock),
      inBackground: (work: Promise<void>) => this.#track(work),
    };
    const { levelMax = 'sandbox' } = this.#options;
    const runtimes = createRuntimes({
      host,
      clock,
      driver: this,
      levelMax,
      mapsPorts: this.#options.networks !== undefined,
      microvmKernel: this.#options.microvmKernel,
    });
    const onChanged = (latest: DriverCapabilities) => events.changed?.(latest);
    const support = new RuntimeSupport({ host, runtimes, levelMax, clock, log, onChanged });
    const sandboxItems = new SandboxItems({
      host,
      outputs,
      volumes: this.#volumes,
      items: this.#items,
    });
    return { host, events, runtimes, support, pool, homes, watch, outputs, ending, sandboxItems };
  }

  #runtime(traits: RuntimeTraits): Runtime {
    const runtime = this.#parts.runtimes.find((one) => one.traits === traits);
    if (runtime) return runtime;
    throw new MusterError('UNSATISFIABLE', `this node cannot run attempts ${traits.summary}`);
  }

  /** Depends only on the launch record, so it also applies to an adopted attempt. */
  #runtimeOf({ facts: { record } }: Attempt): Runtime {
    return this.#runtime(runtimeFor(record.isolationLevel, record.container !== undefined));
  }

  get #parts(): Parts {
    if (this.#partsOrNull !== null) return this.#partsOrNull;
    throw notStarted();
  }

  /**
   * Sends SIGCONT to the runners and the output copier. If one of them had been suspended with
   * SIGSTOP, its attempts would never end.
   */
  #wakeHelpers(attempts: readonly Attempt[]): void {
    this.#parts.outputs?.wake();
    for (const attempt of attempts) {
      const runnerPid = pidOfRunner(attempt, this.#parts.host.bootId);
      if (runnerPid !== undefined) sendSignal(runnerPid, 'SIGCONT');
    }
  }

  /** Cleans up after an earlier daemon, and reserves the uids that its attempts are still using. */
  async #recoverHostState(): Promise<void> {
    await this.#parts.outputs?.start();
    await removeOrphanedSecrets();
    this.#parts.homes.schedule();
    this.#options.networks?.clean();
    const { uids } = this.#parts.host;
    if (!uids) return;
    for (const uid of (await threadsByUid()).keys())
      if (uids.has(uid)) this.#parts.pool.reserve(uid);
    void this.#parts.pool.cleanSlots(findLeftoverOwners((uid) => uids.has(uid)));
  }

  async #cleanGroups(): Promise<void> {
    await this.#parts.host.cgroups?.clean().catch((error: unknown) => {
      this.#log.warn('failed to remove empty cgroups', { problem: String(error) });
    });
  }

  async stop(): Promise<void> {
    for (const runtime of this.#partsOrNull?.runtimes ?? []) if (runtime.stop) await runtime.stop();
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#parts.support.stop();
    this.#parts.watch.stop();
    this.#parts.homes.stop();
    const closed = this.#parts.pool.close();
    for (const attempt of this.#attempts.values()) this.#track(this.#detach(attempt));
    await closed;
    while (this.#ending.size > 0) await Promise.allSettled(this.#ending);
    await this.#parts.outputs?.stop();
    // The cgroup of an attempt that is still starting is empty too.
    const isIdle = this.#attempts.size === 0;
    this.#attempts.clear();
    if (isIdle) await this.#cleanGroups();
  }

  /**
   * Leaves an attempt to the next daemon. One that still waits for input is killed first, or it would see
   * end of file and act on partial input, for example by committing half of a database dump.
   */
  async #detach(attempt: Attempt): Promise<void> {
    const { runner, stdin, launched } = attempt.facts;
    stdin?.stream.destroy();
    launched.resolve();
    if (attempt.hasEnded) return runner?.retire();
    this.#giveDirectory(attempt);
    if (!stdin?.isOpen) {
      runner?.retire();
      return stdin?.abandon();
    }
    await runner?.kill();
    const end = { report: undefined, endedAt: attempt.wallNow(this.#clock) };
    await endAttempt(this.#parts.ending, this.#runtimeOf(attempt), attempt, end);
  }

  /**
   * Downloads and unpacks an image. No runner is held meanwhile, so a slow pull does not block
   * other attempts.
   */
  async pullImage(...image: Parameters<RuntimeImages['pullImage']>): Promise<string> {
    const runtime = this.#runtime(runtimeFor(image[0].isolationLevel));
    const id = await (runtime.images ?? this.#parts.host.images).pullImage(...image);
    await runtime.ready?.();
    return id;
  }

  async pruneImages(keptIds: readonly string[]): Promise<void> {
    const { host, runtimes } = this.#parts;
    for (const { images } of [host, ...runtimes]) await images?.prune(keptIds);
  }

  /** Has no result if the self-test has already found that no task can run. */
  async testTask(): Promise<StorageTest[]> {
    const levels = this.#partsOrNull?.support.levels ?? [];
    const level = (['sandbox', 'none'] as const).find((it) => levels.includes(it));
    return level
      ? [await testTask({ driver: this, host: this.#parts.host, clock: this.#clock }, level)]
      : [];
  }

  async launch(launch: Launch): Promise<void> {
    const levels = this.#partsOrNull?.support.levels ?? [];
    if (!levels.includes(launch.isolationLevel)) {
      throw new MusterError(
        'UNSATISFIABLE',
        'this node does not support the requested isolation level',
        {
          details: `requested ${launch.isolationLevel}, available: ${levels.join(', ') || 'none'}`,
        },
      );
    }
    await this.#runtime(traitsOf(launch)).ready?.();
    await this.launchUnchecked(launch).catch((error: unknown) => {
      throw toMusterError(error);
    });
  }

  /**
   * Launches without checking the isolation level, so that the self-test can find out which levels
   * work.
   * @param events Receives this attempt's events. Defaults to the handler passed to `start`.
   */
  async launchUnchecked(launch: Launch, events: DriverEvents = this.#parts.events): Promise<void> {
    checkLaunch(this.#parts.host, launch);
    checkMountPaths(launch);
    const name = attemptName(launch.key);
    await this.#exclusively(name, async () => {
      const { host, pool } = this.#parts;
      const { joinNetwork } = launch;
      let joined = launch;
      using namespaces = new DisposableStack();
      const network =
        joinNetwork &&
        (async (uid: number) => {
          joined = await joinNetwork(namespaces.use(await createContainerNetwork(host, uid)));
          return networkOf(host, joined);
        });
      if (launch.totalLimits) this.#limitTotal(launch.totalLimits);
      const shared = await this.#acquireSandbox(launch);
      const runner =
        shared?.runner ?? (await this.#acquire(launch, network ?? networkOf(host, launch)));
      try {
        const { attempt, job } = await this.#prepare(joined, runner, events, shared?.sandbox);
        this.#attempts.set(name, attempt);
        for (const { host: port, container } of launch.ports ?? [])
          this.#options.networks?.mapPort(
            port,
            runner.pid,
            container,
            joined.joinedNetwork?.address,
          );
        if (launch.links) await this.#link(runner, launch.links);
        this.#parts.watch.wake();
        this.#execute(attempt, runner, job, launch.series !== undefined);
      } catch (error) {
        // A starting runner kills all processes of its uid, which must not be the next attempt's by then.
        await succeeds(runner.ready);
        pool.release(runner);
        throw error;
      }
    });
  }

  #limitTotal(limits: NonNullable<Launch['totalLimits']>): void {
    const { cgroups } = this.#parts.support;
    const text = JSON.stringify(limits);
    if (!cgroups || text === this.#totalLimits) return;
    cgroups.limitTotal(limits);
    this.#totalLimits = text;
  }

  async #acquire(launch: Launch, network: NetworkSource, sandboxKey?: string): Promise<Runner> {
    const { host, pool } = this.#parts;
    const { account, fileSizeBytes } = launch;
    const firstSlot =
      (await host.uids?.firstUidOf(uidKindOf(launch), account, launch.shareRights)) ?? 0;
    return await pool.acquire(network, { firstSlot, account, sandboxKey, fileSizeBytes });
  }

  /**
   * Returns a runner that is idle in a shared sandbox for the launch. Undefined if the launch needs its own
   * sandbox, or if a shared one does not start, in which case its own reports the cause.
   */
  async #acquireSandbox(launch: Launch) {
    const deps = this.#prepareDeps(launch);
    const key = await deps.runtime.sharing?.keyOf(launch);
    if (key === undefined || !(this.#items.get(launch.directory) ?? hasMovableInputs(launch)))
      return undefined;
    const network = launch.network === 'outbound' ? 'shared online' : networkOf(deps.host, launch);
    const runner = await this.#acquire(launch, network, key);
    using unused = new DisposableStack();
    unused.defer(() => this.#parts.pool.release(runner));
    if (!runner.canShare(key)) {
      await runner.leaveSandbox();
      await openSandbox(deps, launch, runner, key, () =>
        this.#parts.sandboxItems.closeSpare(runner),
      );
    }
    const { sandbox } = runner;
    if (!sandbox || sandbox.pipes !== deps.outputs?.nameFor(runner)) {
      await runner.leaveSandbox();
      return undefined;
    }
    unused.move();
    return { runner, sandbox };
  }

  #prepareDeps(launch: Launch): PrepareDeps {
    const { host, outputs } = this.#parts;
    const runtime = this.#runtime(traitsOf(launch));
    return {
      host,
      outputs,
      runtime,
      volumes: this.#volumes,
      items: this.#items,
      clock: this.#clock,
      cgroups: this.#parts.support.cgroups,
    };
  }

  /**
   * Waits for the gateway to expose the linked services. On timeout the attempt starts without
   * them.
   */
  async #link(runner: Runner, links: NonNullable<Launch['links']>): Promise<void> {
    await runner.ready;
    this.#options.networks?.link(runner.pid, links);
    const deadline = this.#clock.now() + linkMsMax;
    while (
      this.#options.networks?.areLinksListening(runner.pid) === false &&
      this.#clock.now() < deadline
    ) {
      await pause(this.#clock, linkPollMs);
    }
  }

  /** Prevents concurrent or repeated launch and adoption of the same attempt. */
  async #exclusively<Result>(name: string, work: () => Promise<Result>): Promise<Result> {
    if (this.#isStopped) throw notStarted();
    if (this.#attempts.has(name) || this.#starting.has(name)) {
      throw new MusterError('CONFLICT', 'this attempt already exists on this node', {
        details: name,
      });
    }
    this.#starting.add(name);
    try {
      return await work();
    } finally {
      this.#starting.delete(name);
    }
  }

  async #prepare(
    requested: Launch,
    runner: Runner,
    events: DriverEvents,
    sandbox: SharedSandbox | undefined,
  ) {
    const runtime = this.#runtime(traitsOf(requested));

    this.#volumes.assertExist(requested.existingVolumes);
    const launched = Promise.withResolvers<void>();
    const name = attemptName(requested.key);
    const caches = await this.#volumes.caches.claim(requested, name);
    const launch = requested.caches
      ? { ...requested, volumes: { ...requested.volumes, ...caches } }
      : requested;
    const volumes = Object.values(launch.volumes ?? {});
    let prepared: PreparedAttempt;
    try {
      using _ = await this.#volumes.lock(volumes);
      // Do not assign a container's volumes to the attempt's uid. Images run as different users, and
      // their files keep their owners.
      const { hasOwnUsers } = runtime.traits;
      await this.#volumes.open(
        volumes,
        name,
        hasOwnUsers ? undefined : runner.uid,
        readOnlyVolumes(launch),
      );
      for (const cache of hasOwnUsers ? Object.values(caches) : [])
        await this.#volumes.makeWorldWritable(cache);
      const deps = this.#prepareDeps(launch);
      prepared = await (sandbox
        ? this.#parts.sandboxItems.prepare(deps, launch, runner, sandbox)
        : prepareAttempt(deps, launch, runner, launched.promise));
    } catch (error) {
      await this.#volumes.close(volumes, launch.directory);
      throw error;
    }
    if (this.#isStopped) {
      prepared.stdin?.abandon();
      throw new MusterError('UNAVAILABLE', 'the exec driver is stopping');
    }
    const { job, ...facts } = prepared;
    const attempt = new Attempt({
      ...facts,
      key: launch.key,
      directory: launch.directory,
      events,
      slot: runner.slot,
      uid: runner.uid,
      runner,
      adoptedFrom: undefined,
      freezer: facts.group?.freezer,
      launched,
      startedAt: this.#clock.wallNow(),
      startedMs: this.#clock.now(),
    });
    return { attempt, job };
  }

  #execute(attempt: Attempt, runner: Runner, job: RunnerJob, holdsStart: boolean): void {
    const { key, events, launched } = attempt.facts;
    runner.execute(job, {
      started: (mainPid) => {
        attempt.mainPid = mainPid;
        attempt.begin(this.#clock);
        launched.resolve();
        if (!holdsStart) return events.started(key, attempt.startedAt, 0);
        const cancel = this.#clock.after(holdStartMs, () => {
          this.#giveDirectory(attempt);
          attempt.reportStart?.();
        });
        this.#holdStart(attempt, cancel);
      },
      ended: () => this.#track(this.#runnerReported(attempt, runner)),
      died: () => void this.#endOfRunner(attempt),
    });
  }

  /** Turns a running item into an ordinary attempt, or else interrupts it. */
  #giveDirectory(attempt: Attempt): void {
    const { directory, runner } = attempt.facts;
    try {
      this.#items.giveDirectory(directory);
    } catch (error) {
      attempt.interruptReason ??= `its directory could not be created: ${toMusterError(error).message}`;
      if (runner)
        this.#track(
          runner.kill().then(async () => void (await this.#parts.sandboxItems.closeSpare(runner))),
        );
    }
  }

  /** Holds the `started` event back until `reportStart` is called, at the latest before `exited`. */
  #holdStart(attempt: Attempt, onReport?: () => void): void {
    attempt.reportStart = () => {
      onReport?.();
      attempt.reportStart = undefined;
      const ageMs = this.#clock.now() - attempt.startedMs;
      if (!this.#isStopped)
        attempt.facts.events.started(attempt.facts.key, attempt.startedAt, ageMs);
    };
  }

  async #runnerReported(attempt: Attempt, runner: Runner): Promise<void> {
    const endedAt = attempt.wallNow(this.#clock);
    const exit = this.#parts.sandboxItems.end(attempt, runner, endedAt);
    if (exit) {
      attempt.hasEnded = true;
      this.#parts.pool.release(runner);
      return this.#reportExit(attempt, exit);
    }
    this.#giveDirectory(attempt);
    const end = await findEnd(this.#parts.host, attempt, false).catch(() => undefined);
    if (end) return this.#end(attempt, { ...end, endedAt });
    attempt.interruptReason ??= 'its runner could not record it; the disk may be full';
    await runner.kill();
    this.#end(attempt, { report: undefined, endedAt });
  }

  async adopt(key: AttemptKey, directory: string): Promise<'running' | 'unknown'> {
    const name = attemptName(key);
    return this.#exclusively(name, async () => {
      const deps = { ...this.#parts.ending, events: this.#parts.events };
      const item = this.#items.get(directory);
      if (item) {
        const { end } = item;
        if (end)
          setImmediate(() =>
            deps.events.exited(key, withWrites(end.exit, directory, end.record, item.bootId)),
          );
        return end ? 'running' : 'unknown';
      }
      const found = await findAttempt(this.#parts.host, directory, this.#clock);
      if (!found?.entry) {
        await clearUnknown(deps, directory, found?.record.secretsDirectory);
        return 'unknown';
      }
      const attempt = adoptFound(deps, key, directory, found);
      // The attempt's state must be final here, because a poll may end it before `#takeOver` runs.
      if (!found.hasAllStdin) attempt.interruptReason = stdinDisconnected;
      this.#holdStart(attempt);
      this.#attempts.set(name, attempt);
      this.#parts.watch.wakeForAdopted();
      // Deliver events only after `adopt` has resolved.
      setImmediate(() => this.#takeOver(attempt, found));
      return 'running';
    });
  }

  #takeOver(attempt: Attempt, { hasAllStdin }: FoundAttempt): void {
    if (this.#isStopped || attempt.hasEnded) return;
    attempt.reportStart?.();
    if (hasAllStdin) return void this.#pollAdopted(attempt);
    const runnerPid = pidOfRunner(attempt, this.#parts.host.bootId);
    if (runnerPid !== undefined) sendSignal(runnerPid, 'SIGKILL');
    this.#end(attempt, { report: undefined, endedAt: attempt.wallNow(this.#clock) });
  }

  /** Never rejects. */
  async #pollAdopted(attempt: Attempt): Promise<void> {
    // Check whether the runner is alive before reading its report. In the other order, a runner
    // that reports and exits between the two checks would appear to have died without a report.
    const runnerPid = pidOfRunner(attempt, this.#parts.host.bootId);
    const { directory, uid, record } = attempt.facts;
    // Treat an unreadable report as missing, which leaves the exit status unknown.
    const reported = await findEnd(this.#parts.host, attempt, false).catch(() => undefined);
    if (reported) return this.#end(attempt, reported);
    if (runnerPid === undefined) return await this.#endOfRunner(attempt);
    if (record.pipes !== undefined && !attempt.hasEnded && !this.#isStopped)
      this.#parts.outputs?.reattach(record.pipes, {
        directory,
        uid,
        runnerPid,
        isService: record.isService === true,
      });
  }

  /** Ends an attempt whose every write to stdout or stderr would fail, so that it is restarted. */
  #interruptForLostOutput(directory: string): void {
    const attempt = this.#attempts.values().find(({ facts }) => facts.directory === directory);
    if (!attempt || attempt.hasEnded) return;
    attempt.interruptReason ??= 'its output could no longer be captured';
    this.#killForLimit(attempt, attempt.interruptReason);
  }

  /**
   * Ends an attempt whose runner has died. The runner may have written an exit report first, or the
   * lease guard may have killed it. Never rejects.
   */
  async #endOfRunner(attempt: Attempt): Promise<void> {
    this.#giveDirectory(attempt);
    const endedAt = attempt.wallNow(this.#clock);
    const end = await findEnd(this.#parts.host, attempt, true).catch(() => undefined);
    if (!end) attempt.interruptReason ??= this.#lossReason(attempt);
    this.#end(attempt, end ?? { report: undefined, endedAt });
  }

  #lossReason(attempt: Attempt): string {
    return this.#isOfOtherBoot(attempt)
      ? 'the machine was restarted'
      : 'the runner process was killed';
  }

  #isOfOtherBoot({ facts: { adoptedFrom } }: Attempt): boolean {
    return adoptedFrom !== undefined && adoptedFrom.bootId !== this.#parts.host.bootId;
  }

  async #enforceOutputLimit(attempt: Attempt): Promise<void> {
    const { directory, record } = attempt.facts;
    const isBounded =
      record.isService && (await discardOldestOutput(directory, record.outputBytes));
    if (!isBounded) this.#killForLimit(attempt, outputReason(record.outputBytes));
  }

  /** Kills an attempt for exceeding a limit that the kernel does not enforce. */
  #killForLimit(attempt: Attempt, reason: string): void {
    attempt.killReason ??= reason;
    this.signal(attempt.facts.key, 'SIGKILL').catch((error: unknown) => {
      this.#log.error('failed to kill attempt', {
        attempt: attempt.name,
        problem: String(error),
      });
    });
  }

  /** Finalises an attempt. Only the first call has an effect. */
  #end(attempt: Attempt, end: FoundEnd): void {
    if (attempt.hasEnded || this.#isStopped) return;
    attempt.hasEnded = true;
    if (end.report?.terminated && this.#isOfOtherBoot(attempt)) {
      attempt.interruptReason ??= 'the machine was shut down';
    }
    const effective = endAttempt(this.#parts.ending, this.#runtimeOf(attempt), attempt, end).then(
      (exit) => {
        this.#parts.sandboxItems.observeOutput(attempt);
        this.#reportExit(attempt, exit);
      },
    );
    this.#track(effective);
  }

  #reportExit(attempt: Attempt, exit: DriverExit): void {
    this.#attempts.delete(attempt.name);
    if (!attempt.facts.runner) this.#parts.homes.schedule();
    attempt.reportStart?.();
    const { key, directory, record, events } = attempt.facts;
    const openedPaths = this.#parts.sandboxItems.openedPathsOf(attempt);
    const whole = openedPaths ? { ...exit, openedPaths } : exit;
    // If the driver has stopped, the next daemon finds the same exit and reports it.
    if (!this.#isStopped)
      events.exited(key, withWrites(whole, directory, record, record.runner.bootId));
  }

  #track(work: Promise<void>): void {
    this.#ending.add(work);
    const logFailure = (error: unknown) => {
      this.#log.error('attempt finalisation failed', { problem: String(error) });
    };
    void work.catch(logFailure).finally(() => this.#ending.delete(work));
  }

  /**
   * Returns the attempt's stdin stream. Rejects with NOT_FOUND, or with CONFLICT if this daemon has
   * no such stream.
   */
  async stdin(key: AttemptKey): Promise<Writable> {
    const attempt = this.#attempts.get(attemptName(key));
    if (!attempt) {
      throw new MusterError('NOT_FOUND', 'attempt not found', { details: attemptName(key) });
    }
    const stream = attempt.facts.stdin?.stream;
    if (stream) return stream;
    throw new MusterError('CONFLICT', 'the standard input of this attempt is not a stream', {
      details: attempt.name,
    });
  }

  /**
   * Signals the attempt's processes, first waiting for its command to start. A no-op if the attempt
   * has ended.
   */
  async signal(key: AttemptKey, signal: AttemptSignal): Promise<void> {
    const attempt = this.#attempts.get(attemptName(key));
    await attempt?.facts.launched.promise;
    if (!attempt || attempt.hasEnded || this.#isStopped) return;
    attempt.wasSignalled = true;
    const runtime = this.#runtimeOf(attempt);
    await (signal === 'SIGKILL' ? killAttempt(runtime, attempt) : runtime.signal(attempt, signal));
  }

  /**
   * Pauses or resumes the attempt, first waiting for its command to start. A no-op if the attempt
   * has ended.
   */
  async setPaused(key: AttemptKey, isPaused: boolean): Promise<void> {
    const attempt = this.#attempts.get(attemptName(key));
    await attempt?.facts.launched.promise;
    if (!attempt || attempt.hasEnded || this.#isStopped) return;
    attempt.wasSignalled = true;
    await setAttemptPaused(this.#runtimeOf(attempt), this.#clock, attempt, isPaused);
  }

  async renewLease(key: AttemptKey, remainingMs: number): Promise<void> {
    const attempt = this.#attempts.get(attemptName(key));
    if (!attempt || attempt.hasEnded || !attempt.facts.record.leased) return;
    const endsAt = leaseEnd(remainingMs);
    const { directory, record } = attempt.facts;
    const guarded = record.sharedSandbox
      ? sandboxDirectoryOf(this.#parts.host, record.runner)
      : directory;
    const renewed = attempt.leaseRenewal.then(() => writeLease(guarded, endsAt));
    attempt.leaseRenewal = renewed.catch(() => undefined);
    await renewed;
  }

  async usage(key: AttemptKey): Promise<Usage> {
    const attempt = this.#attempts.get(attemptName(key));
    return attempt ? currentUsage(attempt) : {};
  }

  async load(key: AttemptKey): Promise<DriverLoad> {
    const attempt = this.#attempts.get(attemptName(key));
    if (!attempt) return {};
    const { isService, pipes } = attempt.facts.record;
    const outputLoss = isService && pipes ? this.#parts.outputs?.lossOf(pipes) : undefined;
    const mountProblems = this.#volumes.mounted.problemsOf(attemptName(key), this.#clock.now());
    return {
      ...currentLoad(attempt),
      ...(outputLoss && { outputLoss }),
      ...mountProblems,
    };
  }

  /** See `Driver.enter`. Rejects with NOT_FOUND, CONFLICT or UNSATISFIABLE. */
  async enter(
    key: AttemptKey,
    command: readonly string[],
    mode: EntryMode = 'terminal',
    settings: ExecSettings = {},
  ): Promise<TerminalCommand> {
    const attempt = this.#attempts.get(attemptName(key));
    if (attempt?.frozenGroup !== undefined)
      throw new MusterError('CONFLICT', 'cannot run a command in an attempt that is paused', {
        suggestion: `see: muster tasks show ${key.taskId}`,
      });
    if (attempt)
      return await this.#runtimeOf(attempt).enter(attempt, { ...settings, command, mode });
    throw new MusterError('NOT_FOUND', 'this attempt is not running on this node', {
      details: attemptName(key),
    });
  }

  async enterConsole(key: AttemptKey): Promise<TerminalCommand> {
    const attempt = this.#attempts.get(attemptName(key));
    const command = attempt && (await this.#runtimeOf(attempt).enterConsole?.(attempt));
    if (command) return command;
    throw new MusterError('NOT_FOUND', 'this attempt is not running in a microVM on this node', {
      details: attemptName(key),
    });
  }

  async commandPid(key: AttemptKey): Promise<number | undefined> {
    const attempt = this.#attempts.get(attemptName(key));
    if (!attempt) return undefined;
    return await this.#oldestProcesses.pidOf(attempt, async () => {
      const processes = await this.#runtimeOf(attempt).processes(attempt);
      return processes.toSorted((a, b) => a.startTicks - b.startTicks)[0];
    });
  }

  async imageCheck(key: AttemptKey): ReturnType<Driver['imageCheck']> {
    const attempt = this.#attempts.get(attemptName(key));
    if (!attempt) throw new MusterError('NOT_FOUND', 'this attempt is not running on this node');
    return attempt.facts.record.imageCheck ?? null;
  }

  async check(...args: Parameters<Driver['check']>): Promise<string | null> {
    const [key, command, timeoutMs] = args;
    try {
      return await runCommand(await this.enter(key, command, 'check'), timeoutMs);
    } catch (error) {
      return toMusterError(error).message;
    }
  }

  async pidsOf(name: string): Promise<readonly number[]> {
    const attempt = this.#attempts.get(name);
    if (!attempt || attempt.hasEnded) return [];
    return (await this.#runtimeOf(attempt).processes(attempt)).map(({ pid }) => pid);
  }

  async ownerOf(pid: number): Promise<AttemptKey | undefined> {
    return await ownerOf(this.#attempts.values(), pid);
  }
}

function notStarted(): MusterError {
  return new MusterError('UNAVAILABLE', 'the exec driver is not started');
}
