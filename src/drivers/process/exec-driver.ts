/** The exec driver, which runs attempts as host processes, in sandboxes and in microVMs. */

import { resolve } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Cgroups } from '../../lib/linux/cgroups.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { pause, readUptimeMs } from '../../lib/system/clock.ts';
import { sendSignal, threadsByUid } from '../../lib/system/process-table.ts';
import type { Usage } from '../../tasks/model/outcome.ts';
import { isContainerImage } from '../images/image-store.ts';
import type { Microvms } from '../microvm/microvms.ts';
import { type IsolationLevel, isAtLeast, isSandboxed } from '../model/isolation.ts';
import { readOnlyVolumes } from '../mounts/bind-mounts.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import { type AttemptNetworks, loopbackTarget } from '../network/network-namespaces.ts';
import { enterContainer, signalContainer } from '../oci/running-container.ts';
import { availableOciFeatures } from '../oci/support.ts';
import type {
  AttemptKey,
  Driver,
  DriverCapabilities,
  DriverEvents,
  DriverLoad,
  HeldImage,
  Launch,
} from '../ports.ts';
import type { TerminalCommand } from '../pty/ports.ts';
import { runCommand } from '../pty/run-command.ts';
import {
  Attempt,
  attemptName,
  type FoundAttempt,
  type FoundEnd,
  findAttempt,
  findEnd,
  findReport,
  readLaunchRecord,
  supervisorPid,
} from './attempt.ts';
import { commandProcesses, ownerOf } from './attempt-processes.ts';
import { AttemptWatch, currentLoad, currentUsage } from './attempt-watch.ts';
import { checkMountPaths } from './check-mounts.ts';
import { DiskUsageMonitor } from './disk-usage.ts';
import { type AttemptEndingDeps, endAttempt } from './end-attempt.ts';
import { enterAttempt } from './enter-attempt.ts';
import { prepareHost } from './host.ts';
import type { ExecHost } from './host-types.ts';
import {
  checkLaunch,
  directoryName,
  networkOf,
  type PreparedAttempt,
  prepareAttempt,
} from './launch-attempt.ts';
import { discardOldestOutput } from './oldest-output.ts';
import { findLeftoverOwners, LeftoverWatch, removeLeftovers } from './orphans.ts';
import { OutputPipes } from './output-pipes.ts';
import { pauseAttempt, resumeAttempt } from './pause-attempt.ts';
import { closeDirectory } from './prepare-directory.ts';
import { leaseEnd, type Runner, shellQuote, startRunner, writeLease } from './runner.ts';
import { RunnerPool } from './runner-pool.ts';
import { removeOrphanedSecrets, removeSecrets } from './secret-files.ts';
import { selfTest } from './self-test.ts';
import { outputReason } from './settle-attempt.ts';
import { SharedUidSweep } from './shared-uid-sweep.ts';
import { type AttemptSignal, signalAttempt, signalHandlersFirst } from './signal-attempt.ts';
import { uidsPerDaemon, unsandboxedSlotOffset } from './uid-range.ts';
import { VolumeDirectories } from './volumes.ts';

/** How long an attempt waits for its linked services to become reachable. */
const linkMsMax = 5000;
const linkPollMs = 10;
/** Bounds of the delay before a failed self-test is repeated. It doubles after each failure. */
const retestMsMin = 2000;
const retestMsMax = 600_000;

