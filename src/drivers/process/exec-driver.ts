import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Cgroups } from '../../lib/linux/cgroups.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { pause, readUptimeMs } from '../../lib/system/clock.ts';
import { sendSignal, threadsByUid } from '../../lib/system/process-table.ts';
import { forgetOldest } from '../../tasks/files/oldest-output.ts';
import type { Usage } from '../../tasks/model/outcome.ts';
import type { OwnNetworks } from '../network/network-namespaces.ts';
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
import {
  type AttemptEndingDeps,
  type AttemptSignal,
  endAttempt,
  letSave,
  ownerOf,
  pauseAttempt,
  resumeAttempt,
  SharedUidSweep,
  signalAttempt,
} from './attempt-processes.ts';
import { AttemptWatch, currentLoad, currentUsage } from './attempt-watch.ts';
import { checkMounts } from './check-mounts.ts';
import { DiskUse } from './disk-usage.ts';
import { enterAttempt } from './enter-attempt.ts';
import { type ExecHost, openSlots, prepareHost, uidsPerDaemon } from './host.ts';
import {
  checkLaunch,
  directoryName,
  networkOf,
  type PreparedAttempt,
  prepareAttempt,
} from './launch-attempt.ts';
import { findLeavers, LeftoverWatch, removeLeftovers } from './orphans.ts';
import { OutputPipes } from './output-pipes.ts';
import { closeDirectory } from './prepare-directory.ts';
import { leaseEnd, type Runner, startRunner, writeLease } from './runner.ts';
import { RunnerPool } from './runner-pool.ts';
import { removeForgottenSecrets, removeSecrets } from './secret-files.ts';
import { selfTest } from './self-test.ts';
import { outputReason } from './settle-attempt.ts';
import { VolumeDirectories } from './volumes.ts';

/** How long an attempt waits for the services that it is to reach. */
const linkMsMax = 5000;
const linkLookMs = 10;

export interface ExecDriverOptions {
  /**
   * Folder of all attempts: every `Launch.folder` lies below it. The driver makes it if needed, lets
   * other users go through it (0711) and keeps its own files in `.exec` in it.
   */
  readonly attemptsDirectory: string;
  /** Shared with who else shows them to programs; default: its own. */
  readonly volumes?: VolumeDirectories;
  readonly clock: Clock;
  readonly log: Log;
  /** The highest isolation level the owner allows; default 2. */
  readonly levelMax?: number;
  /**
   * As root: attempts run as the uids from here on, `uidsPerDaemon` of them. They must
   * belong to nobody else, because everything on them is killed. Default: a range of its own.
   */
  readonly uidBase?: number;
  /** Folders that a sandboxed attempt must not see, wherever they are; e.g. MUSTER_HOME. */
  readonly hiddenDirectories?: readonly string[];
  /** Knows where attempts listen that have a network of their own; absent: none has. */
  readonly networks?: OwnNetworks;
  /** Where programs are looked for; default: the usual folders of a Linux. */
  readonly programDirectories?: readonly string[];
}

/** What it has on this machine once it is started. */
interface Bench {
  readonly host: ExecHost;
  readonly events: DriverEvents;
  readonly pool: RunnerPool;
  readonly watch: AttemptWatch;
  /** Absent where no pipes can be made. */
  readonly outputs: OutputPipes | undefined;
  readonly ending: AttemptEndingDeps;
}

/**
 * Runs commands as processes of this machine: without isolation (level 0), with limits (1), or in a
 * bubblewrap sandbox (2). Attempts outlive the daemon, see `runner.sh`.
 *
 * The environment of a command is exactly `Launch.env`, plus HOME, PATH, USER, LOGNAME and TMPDIR unless
 * given, PWD, and MUSTER_ATTEMPT.
 *
 * With uids of their own, concurrent attempts cannot reach each other's files. But a hostile command
 * outside a sandbox has the uid of its runner, could take it over with a debugger, and meet the next
 * attempt there: levels 0 and 1 are for commands that are trusted not to do that.
 *
 * stdout and stderr are cut to `outputBytes`; they are looked at about once a second
 * and at the end, so a fast writer can use more disk for a moment.
 */
