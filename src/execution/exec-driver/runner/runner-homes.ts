/**
 * The directory of each runner, which holds its journal and the script for its current attempt. A directory
 * outlives its runner until every attempt in its journal has been retired.
 */

import { closeSync, constants, fstatSync, ftruncateSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { Directory } from '../../../lib/linux/directory.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { isAlive, type ProcessIdentity } from '../../../lib/system/process-table.ts';
import { MountStage } from '../../mounts/mount-stage.ts';
import { driverDirectoryName } from '../host/host.ts';
import type { ExecHost } from '../host/host-types.ts';
import type { ItemLedger } from '../items/item-ledger.ts';
import { launchRecordFile, readLaunchRecord } from '../launch/launch-record.ts';
import { removeOrphanedSecrets } from '../launch/secret-files.ts';
import { reserveSpace } from '../output/oldest-output.ts';
import { claimedDirectories, entryBytesMax } from './journal.ts';
import { journalBytesMax, type Runner } from './runner.ts';

const homesDirectory = `${driverDirectoryName}/runners`;
/** `start` is for the runner, and `item` for the item runner of its shared sandbox. */
type ScriptName = 'start' | 'item';
/** Delay before unused directories are deleted. Most results are acknowledged much sooner. */
const sweepMs = 10_000;

/** A runner's directory, relative to the attempts directory. */
export function homeOf({ bootId, pid, startTicks }: ProcessIdentity): string {
  return `${homesDirectory}/${pid}.${startTicks}.${bootId}`;
}

export function journalOf(runner: ProcessIdentity): string {
  return `${homeOf(runner)}/journal`;
}

/**
 * Creates the runner's directory if it is missing, and reserves space for an attempt's lines, so that its
 * exit status can be recorded even if the disk fills up. Resolves with the offset of those lines.
 */
export async function prepareJournal(host: ExecHost, runner: Runner): Promise<number> {
  using root = Directory.open(host.attemptsDirectory);
  const path = journalOf(runner.identity);
  if (!root.stat(path)) await createHome(root, runner);
  const fd = root.openDescriptor(path, 'file', constants.O_WRONLY);
  try {
    runner.journalBytes = fstatSync(fd).size;
    reserveSpace(fd, runner.journalBytes + entryBytesMax);
    return runner.journalBytes;
  } finally {
    closeSync(fd);
  }
}

/** The runner gets access through its group, so it can neither replace a file nor change a mode. */
async function createHome(root: Directory, { identity, uid }: Runner): Promise<void> {
  const path = homeOf(identity);
  await root.makeDirectory(path, 0o700);
  await root.chmod(homesDirectory, 0o711);
  using home = root.openDirectory(path);
  if (uid !== undefined) {
    await home.chown('', 0, uid);
    await home.chmod('', 0o2750);
  }
  for (const name of ['start', 'item']) await home.writeFile(name, '', 0o640);
  await home.writeFile('journal', '', 0o660);
}

/** Overwrites a script in place, because a shared sandbox has mounted the file. */
export function writeScript(host: ExecHost, runner: Runner, name: ScriptName, text: string): void {
  using home = Directory.open(join(host.attemptsDirectory, homeOf(runner.identity)));
  const fd = home.openDescriptor(name, 'file', constants.O_WRONLY);
  try {
    const bytes = Buffer.from(text);
    for (let at = 0; at < bytes.length;) at += writeSync(fd, bytes, at);
    ftruncateSync(fd, bytes.length);
  } finally {
    closeSync(fd);
  }
}

/** Deletes the directories of runners that have exited. */
export class RunnerHomeSweep {
  readonly #host: ExecHost;
  readonly #clock: Clock;
  readonly #items: ItemLedger;
  #cancel: (() => void) | null = null;
  #isStopped = false;

  constructor(host: ExecHost, clock: Clock, items: ItemLedger) {
    this.#items = items;
    this.#host = host;
    this.#clock = clock;
  }

  /** Call this when a runner may have exited. */
  schedule(): void {
    if (this.#isStopped) return;
    this.#cancel ??= this.#clock.after(sweepMs, () => {
      this.#cancel = null;
      // After a failure, the exit of the next runner causes another sweep.
      this.#sweep().catch(() => undefined);
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
  }

  async #sweep(): Promise<void> {
    using root = Directory.open(this.#host.attemptsDirectory);
    for (const name of root.stat(homesDirectory) ? await root.list(homesDirectory) : []) {
      const [pid, startTicks] = name.split('.').map(Number);
      const home = `${homesDirectory}/${name}`;
      const identity = { pid: pid ?? 0, startTicks: startTicks ?? 0, bootId: this.#host.bootId };
      if (homeOf(identity) === home && isAlive(identity, identity.bootId)) continue;
      const isItem = (path: string) =>
        this.#items.get(join(this.#host.attemptsDirectory, path)) !== undefined;
      if (await isNeeded(root, home, isItem)) this.schedule();
      else await root.removeTreeSafely(home);
    }
    // These remain if a shared sandbox was idle when its daemon was killed.
    MountStage.removeStale(this.#host.attemptsDirectory);
    await removeOrphanedSecrets();
  }
}

/** Whether the journal has the exit status of an attempt that is not retired yet. */
async function isNeeded(
  root: Directory,
  home: string,
  isItem: (directory: string) => boolean,
): Promise<boolean> {
  const journal = await root.read(`${home}/journal`, 2 * journalBytesMax);
  for (const directory of claimedDirectories(String(journal?.bytes)).toReversed()) {
    if (isItem(directory)) return true;
    const path = `${directory}/${launchRecordFile}`;
    const record = root.stat(path) && (await readLaunchRecord(root, path));
    if (record && homeOf(record.runner) === home) return true;
  }
  return false;
}
