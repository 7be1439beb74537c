/**
 * The directory of each account on a node, which is the root directory of the account's file process. This
 * code is privileged, and handles no file content.
 *
 *     accounts/<hash>/trees/<name>/files/   cached trees, which the file process creates
 *     accounts/<hash>/work/<attempt>/       working directories that are lent to the file process
 *
 * A working directory is lent while inputs are placed and while outputs are read. Lending renames it. If
 * the attempt had an overlay, it stays in place, and a read-only view of all layers is mounted instead.
 */
import { basename, join, relative } from 'node:path/posix';
import { taskLimits } from '../../domain/tasks/limits.ts';
import {
  accountPathOf,
  accountsDirectory,
  canMountTrees,
  hasOverlay,
  mountView,
  readTrees,
  unmountWork,
} from '../../execution/mounts/work-overlay.ts';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { detachMount } from '../../lib/linux/mount-api.ts';
import { portableSystem } from '../../lib/operating-system.ts';
import { KeyedSlots } from '../../lib/slots.ts';
import { startConfined } from '../../lib/system/confined-process.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import type { AttemptStorage } from './attempt-storage.ts';
import { type CachedTree, copySlotOf, evictableTrees } from './model/trees.ts';
import type { FileProcessFacts, TreeEviction } from './ports/attempt-directories.ts';

interface Deps {
  readonly root: string;
  readonly storage: AttemptStorage;
  /** Moves a path to the trash. */
  discard(this: void, path: string): Promise<void>;
}

/** Windows and macOS have no `files` user and no mounts, whichever user runs the node. */
const isRoot = () => portableSystem === null && process.getuid?.() === 0;
/** With root, lending renews each file's change time, which then no longer shows what a task has changed. */
const keepsCopies = () => portableSystem === null && !isRoot();