export interface ExecDriverOptions {
  /**
   * The parent of every `Launch.directory`. The driver creates it if necessary, makes it
   * traversable by other users (0711), and keeps its own files in its `.exec` subdirectory.
   */
  readonly attemptsDirectory: string;
  /** Volume storage shared with other drivers. By default the driver creates its own. */
  readonly volumes?: VolumeDirectories;
  readonly clock: Clock;
  readonly log: Log;
  /** The highest isolation level that the node's owner allows. Defaults to `sandbox`. */
  readonly levelMax?: IsolationLevel;
  /**
   * When running as root, the first of the `uidsPerDaemon` uids for attempts. Nothing else may use
   * them, because all their processes are killed. By default the driver claims a range.
   */
  readonly uidBase?: number;
  /**
   * Directories to hide from sandboxed attempts wherever they are located, such as the data
   * directory.
   */
  readonly hiddenDirectories?: readonly string[];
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
interface Runtime {
  readonly host: ExecHost;
  readonly events: DriverEvents;
  readonly pool: RunnerPool;
  readonly watch: AttemptWatch;
  /** Undefined if FIFOs cannot be created. */
  readonly outputs: OutputPipes | undefined;
  readonly ending: AttemptEndingDeps;
}

/**
 * Runs commands as host processes: without isolation (level 0), with resource limits (1), or in a
 * bubblewrap sandbox (2). For a microVM (4), the sandbox runs QEMU.
 * Attempts outlive the daemon; see `runner.sh`.
 *
 * A command's environment is exactly `Launch.env`, plus PWD, MUSTER_ATTEMPT, and defaults for HOME,
 * PATH, USER, LOGNAME and TMPDIR.
 *
 * With per-attempt uids, concurrent attempts cannot access each other's files. However, a malicious
 * unsandboxed command shares its runner's uid, so it could take over the runner with a debugger and
 * attack the next attempt. Levels 0 and 1 are only for commands that are trusted not to do that.
 *
 * stdout and stderr are truncated to `outputBytes`. Their size is checked about once a second and
 * at exit, so a fast writer can briefly use more disk space.
 */
export class ExecDriver implements Driver {
  readonly name = 'exec';
  readonly #options: ExecDriverOptions;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #volumes: VolumeDirectories;
  readonly #attempts = new Map<string, Attempt>();
  /** Names of attempts that are being launched or adopted. */
  readonly #starting = new Set<string>();
  /** Cleanup that is still in progress for ended attempts. */
  readonly #ending = new Set<Promise<void>>();
  #runtimeOrNull: Runtime | null = null;
  #levels: readonly IsolationLevel[] = [];
  /** Undefined if cgroups do not work on this machine. */
  #cgroups: Cgroups | undefined;
  /** The result of the latest self-test, which does not cover microVMs. */
  #tested: DriverCapabilities | undefined;
  /** Undefined if the machine lacks what microVMs need. */
  #microvms: Microvms | undefined;
  #microvmNotes: readonly string[] = [];
  #cancelRetest: () => void = () => {};
  #isStopped = true;

  constructor(options: ExecDriverOptions) {
    this.#options = options;
    this.#clock = options.clock;
    this.#log = options.log;
    this.#volumes = options.volumes ?? new VolumeDirectories(resolve(options.attemptsDirectory));
  }

  async start(events: DriverEvents): Promise<DriverCapabilities> {
    MountStage.removeStale();
    const { uidBase, programDirectories, clock, hiddenDirectories = [] } = this.#options;
    const attemptsDirectory = resolve(this.#options.attemptsDirectory);
    let host: ExecHost;
    try {
      host = await prepareHost({
        attemptsDirectory,
        uidBase,
        hiddenDirectories,
        programDirectories,
        usesOciRuntime: this.#options.usesOciRuntime ?? true,
        clock,
      });
    } catch (error) {
      return this.#unavailableCapabilities(toMusterError(error));
    }
    this.#runtimeOrNull = this.#createRuntime(host, events);
    this.#cgroups = host.cgroups;
    this.#isStopped = false;
    await this.#recoverHostState();
    const capabilities = await this.#test(retestMsMin);
    return await this.#use(capabilities);
  }

  /** Applies the result of a self-test, and returns it with the support for microVMs. */
  async #use(tested: DriverCapabilities): Promise<DriverCapabilities> {
    const { isolationLevels, limits } = tested;
    this.#tested = tested;
    // If no command ran, the self-test has not tested cgroups.
    if (limits === 'rlimit' && isolationLevels.length > 0) this.#cgroups = undefined;
    if (isolationLevels.includes('sandbox') && !this.#microvms) await this.#startMicrovms();
    return this.#withMicrovms(tested);
  }

  /** Loads the code for microVMs if the machine has QEMU. Their test boot runs in the background. */
  async #startMicrovms(): Promise<void> {
    const { host, events } = this.#runtime;
    const { levelMax = 'sandbox', microvmKernel, clock } = this.#options;
    if (!isAtLeast(levelMax, 'microvm') || !(host.programs['qemu-system-x86_64'] ?? microvmKernel))
      return;
    const { findMicrovmRequirements } = await import('../microvm/requirements.ts');
    const requirements = await findMicrovmRequirements(host.programs, microvmKernel);
    if ('problem' in requirements) {
      // QEMU is often installed for other purposes, so only a configured kernel merits a warning.
      if (microvmKernel) this.#microvmNotes = [`microvm: ${requirements.problem}`];
      return;
    }
    const loaded = await import('../microvm/microvms.ts');
    this.#microvms = new loaded.Microvms({ driver: this, host, clock, requirements });
    await this.#microvms.start(() => {
      if (this.#tested) events.changed?.(this.#withMicrovms(this.#tested));
    });
  }

