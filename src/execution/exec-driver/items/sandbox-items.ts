/** Starts the items of shared sandboxes, and ends those that have never needed a directory. */

import { dirname, join } from 'node:path';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { type SmallFile, sizeOfSmallFile } from '../../model/small-files.ts';
import { OpenedPaths } from '../../mounts/opened-paths.ts';
import { unmountWork } from '../../mounts/work-overlay.ts';
import type { DriverExit, Launch } from '../../ports.ts';
import { type Attempt, attemptName, directoryName } from '../attempt.ts';
import { readMeter } from '../end-attempt.ts';
import type { ExecHost } from '../host/host-types.ts';
import {
  fillDirectory,
  firstLeaseMs,
  jobOf,
  newRecord,
  type PrepareDeps,
  type PreparedAttempt,
  recordOf,
} from '../launch/launch-attempt.ts';
import { type LaunchRecord, writeLaunchRecord } from '../launch/launch-record.ts';
import { closeDirectory, openDirectory } from '../launch/prepare-directory.ts';
import { largestLogBytes } from '../output/oldest-output.ts';
import { parseEntry } from '../runner/journal.ts';
import { leaseEnd, type Runner, type SharedSandbox, writeLease } from '../runner/runner.ts';
import { writeScript } from '../runner/runner-homes.ts';
import { exitReport, finalUsage } from '../settle-attempt.ts';
import { groupSince, lendDirectories, sandboxDirectoryOf } from '../shared-sandbox.ts';
import { defaultPipeBytes, largePipeBytes } from './item-pipes.ts';
import {
  listSmallTree,
  readSmallTree,
  removeSmallTree,
  versionOf,
  writeSmallTree,
} from './small-trees.ts';
import { SpareDirectory } from './spare-directory.ts';

/** A shell uses this status and higher ones for start errors and signals, which need a diagnosis. */
const shellStatusMin = 126;
/** The lease file is rewritten only if it differs by more than this many hundredths of a second. */
const leaseTolerance = 10;

type ItemsDeps = Pick<PrepareDeps, 'host' | 'outputs' | 'volumes' | 'items'>;

interface Spare {
  readonly directory: SpareDirectory;
  readonly pipes: string;
  /** Those of the latest item. */
  inputs: readonly SmallFile[];
  /** Whether some of them are the files of a synced directory. */
  hasTree?: boolean;
  /** The result of `writeSmallTree` for them. */
  versions?: ReadonlyMap<string, string>;
}

export class SandboxItems {
  readonly #deps: ItemsDeps;
  readonly #spares = new WeakMap<Runner, Spare>();
  /** The runners whose last item had more output than a pipe can hold. The next one would block. */
  readonly #verbose = new WeakSet<Runner>();
  readonly #needsLargePipes = new WeakSet<Runner>();
  /** Created for the first item whose inputs include a synced directory. */
  #watches: OpenedPaths | undefined;
  readonly #opened = new WeakMap<Attempt, readonly string[] | undefined>();

  constructor(deps: ItemsDeps) {
    this.#deps = deps;
  }