export class AccountDirectories {
  readonly #deps: Deps;
  /** Where each lent working directory is, relative to the root, by the directory of its attempt. */
  readonly #loans = new Map<string, string>();
  readonly #locks = new KeyedSlots(1);
  /** The functions that kill the file processes, by account, oldest first. */
  readonly #processes = new Map<string, () => void>();
  #canMountTrees: Promise<boolean> | false | undefined;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Finds the loans of a previous process. Those of running attempts continue. */
  async start(): Promise<void> {
    const { root: path, storage } = this.#deps;
    using root = storage.open(path);
    for (const account of await this.#accounts())
      for (const name of await root.list(`${account}/work`).catch(() => [])) {
        const state = root.stat(`active/${name}`) ? 'active' : 'ended';
        const directory = join(path, state, name);
        this.#loans.set(directory, `${account}/work/${name}`);
        if (state === 'ended') await this.recall(directory);
      }
  }

  /** Ends the file processes, and unmounts the views so that the data directory can be deleted. */
  stop(): void {
    for (const kill of this.#processes.values()) kill();
    if (isRoot()) for (const loan of this.#loans.values()) detachMount(join(this.#deps.root, loan));
  }

  /** Creates an account's directory if it is missing, and returns its path relative to the root. */
  async create(account: string): Promise<string> {
    using root = this.#deps.storage.open(this.#deps.root);
    const path = accountPathOf(account);
    const owner = root.stat(`${path}/trees`)?.uid;
    if (owner !== undefined && (!isRoot() || owner === serviceUids.files)) return path;
    for (const name of ['work', 'trees']) await root.makeDirectory(`${path}/${name}`, 0o700);
    if (!isRoot()) return path;
    // Only `accounts/` keeps other users out. The file process starts below it.
    for (const name of [path, `${path}/work`]) await root.chmod(name, 0o711);
    using directory = Directory.open(join(this.#deps.root, path));
    await directory.chown('trees', serviceUids.files, serviceUids.files);
    return path;
  }

  /** See `AttemptDirectories.startFileProcess`. */
  async startProcess(account: string, socket: number): Promise<FileProcessFacts> {
    using directory = Directory.open(join(this.#deps.root, await this.create(account)));
    const facts = await this.facts();
    const child = await startConfined('__files', [directory.fd, socket]);
    const kill = () => {
      child.kill('SIGKILL');
      if (this.#processes.get(account) === kill) this.#processes.delete(account);
    };
    child.on('error', kill).on('exit', kill).unref();
    this.#processes.get(account)?.();
    this.#processes.set(account, kill);
    // The daemon keeps to half of this number, unless it is compromised or its processes hang.
    const [killOldest] = this.#processes.values();
    if (this.#processes.size > 2 * taskLimits.fileProcessesMax) killOldest?.();
    return facts;
  }

  async facts(): Promise<FileProcessFacts> {
    const { root: path, storage } = this.#deps;
    using root = storage.open(path);
    const activeDirectories = [path, root.realPath()].map((each) => join(each, 'active'));
    return {
      activeDirectories,
      keepsCopies: keepsCopies(),
      canMountTrees: await (this.#canMountTrees ??= isRoot() && canMountTrees(path)),
    };
  }

  /** Whether an attempt's working directory is lent, or is being lent or recalled. */
  isLent(directory: string): boolean {
    return this.#loans.has(directory) || this.#locks.isInUse(directory);
  }

  /** Where an attempt's working directory is while it is lent, relative to the root. */
  loanOf(directory: string): string | undefined {
    return this.#loans.get(directory);
  }

  /** Keeps a working directory from being lent or recalled until the result is disposed. */
  hold(directory: string): Promise<Disposable> {
    return this.#locks.take(directory);
  }

  /** Lends a working directory to the account's file process. No process of the attempt may be running. */
  async lend(directory: string, account: string): Promise<void> {
    using _ = await this.#locks.take(directory);
    const { root: path, storage } = this.#deps;
    using root = storage.open(path);
    const loan = `${await this.create(account)}/work/${basename(directory)}`;
    // The mount point of a view belongs to root, so this also detects a view that is no longer mounted.
    const isLent = isRoot() ? root.stat(loan)?.uid === serviceUids.files : root.stat(loan);
    if (isLent && this.#loans.get(directory) === loan) return;
    await this.#recall(directory);
    const work = `${relative(path, directory)}/work`;
    const found = root.stat(work);
    if (!found?.isDirectory())
      throw new MusterError('NOT_FOUND', 'the working directory of the task no longer exists');
    // Moving a directory requires write permission on the directory itself.
    await root.chmod(work, 0o700);
    this.#loans.set(directory, loan);
    if (!isRoot()) return await root.rename(work, loan);
    using attempt = Directory.open(directory);
    // Files of other users, which a task can add as hard links, keep their owner and are never read.
    if (found.uid !== serviceUids.files)
      await attempt.chownTree('work', serviceUids.files, found.uid);
    const trees = await readTrees(attempt);
    if (trees.length === 0) return await root.rename(work, loan);
    await root.makeDirectory(loan, 0o700);
    using upper = attempt.openDirectory('work');
    using cache = Directory.open(join(path, accountPathOf(account), 'trees'));
    mountView(join(path, loan), upper, cache, trees);
  }

  /** Makes `work/` a plain directory in the attempt's directory again. */
  async recall(directory: string): Promise<void> {
    if (!this.isLent(directory) && !hasOverlay(directory)) return;
    using _ = await this.#locks.take(directory);
    await this.#recall(directory);
  }

  async #recall(directory: string): Promise<void> {
    await unmountWork(directory);
    const loan = this.#loans.get(directory);
    if (loan === undefined) return;
    const { root: path, storage, discard } = this.#deps;
    using root = storage.open(path);
    const attempt = relative(path, directory);
    if (root.stat(loan) && root.stat(attempt) && !root.stat(`${attempt}/work`))
      await root.rename(loan, `${attempt}/work`);
    else {
      if (isRoot()) detachMount(join(path, loan));
      await discard(join(path, loan));
    }
    this.#loans.delete(directory);
  }

  /**
   * Moves the working directory of a retired attempt to its slot, if it has one. See confined/work-copies.ts.
   * @param isRetained The directory stays, and the slot is deleted.
   */
  async returnCopy(directory: string, isRetained: boolean): Promise<void> {
    if (!keepsCopies()) return;
    const { root: path, storage, discard } = this.#deps;
    using root = storage.open(path);
    const work = `${relative(path, directory)}/work`;
    for (const account of await this.#accounts()) {
      const slot = `${account}/trees/${copySlotOf(basename(directory))}`;
      if (!root.stat(slot)) continue;
      await discard(join(path, isRetained ? slot : `${slot}/used`));
      const move = () => root.chmod(work, 0o700).then(() => root.rename(work, `${slot}/files`));
      // After a failure, the next attempt makes a new copy.
      if (!isRetained) await move().catch(() => {});
    }
  }

  /**
   * Moves unused trees to the trash.
   * @param attempts The directories of all attempts that have a working directory.
   */
  async evictTrees(eviction: TreeEviction, attempts: readonly string[], nowMs: number) {
    const { root: path, storage, discard } = this.#deps;
    using root = storage.open(path);
    const accounts = await this.#accounts();
    const inUse = new Set<string>();
    for (const directory of accounts.length > 0 ? attempts : []) {
      using attempt = storage.find(directory);
      for (const name of attempt ? await readTrees(attempt) : []) inUse.add(name);
    }
    for (const account of accounts) {
      const idleMsOf = (name: string) =>
        nowMs - (root.stat(`${account}/trees/${name}`)?.mtimeMs ?? 0);
      const names = await root.list(`${account}/trees`).catch(() => []);
      const unused = names
        .filter((name) => !inUse.has(name) && !eviction.keep.some((kept) => name.startsWith(kept)))
        .map((name): CachedTree => ({ name, idleMs: idleMsOf(name) }));
      // An attempt may have started to use the tree since the listing.
      for (const { name, idleMs } of evictableTrees(unused, eviction.pressure))
        if (idleMsOf(name) >= Math.max(0, idleMs))
          await discard(join(path, account, 'trees', name));
    }
  }

  async #accounts(): Promise<readonly string[]> {
    using root = this.#deps.storage.open(this.#deps.root);
    const names = await root.list(accountsDirectory).catch(() => []);
    return names.filter((name) => name[0] !== '.').map((name) => `${accountsDirectory}/${name}`);
  }
}