export class ExecDriver implements Driver {
  readonly name = 'exec';
  readonly #options: ExecDriverOptions;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #volumes: VolumeDirectories;
  readonly #attempts = new Map<string, Attempt>();
  /** Names of attempts that are being launched or adopted. */
  readonly #coming = new Set<string>();
  /** What is still under way for attempts that ended. */
  readonly #ending = new Set<Promise<void>>();
  #bench: Bench | null = null;
  #levels: readonly number[] = [];
  /** Absent where they do not work. */
  #cgroups: Cgroups | undefined;
  #isStopped = true;

  constructor(options: ExecDriverOptions) {
    this.#options = options;
    this.#clock = options.clock;
    this.#log = options.log;
    this.#volumes = options.volumes ?? new VolumeDirectories(resolve(options.attemptsDirectory));
  }

  async start(events: DriverEvents): Promise<DriverCapabilities> {
    const { uidBase, programDirectories, clock, hiddenDirectories = [], networks } = this.#options;
    const attemptsDirectory = resolve(this.#options.attemptsDirectory);
    let host: ExecHost;
    try {
      host = await prepareHost({
        attemptsDirectory,
        uidBase,
        hiddenDirectories,
        programDirectories,
        clock,
      });
    } catch (error) {
      return this.#incapable(toMusterError(error));
    }
    this.#bench = this.#benchOn(host, events);
    this.#cgroups = host.cgroups;
    this.#isStopped = false;
    await this.#keepOffOthers();
    const seen = await selfTest(this, host, this.#options.levelMax ?? 2, clock);
    if (seen.limits === 'rlimit') this.#cgroups = undefined;
    this.#levels = seen.isolationLevels;
    const ownUid = host.uidBase !== undefined;
    const hasOwnNetworks = networks !== undefined && host.sandbox?.hasEmptyNetworks === true;
    const ownNetworks = host.programs.slirp4netns === undefined ? 'offline' : 'all';
    return { driver: this.name, ownUid, ...(hasOwnNetworks && { ownNetworks }), ...seen };
  }

  /** Without what it needs most, a node runs nothing by this driver, and says why. */
  #incapable({ message, details, suggestion }: MusterError): DriverCapabilities {
    const note = [message, details, suggestion].filter(Boolean).join('; ');
    return {
      driver: this.name,
      isolationLevels: [],
      ownUid: false,
      limits: 'rlimit',
      notes: [note],
    };
  }

  #benchOn(host: ExecHost, events: DriverEvents): Bench {
    const clock = this.#clock;
    const log = this.#log;
    const leftovers = new LeftoverWatch(clock);
    const mayHaveLeft = (slot: number) =>
      host.uidBase !== undefined && leftovers.mayHaveLeft(host.uidBase + slot);
    const pool = new RunnerPool({
      start: (slot, network, onGone) => startRunner(host, slot, network, onGone),
      clock,
      firstSlot: host.firstSlot,
      openSlots: host.uidBase === undefined ? 0 : openSlots,
      mayHaveLeft,
      removeLeftovers: async (slot) =>
        !mayHaveLeft(slot) || (await removeLeftovers(host, (host.uidBase ?? 0) + slot)),
    });
    const { mkfifo, du } = host.programs;
    const outputs = mkfifo === undefined ? undefined : new OutputPipes(host, mkfifo, clock, log);
    const watch = new AttemptWatch({
      clock,
      bootId: host.bootId,
      attempts: this.#attempts,
      disk: new DiskUse({
        clock,
        du,
        exceeded: (attempt, reason) => this.#endFor(attempt, reason),
      }),
      wakeHelpers: () => this.#wakeHelpers(),
      outputExceeded: (attempt) => this.#boundOutput(attempt),
      lookAfterAdopted: (attempt) => this.#lookAfterAdopted(attempt),
      failed: (error) => log.error('attempts could not be looked at', { problem: String(error) }),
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

  get #here(): Bench {
    if (this.#bench !== null) return this.#bench;
    throw notStarted();
  }

  /** Whoever has stopped a supervisor, or who copies output, has forgotten it: attempts would never end. */
  #wakeHelpers(): void {
    this.#here.outputs?.wake();
    for (const attempt of this.#attempts.values()) {
      const supervisor = supervisorPid(attempt, this.#here.host.bootId);
      if (supervisor !== undefined) sendSignal(supervisor, 'SIGCONT');
    }
  }

  /** Keeps off the uids on which attempts of an earlier daemon run. */
  async #keepOffOthers(): Promise<void> {
    await this.#here.outputs?.clean();
    await removeForgottenSecrets();
    this.#options.networks?.clean();
    const { uidBase } = this.#here.host;
    if (uidBase === undefined) return;
    for (const uid of (await threadsByUid()).keys()) {
      const slot = uid - uidBase;
      if (slot >= 0 && slot < uidsPerDaemon) this.#here.pool.reserve(slot);
    }
    const leavers = await findLeavers(uidBase, uidsPerDaemon);
    void this.#here.pool.tidy([...leavers].map((uid) => uid - uidBase));
  }

  async #cleanGroups(): Promise<void> {
    await this.#here.host.cgroups?.clean().catch((error: unknown) => {
      this.#log.warn('empty control groups could not be removed', { problem: String(error) });
    });
  }

  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#here.watch.stop();
    const closed = this.#here.pool.close();
    for (const attempt of this.#attempts.values()) {
      const { runner, stdin, begun } = attempt.facts;
      runner?.retire();
      stdin?.abandon();
      begun.resolve();
    }
    await closed;
    while (this.#ending.size > 0) await Promise.allSettled(this.#ending);
    await this.#here.outputs?.stop();
    this.#attempts.clear();
    await this.#cleanGroups();
  }

  /** Needs no runner: an attempt that waits for its image keeps nobody away. */
  async bring(...image: Parameters<Driver['bring']>): Promise<string> {
    return await this.#here.host.images.bring(...image);
  }

  async findImage(name: string): Promise<HeldImage | null> {
    return await this.#here.host.images.find(name);
  }

  async packImage(name: string): Promise<Readable> {
    return await this.#here.host.images.pack(name);
  }

  async launch(launch: Launch): Promise<void> {
    if (!this.#levels.includes(launch.isolationLevel)) {
      throw new MusterError('UNSATISFIABLE', 'this node does not have that isolation level', {
        details: `asked for ${launch.isolationLevel}, has ${this.#levels.join(', ') || 'none'}`,
      });
    }
    await this.launchUnchecked(launch).catch((error: unknown) => {
      throw toMusterError(error);
    });
  }

  /**
   * Launches it at any level, so that it can be seen which of them work.
   * @param events who hears of it; default: who hears of all
   */
  async launchUnchecked(launch: Launch, events: DriverEvents = this.#here.events): Promise<void> {
    checkLaunch(this.#here.host, launch);
    const name = attemptName(launch.key);
    await this.#exclusively(name, async () => {
      const user = { isSandboxed: launch.isolationLevel >= 2, account: launch.account };
      const runner = await this.#here.pool.acquire(networkOf(this.#here.host, launch), user);
      try {
        const attempt = await this.#prepare(launch, runner, events);
        this.#attempts.set(name, attempt);
        for (const { host, container } of launch.ports ?? [])
          this.#options.networks?.lead(host, runner.pid, container);
        if (launch.links) await this.#link(runner, launch.links);
        this.#here.watch.wake();
        this.#execute(attempt, runner);
      } catch (error) {
        this.#here.pool.release(runner);
        throw error;
      }
    });
  }

  /** The gateway opens the services there. Where it does not, their names lead nowhere. */
  async #link(runner: Runner, links: NonNullable<Launch['links']>): Promise<void> {
    await runner.ready;
    this.#options.networks?.link(runner.pid, links);
    const deadline = this.#clock.now() + linkMsMax;
    while (this.#options.networks?.areOpen(runner.pid) === false && this.#clock.now() < deadline) {
      await pause(this.#clock, linkLookMs);
    }
  }

  /** Launching and adopting one attempt exclude each other and themselves. */
  async #exclusively<Result>(name: string, work: () => Promise<Result>): Promise<Result> {
    if (this.#isStopped) throw notStarted();
    if (this.#attempts.has(name) || this.#coming.has(name)) {
      throw new MusterError('CONFLICT', 'this attempt is already here', { details: name });
    }
    this.#coming.add(name);
    try {
      return await work();
    } finally {
      this.#coming.delete(name);
    }
  }

  async #prepare(wanted: Launch, runner: Runner, events: DriverEvents): Promise<Attempt> {
    await checkMounts(wanted);
    const begun = Promise.withResolvers<void>();
    const name = attemptName(wanted.key);
    const caches = this.#volumes.claimCaches(wanted.caches, name);
    const launch = wanted.caches
      ? { ...wanted, volumes: { ...wanted.volumes, ...caches } }
      : wanted;
    const volumes = Object.values(launch.volumes ?? {});
    let prepared: PreparedAttempt;
    try {
      await this.#volumes.open(volumes, name, this.#uidOf(runner.slot));
      const own = { host: this.#here.host, cgroups: this.#cgroups, outputs: this.#here.outputs };
      prepared = await prepareAttempt(own, launch, runner, begun.promise);
    } catch (error) {
      await this.#volumes.close(volumes, name);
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
      begun,
      cpuMsBefore: runner.childrenCpuMs,
      startedAt: this.#clock.wallNow(),
      startedMs: this.#clock.now(),
    });
  }

  #execute(attempt: Attempt, runner: Runner): void {
    const { key, directory, record, events, begun } = attempt.facts;
    const flags = record.leased ? 'l' : '-';
    runner.execute(directoryName(this.#here.host, directory), flags, attempt.name, {
      started: (mainPid) => {
        attempt.mainPid = mainPid;
        attempt.begin(this.#clock);
        begun.resolve();
        events.started(key, attempt.startedAt, 0);
      },
      ended: (report) => {
        runner.childrenCpuMs = report.childrenCpuMs ?? runner.childrenCpuMs;
        this.#end(attempt, { report, endedAt: attempt.wallNow(this.#clock) });
      },
      refused: () => {
        attempt.interruptedBecause = 'it was taken up by another supervisor, or the disk is full';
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
      this.#here.watch.wakeForAdopted();
      // The caller learns first that it was found.
      setImmediate(() => this.#takeOver(attempt, found));
      return 'running';
    });
  }

  /** A command without a sandbox could have removed its runner's claim: then it ends here. */
  async #clearUnknown(directory: string): Promise<void> {
    await removeSecrets((await readLaunchRecord(directory))?.secretsFolder);
    const slot = await this.#slotOfDirectory(directory);
    if (slot === undefined) return;
    await this.#here.pool.clean(slot);
    await closeDirectory(directory);
  }

  async #adoptFound(key: AttemptKey, directory: string, found: FoundAttempt): Promise<Attempt> {
    const { record, claim } = found;
    const slot = await this.#slotOfDirectory(directory);
    if (slot !== undefined) this.#here.pool.reserve(slot);
    const uid = slot === undefined ? undefined : this.#uidOf(slot);
    if (record.cpuIds) this.#here.host.cpuPins.keep(attemptName(key), record.cpuIds);
    this.#volumes.adopt(Object.values(record.volumes ?? {}), attemptName(key));
    const begun = Promise.withResolvers<void>();
    begun.resolve();
    return new Attempt({
      key,
      directory,
      events: this.#here.events,
      record,
      slot,
      uid,
      runner: undefined,
      adoptedFrom: claim.identity,
      group: record.grouped ? this.#here.host.cgroups?.open(attemptName(key), uid) : undefined,
      stdin: undefined,
      begun,
      cpuMsBefore: claim.childrenCpuMs,
      startedAt: found.claimedAt,
      startedMs: this.#clock.now() - this.#ageMs(found),
    });
  }

  /** By the time since boot. Of one of another boot nothing runs, and what is left is the wall clock. */
  #ageMs({ claim, claimedAt, record }: FoundAttempt): number {
    const uptimeMs = readUptimeMs();
    const isOfThisBoot = claim.identity.bootId === this.#here.host.bootId;
    if (isOfThisBoot && uptimeMs !== undefined && record.uptimeMs !== undefined) {
      return Math.max(0, uptimeMs - record.uptimeMs);
    }
    return Math.max(0, this.#clock.wallNow() - claimedAt);
  }

  #takeOver(attempt: Attempt, { hasAllStdin }: FoundAttempt): void {
    if (this.#isStopped) return;
    const ageMs = this.#clock.now() - attempt.startedMs;
    attempt.facts.events.started(attempt.facts.key, attempt.startedAt, ageMs);
    if (hasAllStdin) return void this.#lookAfterAdopted(attempt);
    attempt.interruptedBecause = 'its standard input was cut off by a restart';
    const supervisor = supervisorPid(attempt, this.#here.host.bootId);
    if (supervisor !== undefined) sendSignal(supervisor, 'SIGKILL');
    this.#end(attempt, { report: undefined, endedAt: attempt.wallNow(this.#clock) });
  }

  /** Never rejects. */
  async #lookAfterAdopted(attempt: Attempt): Promise<void> {
    // In this order: a runner that ends between the two looks has written its report before.
    const isAlive = supervisorPid(attempt, this.#here.host.bootId) !== undefined;
    // What cannot be read is not there: its end is then not known.
    const reported = await findReport(attempt.facts.directory).catch(() => undefined);
    if (reported) return this.#end(attempt, reported);
    if (!isAlive) this.#endOfSupervisor(attempt);
  }

  /** The runner is gone. It may have reported before, or its guard may have ended it. */
  #endOfSupervisor(attempt: Attempt): void {
    const endedAt = attempt.wallNow(this.#clock);
    void findEnd(attempt.facts.directory, endedAt)
      .catch((): FoundEnd => ({ report: undefined, endedAt }))
      .then((end) => {
        if (!end.report) attempt.interruptedBecause ??= this.#lostBecause(attempt);
        this.#end(attempt, end);
      });
  }

  #lostBecause(attempt: Attempt): string {
    return this.#isOfOtherBoot(attempt) ? 'the machine was restarted' : 'its supervisor was killed';
  }

  #isOfOtherBoot({ facts: { adoptedFrom } }: Attempt): boolean {
    return adoptedFrom !== undefined && adoptedFrom.bootId !== this.#here.host.bootId;
  }

  async #boundOutput(attempt: Attempt): Promise<void> {
    const { directory, record } = attempt.facts;
    const isBounded = record.losesOldest && (await forgetOldest(directory, record.outputBytes));
    if (!isBounded) this.#endFor(attempt, outputReason(record.outputBytes));
  }

  /** It broke a limit that no kernel enforces. */
  #endFor(attempt: Attempt, reason: string): void {
    attempt.endedBecause ??= reason;
    this.signal(attempt.facts.key, 'SIGKILL').catch((error: unknown) => {
      this.#log.error('an attempt could not be ended', {
        attempt: attempt.name,
        problem: String(error),
      });
    });
  }

  /** Once per attempt. */
  #end(attempt: Attempt, end: FoundEnd): void {
    if (attempt.hasEnded || this.#isStopped) return;
    attempt.hasEnded = true;
    if (end.report?.terminated && this.#isOfOtherBoot(attempt)) {
      attempt.interruptedBecause ??= 'the machine was shut down';
    }
    const told = endAttempt(this.#here.ending, attempt, end).then((exit) => {
      this.#attempts.delete(attempt.name);
      // A later daemon finds the same end, and tells it then.
      if (!this.#isStopped) attempt.facts.events.exited(attempt.facts.key, exit);
    });
    this.#track(told);
  }

  #track(work: Promise<void>): void {
    this.#ending.add(work);
    const problem = (error: unknown) => {
      this.#log.error('an attempt is in trouble', { problem: String(error) });
    };
    void work.catch(problem).finally(() => this.#ending.delete(work));
  }

  /** @throws NOT_FOUND, or CONFLICT when its stdin is no stream of this daemon. */
  async stdin(key: AttemptKey): Promise<Writable> {
    const attempt = this.#attempts.get(attemptName(key));
    if (!attempt) {
      throw new MusterError('NOT_FOUND', 'there is no such attempt', { details: attemptName(key) });
    }
    const stream = attempt.facts.stdin?.stream;
    if (stream) return stream;
    throw new MusterError('CONFLICT', 'its standard input is not a stream', {
      details: attempt.name,
    });
  }

  /** Waits until there is a process to signal. A no-op when the attempt has ended. */
  async signal(key: AttemptKey, signal: AttemptSignal): Promise<void> {
    const attempt = this.#attempts.get(attemptName(key));
    await attempt?.facts.begun.promise;
    if (!attempt || attempt.hasEnded || this.#isStopped) return;
    const isEnd = signal === 'SIGTERM' || signal === 'SIGINT' || signal === 'SIGHUP';
    const { stopSignal = 'SIGTERM' } = attempt.facts.record;
    const told = signal === 'SIGTERM' ? stopSignal : signal;
    const isOwn = told !== signal;
    const stopped =
      isEnd && !isOwn ? await letSave(this.#here.host, this.#clock, attempt, signal) : [];
    if (!stopped) return;
    await signalAttempt(this.#here.host, this.#clock, attempt, told);
    for (const { pid } of stopped) sendSignal(pid, 'SIGCONT');
  }

  /** Waits until there is a process to stop. A no-op when the attempt has ended. */
  async setPaused(key: AttemptKey, isPaused: boolean): Promise<void> {
    const attempt = this.#attempts.get(attemptName(key));
    await attempt?.facts.begun.promise;
    if (!attempt || attempt.hasEnded || this.#isStopped) return;
    const { host } = this.#here;
    if (isPaused) await pauseAttempt(host, this.#clock, attempt);
    else await resumeAttempt(host, attempt);
  }

  async renewLease(key: AttemptKey, remainingMs: number): Promise<void> {
    const attempt = this.#attempts.get(attemptName(key));
    if (!attempt || attempt.hasEnded || !attempt.facts.record.leased) return;
    const endsAt = leaseEnd(remainingMs);
    const renewed = attempt.renewing.then(() => writeLease(attempt.facts.directory, endsAt));
    attempt.renewing = renewed.catch(() => undefined);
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

  /** @throws NOT_FOUND, UNSATISFIABLE */
  async enter(key: AttemptKey, command: readonly string[]): Promise<TerminalCommand> {
    const attempt = this.#attempts.get(attemptName(key));
    if (attempt) return await enterAttempt(this.#here.host, attempt, command, this.#clock);
    throw new MusterError('NOT_FOUND', 'this attempt does not run here', {
      details: attemptName(key),
    });
  }

  async check(...asked: Parameters<Driver['check']>): Promise<string | null> {
    const [key, command, timeoutMs] = asked;
    try {
      return await runCommand(await this.enter(key, command), timeoutMs);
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

  /** With own uids: the slot whose uid may enter the folder, undefined once it was closed. */
  async #slotOfDirectory(directory: string): Promise<number | undefined> {
    const { uidBase } = this.#here.host;
    const found = await stat(directory).catch(() => undefined);
    if (uidBase === undefined || !found) return undefined;
    const slot = found.gid - uidBase;
    return slot >= 0 && slot < uidsPerDaemon ? slot : undefined;
  }

  #uidOf(slot: number): number | undefined {
    const { uidBase } = this.#here.host;
    return uidBase === undefined ? undefined : uidBase + slot;
  }
}

function notStarted(): MusterError {
  return new MusterError('UNAVAILABLE', 'the exec driver is not started');
}