  /** Adds the microVM level unless its test has failed, and makes the levels available to `launch`. */
  #withMicrovms(tested: DriverCapabilities): DriverCapabilities {
    const { mode, problem } = this.#microvms ?? {};
    const works = mode !== undefined && problem === undefined;
    this.#levels = [...tested.isolationLevels, ...(works ? (['microvm'] as const) : [])];
    const notes = problem === undefined ? this.#microvmNotes : [`microvm: ${problem}`];
    return {
      ...tested,
      isolationLevels: this.#levels,
      ...(works && { microvm: mode }),
      notes: [...tested.notes, ...notes],
    };
  }

  /** Repeats a failed self-test, and reports the result if it adds an isolation level. Never rejects. */
  async #retest(delayMs: number): Promise<void> {
    const capabilities = await this.#test(Math.min(2 * delayMs, retestMsMax));
    if (this.#isStopped || capabilities.isolationLevels.length <= this.#levels.length) return;
    const latest = await this.#use(capabilities);
    this.#runtime.events.changed?.(latest);
  }

  /** Runs the self-test. If it fails, it is repeated in the background after `retestMs`. */
  async #test(retestMs: number): Promise<DriverCapabilities> {
    const { host } = this.#runtime;
    const { levelMax = 'sandbox', networks, clock } = this.#options;
    const { hasOutbound, hasFailed, ...tested } = await selfTest(this, host, levelMax, clock);
    if (hasFailed && !this.#isStopped)
      this.#cancelRetest = clock.after(retestMs, () => void this.#retest(retestMs));
    const ownUid = host.uidBase !== undefined;
    const hasPorts = networks !== undefined && host.sandbox?.hasEmptyNetworks === true;
    const networkFeatures = [
      ...(hasOutbound ? (['outbound'] as const) : []),
      ...(hasPorts ? (['ports'] as const) : []),
    ];
    const ociFeatures = host.oci && availableOciFeatures(host.programs);
    return {
      driver: this.name,
      ownUid,
      networkFeatures,
      ...(ociFeatures && { ociFeatures }),
      ...tested,
    };
  }

  /**
   * The capabilities to report when a prerequisite is missing: no isolation levels, and a note with
   * the reason.
   */
  #unavailableCapabilities({ message, details, suggestion }: MusterError): DriverCapabilities {
    const note = [message, details, suggestion].filter(Boolean).join('; ');
    return {
      driver: this.name,
      isolationLevels: [],
      ownUid: false,
      limits: 'rlimit',
      notes: [note],
    };
  }

  #createRuntime(host: ExecHost, events: DriverEvents): Runtime {
    const clock = this.#clock;
    const log = this.#log;
    const leftovers = new LeftoverWatch(clock);
    const mayHaveLeft = (slot: number) =>
      host.uidBase !== undefined && leftovers.mayHaveLeftovers(host.uidBase + slot);
    const pool = new RunnerPool({
      start: (slot, network, onGone) => startRunner(host, slot, network, onGone),
      clock,
      firstSlot: host.firstSlot,
      unsandboxedSlotOffset: host.uidBase === undefined ? 0 : unsandboxedSlotOffset,
      mayHaveLeftovers: mayHaveLeft,
      removeLeftovers: async (slot) =>
        !mayHaveLeft(slot) || (await removeLeftovers(host, (host.uidBase ?? 0) + slot)),
    });
    const { mkfifo, du } = host.programs;
    const onLost = (directory: string) => this.#interruptForLostOutput(directory);
    const outputs =
      mkfifo === undefined ? undefined : new OutputPipes(host, mkfifo, clock, log, onLost);
    const watch = new AttemptWatch({
      clock,
      bootId: host.bootId,
      attempts: this.#attempts,
      disk: new DiskUsageMonitor({
        clock,
        du,
        exceeded: (attempt, reason) => this.#killForLimit(attempt, reason),
      }),
      wakeHelpers: () => this.#wakeHelpers(),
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
    return { host, events, pool, watch, outputs, ending };
  }

  get #runtime(): Runtime {
    if (this.#runtimeOrNull !== null) return this.#runtimeOrNull;
    throw notStarted();
  }

  /**
   * Sends SIGCONT to the supervisors and the output copier. If one of them had been suspended with
   * SIGSTOP, its attempts would never end.
   */
  #wakeHelpers(): void {
    this.#runtime.outputs?.wake();
    for (const attempt of this.#attempts.values()) {
      const supervisor = supervisorPid(attempt, this.#runtime.host.bootId);
      if (supervisor !== undefined) sendSignal(supervisor, 'SIGCONT');
    }
  }

  /** Cleans up after an earlier daemon, and reserves the uids that its attempts are still using. */
  async #recoverHostState(): Promise<void> {
    await this.#runtime.outputs?.clean();
    await removeOrphanedSecrets();
    this.#options.networks?.clean();
    const { uidBase } = this.#runtime.host;
    if (uidBase === undefined) return;
    for (const uid of (await threadsByUid()).keys()) {
      const slot = uid - uidBase;
      if (slot >= 0 && slot < uidsPerDaemon) this.#runtime.pool.reserve(slot);
    }
    const leftoverOwners = findLeftoverOwners(uidBase, uidsPerDaemon);
    void this.#runtime.pool.cleanSlots([...leftoverOwners].map((uid) => uid - uidBase));
  }

  async #cleanGroups(): Promise<void> {
    await this.#runtime.host.cgroups?.clean().catch((error: unknown) => {
      this.#log.warn('failed to remove empty cgroups', { problem: String(error) });
    });
  }

  async stop(): Promise<void> {
    if (this.#microvms) await this.#microvms.stop();
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#cancelRetest();
    this.#runtime.watch.stop();
    const closed = this.#runtime.pool.close();
    for (const attempt of this.#attempts.values()) {
      const { runner, stdin, launched } = attempt.facts;
      runner?.retire();
      stdin?.abandon();
      launched.resolve();
    }
    await closed;
    while (this.#ending.size > 0) await Promise.allSettled(this.#ending);
    await this.#runtime.outputs?.stop();
    this.#attempts.clear();
    await this.#cleanGroups();
  }

  /**
   * Downloads and unpacks an image. No runner is held meanwhile, so a slow pull does not block
   * other attempts.
   */
  async pullImage(...image: Parameters<Driver['pullImage']>): Promise<string> {
    const microvms = image[0].isolationLevel === 'microvm' ? this.#microvms : undefined;
    const id = await (microvms ?? this.#runtime.host).images.pullImage(...image);
    await microvms?.ready();
    return id;
  }

  async findImage(name: string): Promise<HeldImage | null> {
    const found = await this.#runtime.host.images.find(name);
    return found ?? (await this.#microvms?.images.find(name)) ?? null;
  }

  async packImage(name: string): Promise<Readable> {
    const { host } = this.#runtime;
    const holder = (await host.images.find(name)) ? host : (this.#microvms ?? host);
    return await holder.images.pack(name);
  }

  async launch(launch: Launch): Promise<void> {
    if (!this.#levels.includes(launch.isolationLevel)) {
      throw new MusterError(
        'UNSATISFIABLE',
        'this node does not support the requested isolation level',
        {
          details: `requested ${launch.isolationLevel}, available: ${this.#levels.join(', ') || 'none'}`,
        },
      );
    }
    if (launch.isolationLevel === 'microvm') await this.#microvms?.ready();
    await this.launchUnchecked(launch).catch((error: unknown) => {
      throw toMusterError(error);
    });
  }

  /**
   * Launches without checking the isolation level, so that the self-test can find out which levels
   * work.
   * @param events Receives this attempt's events. Defaults to the handler passed to `start`.
   */
  async launchUnchecked(
    launch: Launch,
    events: DriverEvents = this.#runtime.events,
  ): Promise<void> {
    checkLaunch(this.#runtime.host, launch);
    const name = attemptName(launch.key);
    await this.#exclusively(name, async () => {
      const user = { isSandboxed: isSandboxed(launch.isolationLevel), account: launch.account };
      const runner = await this.#runtime.pool.acquire(networkOf(this.#runtime.host, launch), user);
      try {
        const attempt = await this.#prepare(launch, runner, events);
        this.#attempts.set(name, attempt);
        // Images expect that no client comes from loopback. A command gets loopback clients only from
        // links and from the reverse proxy, which sends X-Forwarded-For.
        const hasImage = launch.image !== undefined;
        for (const { host, container, isPublished = false } of launch.ports ?? [])
          this.#options.networks?.mapPort(
            host,
            runner.pid,
            container,
            launch.joinedNetwork?.address ?? (hasImage || isPublished ? loopbackTarget : undefined),
          );
        if (launch.links) await this.#link(runner, launch.links);
        this.#runtime.watch.wake();
        this.#execute(attempt, runner);
      } catch (error) {
        this.#runtime.pool.release(runner);
        throw error;
      }
    });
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

  async #prepare(requested: Launch, runner: Runner, events: DriverEvents): Promise<Attempt> {
    checkMountPaths(requested);
    this.#volumes.assertExist(requested.existingVolumes);
    const launched = Promise.withResolvers<void>();
    const name = attemptName(requested.key);
    const caches = this.#volumes.claimCaches(requested.caches, name);
    const launch = requested.caches
      ? { ...requested, volumes: { ...requested.volumes, ...caches } }
      : requested;
    const volumes = Object.values(launch.volumes ?? {});
    let prepared: PreparedAttempt;
    try {
      using _ = await this.#volumes.lock(volumes);
      // Do not assign a container's volumes to the attempt's uid. Images run as different users, and
      // their files keep their owners.
      const isContainer = isContainerImage(launch.image);
      await this.#volumes.open(
        volumes,
        name,
        isContainer ? undefined : this.#uidOf(runner.slot),
        readOnlyVolumes(launch),
      );
      for (const cache of isContainer ? Object.values(caches) : [])
        await this.#volumes.makeWorldWritable(cache);
      const deps = {
        volumes: this.#volumes,
        host: this.#runtime.host,
        cgroups: this.#cgroups,
        outputs: this.#runtime.outputs,
        microvms: this.#microvms,
      };
      prepared = await prepareAttempt(deps, launch, runner, launched.promise);
    } catch (error) {
      await this.#volumes.close(volumes, launch.directory);
      throw error;
    }
    if (this.#isStopped) {
      prepared.stdin?.abandon();
      throw new MusterError('UNAVAILABLE', 'the exec driver is stopping');
    }
    return new Attempt({
      ...prepared,
      key: launch.key,
      directory: launch.directory,
      events,
      slot: runner.slot,
      uid: this.#uidOf(runner.slot),
      runner,
      adoptedFrom: undefined,
      launched,
      cpuMsBefore: runner.childrenCpuMs,
      startedAt: this.#clock.wallNow(),
      startedMs: this.#clock.now(),
    });
  }

  #execute(attempt: Attempt, runner: Runner): void {
    const { key, directory, record, events, launched } = attempt.facts;
    const flags = record.leased ? 'l' : '-';
    runner.execute(directoryName(this.#runtime.host, directory), flags, attempt.name, {
      started: (mainPid) => {
        attempt.mainPid = mainPid;
        attempt.begin(this.#clock);
        launched.resolve();
        events.started(key, attempt.startedAt, 0);
      },
      ended: (report) => {
        runner.childrenCpuMs = report.childrenCpuMs ?? runner.childrenCpuMs;
        this.#end(attempt, { report, endedAt: attempt.wallNow(this.#clock) });
      },
      refused: () => {
        attempt.interruptReason = 'another supervisor claimed the attempt, or the disk is full';
        this.#end(attempt, { report: undefined, endedAt: attempt.wallNow(this.#clock) });
      },
      died: () => this.#endOfSupervisor(attempt),
    });
  }

  async adopt(key: AttemptKey, directory: string): Promise<'running' | 'unknown'> {
    const name = attemptName(key);
    return this.#exclusively(name, async () => {
      const found = await findAttempt(directory, this.#clock);
      if (!found) {
        await this.#clearUnknown(directory);
        return 'unknown';
      }
      const attempt = await this.#adoptFound(key, directory, found);
      this.#attempts.set(name, attempt);
      this.#runtime.watch.wakeForAdopted();
      // Deliver events only after `adopt` has resolved.
      setImmediate(() => this.#takeOver(attempt, found));
      return 'running';
    });
  }

  /**
   * Cleans up the directory of an attempt that has no claim file. Also kills the attempt's
   * processes, because it may have started anyway: an unsandboxed command can delete that file.
   */
  async #clearUnknown(directory: string): Promise<void> {
    await removeSecrets((await readLaunchRecord(directory))?.secretsFolder);
    await this.#volumes.close([], directory);
    const slot = await this.#slotOfDirectory(directory);
    if (slot === undefined) return;
    await this.#runtime.pool.clean(slot);
    await closeDirectory(directory);
  }

  async #adoptFound(key: AttemptKey, directory: string, found: FoundAttempt): Promise<Attempt> {
    const { record, claim } = found;
    const slot = await this.#slotOfDirectory(directory);
    if (slot !== undefined) this.#runtime.pool.reserve(slot);
    const uid = slot === undefined ? undefined : this.#uidOf(slot);
    if (record.cpuIds) this.#runtime.host.cpuPins.keep(attemptName(key), record.cpuIds);
    this.#volumes.adopt(Object.values(record.volumes ?? {}), attemptName(key), record.writable);
    const launched = Promise.withResolvers<void>();
    launched.resolve();
    return new Attempt({
      key,
      directory,
      events: this.#runtime.events,
      record,
      slot,
      uid,
      runner: undefined,
      adoptedFrom: claim.identity,
      group: record.grouped ? this.#runtime.host.cgroups?.open(attemptName(key), uid) : undefined,
      stdin: undefined,
      launched,
      cpuMsBefore: claim.childrenCpuMs,
      startedAt: found.claimedAt,
      startedMs: this.#clock.now() - this.#ageMs(found),
    });
  }

  /**
   * Computes the age from the system uptime. Falls back to the wall clock for an attempt from an
   * earlier boot.
   */
  #ageMs({ claim, claimedAt, record }: FoundAttempt): number {
    const uptimeMs = readUptimeMs();
    const isOfThisBoot = claim.identity.bootId === this.#runtime.host.bootId;
    if (isOfThisBoot && uptimeMs !== undefined && record.uptimeMs !== undefined) {
      return Math.max(0, uptimeMs - record.uptimeMs);
    }
    return Math.max(0, this.#clock.wallNow() - claimedAt);
  }

  #takeOver(attempt: Attempt, { hasAllStdin }: FoundAttempt): void {
    if (this.#isStopped) return;
    const ageMs = this.#clock.now() - attempt.startedMs;
    attempt.facts.events.started(attempt.facts.key, attempt.startedAt, ageMs);
    if (hasAllStdin) return void this.#pollAdopted(attempt);
    attempt.interruptReason = 'standard input was disconnected by a restart';
    const supervisor = supervisorPid(attempt, this.#runtime.host.bootId);
    if (supervisor !== undefined) sendSignal(supervisor, 'SIGKILL');
    this.#end(attempt, { report: undefined, endedAt: attempt.wallNow(this.#clock) });
  }

  /** Never rejects. */
  async #pollAdopted(attempt: Attempt): Promise<void> {
    // Check whether the runner is alive before reading its report. In the other order, a runner
    // that reports and exits between the two checks would appear to have died without a report.
    const runnerPid = supervisorPid(attempt, this.#runtime.host.bootId);
    const { directory, uid, record } = attempt.facts;
    // Treat an unreadable report as missing, which leaves the exit status unknown.
    const reported = await findReport(directory).catch(() => undefined);
    if (reported) return this.#end(attempt, reported);
    if (runnerPid === undefined) return this.#endOfSupervisor(attempt);
    if (record.pipes !== undefined && !attempt.hasEnded && !this.#isStopped)
      this.#runtime.outputs?.reattach(record.pipes, { directory, uid, runnerPid });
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
   * lease guard may have killed it.
   */
  #endOfSupervisor(attempt: Attempt): void {
    const endedAt = attempt.wallNow(this.#clock);
    void findEnd(attempt.facts.directory, endedAt)
      .catch((): FoundEnd => ({ report: undefined, endedAt }))
      .then((end) => {
        if (!end.report) attempt.interruptReason ??= this.#lossReason(attempt);
        this.#end(attempt, end);
      });
  }

  #lossReason(attempt: Attempt): string {
    return this.#isOfOtherBoot(attempt)
      ? 'the machine was restarted'
      : 'the supervisor process was killed';
  }

  #isOfOtherBoot({ facts: { adoptedFrom } }: Attempt): boolean {
    return adoptedFrom !== undefined && adoptedFrom.bootId !== this.#runtime.host.bootId;
  }

  async #enforceOutputLimit(attempt: Attempt): Promise<void> {
    const { directory, record } = attempt.facts;
    const isBounded =
      record.losesOldest && (await discardOldestOutput(directory, record.outputBytes));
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
    const effective = endAttempt(this.#runtime.ending, attempt, end).then((exit) => {
      this.#attempts.delete(attempt.name);
      // If the driver has stopped, the next daemon finds the same exit and reports it.
      if (!this.#isStopped) attempt.facts.events.exited(attempt.facts.key, exit);
    });
    this.#track(effective);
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
    if (attempt.facts.record.isolationLevel === 'microvm')
      return await signalAttempt(this.#runtime.host, this.#clock, attempt, signal);
    const isEnd = signal === 'SIGTERM' || signal === 'SIGINT' || signal === 'SIGHUP';
    const { stopSignal = 'SIGTERM' } = attempt.facts.record;
    const effective = signal === 'SIGTERM' ? stopSignal : signal;
    if (attempt.facts.record.container) {
      const { host } = this.#runtime;
      const processes = () => commandProcesses(host, attempt);
      const isSent = await signalContainer(host, this.#clock, attempt, effective, processes);
      if (isSent || effective !== 'SIGKILL') return;
    }
    const isImageSignal = effective !== signal;
    const stopped =
      isEnd && !isImageSignal
        ? await signalHandlersFirst(this.#runtime.host, this.#clock, attempt, signal)
        : [];
    if (!stopped) return;
    await signalAttempt(this.#runtime.host, this.#clock, attempt, effective);
    for (const { pid } of stopped) sendSignal(pid, 'SIGCONT');
  }

  /**
   * Pauses or resumes the attempt, first waiting for its command to start. A no-op if the attempt
   * has ended.
   */
  async setPaused(key: AttemptKey, isPaused: boolean): Promise<void> {
    const attempt = this.#attempts.get(attemptName(key));
    await attempt?.facts.launched.promise;
    if (!attempt || attempt.hasEnded || this.#isStopped) return;
    const { host } = this.#runtime;
    if (isPaused) await pauseAttempt(host, this.#clock, attempt);
    else await resumeAttempt(host, attempt);
  }

  async renewLease(key: AttemptKey, remainingMs: number): Promise<void> {
    const attempt = this.#attempts.get(attemptName(key));
    if (!attempt || attempt.hasEnded || !attempt.facts.record.leased) return;
    const endsAt = leaseEnd(remainingMs);
    const renewed = attempt.leaseRenewal.then(() => writeLease(attempt.facts.directory, endsAt));
    attempt.leaseRenewal = renewed.catch(() => undefined);
    await renewed;
  }

  async usage(key: AttemptKey): Promise<Usage> {
    const attempt = this.#attempts.get(attemptName(key));
    return attempt ? currentUsage(attempt) : {};
  }

  async load(key: AttemptKey): Promise<DriverLoad> {
    const attempt = this.#attempts.get(attemptName(key));
    return attempt ? currentLoad(attempt) : {};
  }

  /** See `Driver.enter`. Rejects with NOT_FOUND or UNSATISFIABLE. */
  async enter(
    key: AttemptKey,
    command: readonly string[],
    hasTerminal = true,
  ): Promise<TerminalCommand> {
    const attempt = this.#attempts.get(attemptName(key));
    if (attempt?.facts.record.isolationLevel === 'microvm') {
      const isMain = command.length === 0 && attempt.facts.record.terminal === true;
      if (isMain) return { ...(await this.#enterMicrovm(attempt, 'main')), isMainCommand: true };
      return await this.#enterMicrovm(attempt, hasTerminal ? 'terminal' : 'check', command);
    }
    if (attempt?.facts.record.container)
      return await enterContainer(this.#runtime.host, this.#clock, attempt, command, hasTerminal);
    if (attempt) return await enterAttempt(this.#runtime.host, attempt, command, this.#clock);
    throw new MusterError('NOT_FOUND', 'this attempt is not running on this node', {
      details: attemptName(key),
    });
  }

  async enterConsole(key: AttemptKey): Promise<TerminalCommand> {
    const attempt = this.#attempts.get(attemptName(key));
    if (attempt?.facts.record.isolationLevel === 'microvm')
      return await this.#enterMicrovm(attempt, 'console');
    throw new MusterError('NOT_FOUND', 'this attempt is not running in a microVM on this node', {
      details: attemptName(key),
    });
  }

  /** Enters the sandbox around a microVM, and runs a relay to the guest there. See microvm/session.sh. */
  async #enterMicrovm(
    attempt: Attempt,
    mode: 'terminal' | 'main' | 'check' | 'console',
    command: readonly string[] = [],
  ): Promise<TerminalCommand> {
    const { host } = this.#runtime;
    const { busybox = 'busybox' } = host.programs;
    const quoted = command.map(shellQuote).join(' ');
    const relay = [busybox, 'sh', '/vm/scripts/session.sh', mode, quoted];
    return await enterAttempt(host, attempt, relay, this.#clock);
  }

  async imageCheck(key: AttemptKey): ReturnType<Driver['imageCheck']> {
    const attempt = this.#attempts.get(attemptName(key));
    if (!attempt) throw new MusterError('NOT_FOUND', 'this attempt is not running on this node');
    return attempt.facts.record.imageCheck ?? null;
  }

  async check(...args: Parameters<Driver['check']>): Promise<string | null> {
    const [key, command, timeoutMs] = args;
    try {
      return await runCommand(await this.enter(key, command, false), timeoutMs);
    } catch (error) {
      return toMusterError(error).message;
    }
  }

  async removeVolume(name: string): Promise<void> {
    await this.#volumes.remove(name);
  }

  async removeCache(cache: string): Promise<void> {
    await this.#volumes.removeCache(cache);
  }

  async ownerOf(pid: number): Promise<AttemptKey | undefined> {
    return await ownerOf(this.#attempts.values(), pid);
  }

  /**
   * Returns the runner slot whose uid has access to this attempt directory. Undefined if attempts
   * share a uid, or if that access has been revoked.
   */
  async #slotOfDirectory(directory: string): Promise<number | undefined> {
    const { uidBase } = this.#runtime.host;
    using attempt = Directory.find(directory);
    const found = attempt?.stat();
    if (uidBase === undefined || !found) return undefined;
    const slot = found.gid - uidBase;
    return slot >= 0 && slot < uidsPerDaemon ? slot : undefined;
  }

  #uidOf(slot: number): number | undefined {
    const { uidBase } = this.#runtime.host;
    return uidBase === undefined ? undefined : uidBase + slot;
  }
}

function notStarted(): MusterError {
  return new MusterError('UNAVAILABLE', 'the exec driver is not started');
}