  /** Like `prepareAttempt`, for an item in the runner's idle sandbox. A failure ends the runner. */
  async prepare(
    deps: PrepareDeps,
    launch: Launch,
    runner: Runner,
    sandbox: SharedSandbox,
  ): Promise<PreparedAttempt> {
    const { host, items, volumes } = deps;
    const { directory, key } = launch;
    const { group, groupName, secretsDirectory, writable } = sandbox;
    if (writable.length > 0) volumes.claims.add(attemptName(key), { writable, resolved: [] });
    try {
      if (launch.leased) await setLease(host, runner, sandbox, launch.leaseMs ?? firstLeaseMs);
      if (launch.trees || this.#verbose.has(runner)) items.giveDirectory(directory);
      if (items.isWaiting(directory) && !this.#spares.has(runner)) await this.#openSpare(runner);
      if (runner.sandbox !== sandbox) throw sandboxEnded();
      const usageBefore = group?.usage();
      const shared = {
        ...(writable.length > 0 && { writable }),
        sharedSandbox: {
          groupName,
          hasTrees: launch.trees !== undefined,
          secretsDirectory,
          usageBefore,
        },
      };
      const spare = items.isWaiting(directory) ? this.#spares.get(runner) : undefined;
      if (!spare && !(await this.closeSpare(runner))) throw sandboxEnded();
      const record = spare
        ? this.#prepareInSpare(deps, launch, runner, spare, shared)
        : await prepareInDirectory(deps, launch, runner, shared);
      if (hasTreeAsInputs(launch)) this.#watch(launch, spare);
      const job = { ...jobOf(host, launch, runner), sandbox, isItem: true };
      return { record, group: group && groupSince(group, usageBefore), stdin: undefined, job };
    } catch (error) {
      await runner.kill();
      await this.closeSpare(runner);
      host.cpuPins.release(attemptName(key));
      throw error;
    }
  }

  #watch({ directory, inputs = [] }: Launch, spare: Spare | undefined): void {
    using attempt = spare ? undefined : Directory.open(directory);
    using own = attempt?.openDirectory('work');
    const work = spare?.directory.work ?? own;
    const directories = inputs.filter((it) => sizeOfSmallFile(it) === undefined);
    if (work)
      (this.#watches ??= new OpenedPaths()).startIn(
        directory,
        work,
        directories.map(({ path }) => path),
      );
  }

  /** Ends the watch of an item's synced files. See `DriverExit.openedPaths`. */
  openedPathsOf(attempt: Attempt): readonly string[] | undefined {
    if (this.#watches && !this.#opened.has(attempt))
      this.#opened.set(attempt, this.#watches.stop(attempt.facts.directory));
    return this.#opened.get(attempt);
  }

  /** Must not yield, because the item could otherwise get a directory halfway. */
  #prepareInSpare(
    deps: PrepareDeps,
    launch: Launch,
    runner: Runner,
    spare: Spare,
    shared: Partial<LaunchRecord>,
  ): LaunchRecord {
    const { items, outputs } = deps;
    const { directory, pipes } = spare;
    runner.journalBytes = directory.prepareJournal();
    const record = {
      ...newRecord(deps, launch, runner, runner.sandbox?.group, pipes),
      ...shared,
    };
    directory.assignment.write(JSON.stringify(items.get(launch.directory)?.assignment));
    directory.record.write(JSON.stringify(record));
    directory.script.write(scriptOf(deps, launch, record));
    spare.inputs = launch.inputs ?? [];
    spare.hasTree = hasTreeAsInputs(launch);
    spare.versions = writeSmallTree(directory.work, spare.inputs, {
      empty: directory.emptyDirectories,
    });
    launch.onInputsPlaced?.();
    items.update(launch.directory, {
      spare: directory.path,
      onDirectory: () => {
        this.#spares.delete(runner);
        directory[Symbol.dispose]();
        outputs?.resume(pipes, launch.directory);
      },
    });
    return record;
  }

  async #openSpare(runner: Runner): Promise<void> {
    const { host, outputs } = this.#deps;
    if (!outputs) return;
    const path = join(sandboxDirectoryOf(host, runner.identity), 'spare');
    using sandbox = Directory.open(dirname(path));
    if (sandbox.stat('spare')) await sandbox.removeTreeSafely('spare');
    // It inherits the runner's group, from which an adoption derives the uid.
    await sandbox.makeDirectory('spare', runner.uid === undefined ? 0o700 : 0o750);
    const { name: pipes, ready } = outputs.open(path, runner, { isStandby: true });
    try {
      await ready;
      const directory = new SpareDirectory(path, join(host.attemptsDirectory, pipes));
      this.#spares.set(runner, { directory, pipes, inputs: [] });
    } catch (error) {
      await outputs.finish(pipes, path);
      throw error;
    }
    if (this.#needsLargePipes.has(runner)) this.#spares.get(runner)?.directory.enlargePipes();
  }

  /** Ends the standby of the runner's pipes. Resolves with whether its sandbox can still use them. */
  async closeSpare(runner: Runner): Promise<boolean> {
    const spare = this.#spares.get(runner);
    if (!spare) return true;
    this.#spares.delete(runner);
    spare.directory[Symbol.dispose]();
    return (await this.#deps.outputs?.finish(spare.pipes, spare.directory.path)) ?? true;
  }

  /**
   * Moves the result of an item whose runner has reported its end to the ledger, and empties the sandbox.
   * Returns undefined if the item must end like any other attempt instead.
   */
  end(attempt: Attempt, runner: Runner, endedAt: number): DriverExit | undefined {
    const { host, items, volumes } = this.#deps;
    // Reading the results opens files too.
    this.openedPathsOf(attempt);
    const spare = this.#spares.get(runner);
    if (!spare || attempt.wasSignalled) return undefined;
    let exit: DriverExit | undefined;
    try {
      const result = readResult(this.#deps, attempt, spare, endedAt);
      if (!result) return void items.releaseHeld(attempt.facts.directory);
      items.update(attempt.facts.directory, { end: result.end });
      ({ exit } = result.end);
      volumes.claims.release(attempt.name);
      host.cpuPins.release(attempt.name);
      result.clear();
    } catch {
      // Until the result is in the ledger, everything is still in the sandbox and the spare directory.
      if (exit) void runner.leaveSandbox();
      else items.releaseHeld(attempt.facts.directory);
    }
    return exit;
  }

  /** Call this when an item with a directory has exited. */
  observeOutput({ facts: { directory, runner } }: Attempt): void {
    if (!runner?.sandbox) return;
    // Writes do not fill every page of a pipe.
    const neededBytes = 2 * largestLogBytes(directory);
    if (neededBytes > defaultPipeBytes) this.#needsLargePipes.add(runner);
    if (neededBytes > largePipeBytes) this.#verbose.add(runner);
    else this.#verbose.delete(runner);
  }
}

const hasTreeAsInputs = ({ watchedTree, trees }: Launch) => watchedTree !== undefined && !trees;

/** Returns undefined unless the item has exited by itself and has left little behind. */
function readResult(
  { host, items }: ItemsDeps,
  attempt: Attempt,
  { directory: spare, inputs, versions, hasTree }: Spare,
  endedAt: number,
) {
  const { directory, group } = attempt.facts;
  // The pipes pass to the next item.
  const { pipes: _pipes, ...record } = attempt.facts.record;
  const { report } =
    parseEntry(spare.readJournal(record.journalOffsetBytes), directoryName(host, directory)) ?? {};
  if (!report?.isSandboxIdle || report.leaseEnded || report.status >= shellStatusMin)
    return undefined;
  const used = group?.usage();
  const metered = readMeter({ host }, attempt);
  if (used?.oomKills || used?.forksRefused || metered?.oomKills) return undefined;
  const work = listSmallTree(spare.work, 'work');
  const temporary = listSmallTree(spare.temporary, 'tmp');
  if (!work || !temporary) return undefined;
  const [stdout, stderr] = spare.readOutput();
  if (!stdout || !stderr || Math.max(stdout.length, stderr.length) > record.outputBytes)
    return undefined;
  const files = readSmallTree(
    spare.work,
    work,
    (index) => items.heldPath(directory, index),
    inputs,
  );
  const unchanged = inputs.filter(({ path, base64, sizeBytes, mode, modifiedAt }) =>
    sizeBytes === undefined
      ? files.some(
          (it) =>
            it.path === path &&
            it.base64 === base64 &&
            it.sizeBytes === undefined &&
            (base64 === undefined ||
              (it.mode === mode && it.modifiedAt === (modifiedAt ?? it.modifiedAt))),
        )
      : work.some((it) => it.path === path && versionOf(it.stats) === versions?.get(path)),
  );
  // Only the file process can compare a changed file with the tree.
  if (hasTree && unchanged.length < inputs.length) return undefined;
  return {
    end: {
      record,
      ...items.holdLogs(directory, { stdout, stderr }),
      files,
      inputs: unchanged.map(({ path }) => path),
      exit: exitReport({
        record,
        report,
        isOutputLost: false,
        oomKills: 0,
        forksRefused: 0,
        startedAt: attempt.startedAt,
        endedAt,
        usage: finalUsage(attempt, used?.cpuMs ?? metered?.cpuMs, used),
      }),
    },
    clear() {
      spare.clearOutput([stdout, stderr]);
      removeSmallTree(spare.work, work, spare.emptyDirectories);
      removeSmallTree(spare.temporary, temporary, spare.emptyDirectories);
    },
  };
}

async function prepareInDirectory(
  deps: PrepareDeps,
  launch: Launch,
  runner: Runner,
  shared: Partial<LaunchRecord>,
): Promise<LaunchRecord> {
  const { host, outputs } = deps;
  const { directory } = launch;
  fillDirectory(deps, launch);
  const output = outputs?.open(directory, runner);
  try {
    await openDirectory(directory, runner.uid, { hasPipes: true, hasTemporary: false });
    await lendDirectories(host, runner, launch);
    const { group, pipes } = runner.sandbox ?? {};
    const record = {
      ...(await recordOf(deps, launch, runner, group, pipes ?? output?.name)),
      ...shared,
    };
    writeScript(host, runner, 'item', scriptOf(deps, launch, record));
    await output?.ready;
    await writeLaunchRecord(directory, record);
    return record;
  } catch (error) {
    await runner.kill();
    if (output) await outputs?.finish(output.name, directory);
    await unmountWork(directory).catch(() => undefined);
    if (runner.uid !== undefined) await closeDirectory(directory).catch(() => undefined);
    throw error;
  }
}

function scriptOf({ runtime }: PrepareDeps, launch: Launch, record: LaunchRecord): string {
  return runtime.sharing?.itemScript(launch, record) ?? 'exit 126';
}

/** All items of a sandbox have their node's lease, so one guard watches the sandbox. */
async function setLease(host: ExecHost, runner: Runner, sandbox: SharedSandbox, leaseMs: number) {
  const endsAt = leaseEnd(leaseMs);
  if (Math.abs(endsAt - sandbox.leaseEndsAt) <= leaseTolerance) return;
  await writeLease(sandboxDirectoryOf(host, runner.identity), endsAt);
  sandbox.leaseEndsAt = endsAt;
}

function sandboxEnded(): MusterError {
  return new MusterError('UNAVAILABLE', 'the shared sandbox ended before the attempt could start');
}
