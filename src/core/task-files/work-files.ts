/**
 * Implements `WorkFiles` in the daemon, with the accounts' file processes.
 *
 * This class does not track which working directories are lent. The privileged process lends them in advance
 * in the usual cases, and otherwise the file process rejects the call, which is repeated after `lendWork`.
 */

import { createHash, randomUUID } from 'node:crypto';
import { createReadStream, openSync } from 'node:fs';
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import type { Assignment } from '../../domain/tasks/assignment.ts';
import { type Original, omissionsOf } from '../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { specWithReceived } from '../../domain/tasks/received-inputs.ts';
import type { AttemptKey } from '../../execution/ports.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';
import { hasReason, MusterError } from '../../lib/errors.ts';
import { exactPattern } from '../../lib/glob.ts';
import { descriptor } from '../../lib/linux/mount-api.ts';
import { packedTimesBytesMax, unpackTimes } from '../../lib/packed-times.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { connectWithDescriptors } from '../../lib/rpc/descriptor-channel.ts';
import { KeyedSlots, Slots } from '../../lib/slots.ts';
import { tooManyFiles } from '../../lib/system/descriptor-passing.ts';
import { readBootId } from '../../lib/system/process-table.ts';
import { explainStartFailure, isStartFailure, notFound } from './failed-start.ts';
import { type FileProcess, FileProcesses } from './file-processes.ts';
import { lookalikeInputs } from './lookalike-inputs.ts';
import type { EvictionPressure, TreeKind } from './model/trees.ts';
import { startsWithFiles } from './model/work-use.ts';
import type { AttemptDirectories, SnapshotQuery } from './ports/attempt-directories.ts';
import {
  type Blob,
  type EnvironmentQuery,
  type ExitedWork,
  type FailedStart,
  type FileStream,
  type InputFile,
  type LayoutEntry,
  type ProducedFile,
  type RetainedFiles,
  type Snapshot,
  type TreeLayout,
  type TreeUser,
  type WorkFiles,
  type WorkKey,
  type WorkWithInputs,
} from './ports/work-files.ts';
import { checked, receiveDescriptors, streamOf } from './read-descriptors.ts';
import { withoutInputs } from './retained-selection.ts';
import { Snapshots } from './snapshots.ts';
import { TreeUsers } from './tree-users.ts';
import { descriptorsPerCallMax, workOutputs } from './work-protocol.ts';

export interface WorkFilesDeps {
  readonly directories: AttemptDirectories;
  readonly clock: Clock;
  /** Default: a confined process, which `directories` starts. */
  readonly startProcess?: (account: string) => Promise<FileProcess>;
}

/** The concurrent downloads of one attempt. */
const downloadsMax = 4;
const evictionIntervalMs = 3_600_000;
/** How often to wait for a busy process to make room for a descriptor. */
const sendTriesMax = 100;
/** A tree of fewer archives is extracted in a few milliseconds. */
const patchedPartsMin = 4;

/** An archive and the modification times of its entries. */
interface Part {
  readonly blob: Blob;
  readonly times: readonly number[] | undefined;
  /** Set if a later tree may keep the entries; see confined/tree-parts.ts. */
  readonly part?: string;
}

/** The tree must be extracted from all of its archives instead. */
class PatchFailure extends Error {}

const digestOf = (value: unknown) =>
  createHash('sha256').update(JSON.stringify(value)).digest('hex').slice(0, 40);
const nameOf = ({ taskId, attempt }: AttemptKey) => `${taskId}.${attempt}`;

export class ProcessWorkFiles implements WorkFiles {
  readonly #directories: AttemptDirectories;
  readonly #clock: Clock;
  readonly #processes: FileProcesses;
  readonly #snapshots: Snapshots;
  /** One lock for each tree that is being built. */
  readonly #builds = new KeyedSlots(1);
  /** The trees that attempts use or are about to use. */
  readonly #pins = new Set<{ readonly name: string }>();
  readonly #syncUsers: TreeUsers;
  #bootId: Promise<string> | undefined;
  #evictionDueMs: number;

  constructor({ directories, clock, startProcess }: WorkFilesDeps) {
    const startConfined = (account: string): Promise<FileProcess> =>
      connectWithDescriptors('the process that handles files', (socket) =>
        directories.startFileProcess(account, socket),
      );
    this.#directories = directories;
    this.#clock = clock;
    this.#syncUsers = new TreeUsers(directories);
    this.#processes = new FileProcesses(clock, startProcess ?? startConfined);
    this.#snapshots = new Snapshots(clock, directories);
    this.#evictionDueMs = clock.now() + evictionIntervalMs;
  }

  stop(): void {
    this.#snapshots.closeAll();
    this.#processes.stop();
  }

  canMountTrees(work: WorkKey): Promise<boolean> {
    return this.#use(work, async ({ started }) => started.canMountTrees);
  }

  syncTree(user: TreeUser, archives: readonly Blob[], packedTimes?: Blob): Promise<string> {
    const content = syncContentOf(archives, packedTimes);
    const readParts = async (): Promise<readonly Part[]> => {
      const times = packedTimes ? await readTimes(packedTimes) : [];
      const parts = archives.map((blob, at) => ({ blob, times: times[at] }));
      const named = parts.map((it) => ({ ...it, part: digestOf([it.blob.sha256, it.times]) }));
      const isDistinct = new Set(named.map(({ part }) => part)).size === parts.length;
      return packedTimes && isDistinct && parts.length >= patchedPartsMin ? named : parts;
    };
    const build = async (mayPatch: boolean) =>
      await this.#tree(user, 'sync', content, async (draft) => {
        const parts = await readParts();
        if (mayPatch && parts[0]?.part) await this.#patch(user, draft, parts);
        else await this.#extract(user, draft, parts);
      });
    return build(true).catch((error: unknown) => {
      if (error instanceof PatchFailure) return build(false);
      throw error;
    });
  }

  /** Fills a draft from a similar tree that no attempt needs, and extracts only the other parts. */
  async #patch(user: TreeUser, draft: string, parts: readonly Part[]): Promise<void> {
    const { assignment } = user;
    const failed = (cause?: unknown) => {
      throw new PatchFailure('the tree could not be changed in place', { cause });
    };
    const kept = await this.#use(assignment, async ({ channel }) => {
      const unneeded = await this.#syncUsers.unneeded(assignment.account);
      // Nothing waits between reading the pins and the call, so a later user finds the tree missing.
      const unused = unneeded.filter((name) => !this.#pins.values().some((it) => it.name === name));
      const names = parts.flatMap(({ part }) => part ?? []);
      const input = { draft, parts: names, unused, nowMs: this.#clock.wallNow() };
      return checked(workOutputs.parts, await channel.call('takeSimilarTree', input));
    }).catch(failed);
    const missing = parts.filter(({ part = '' }) => !kept.parts.includes(part));
    const entriesMax = Math.max(0, taskLimits.syncEntriesMax - kept.entries);
    if (kept.parts.length === 0) return void (await this.#extract(user, draft, parts));
    await this.#extract(user, draft, missing, { entriesMax }).catch(failed);
    const isExact = await this.#use(assignment, ({ channel }) =>
      channel.call('hasIndependentParts', { draft }),
    );
    if (isExact !== true) failed();
  }

  directoriesTree(...[user, directories, blobOf]: Parameters<WorkFiles['directoriesTree']>) {
    return this.#tree(user, 'sync', canonicalJson(directories), async (draft) => {
      let entriesMax: number = taskLimits.syncEntriesMax;
      for (const {
        archives,
        source = '.',
        path,
        times: stored,
        packed_times: inline,
      } of directories) {
        const times = stored
          ? await readTimes(blobOf(stored))
          : inline && unpackTimes(Buffer.from(inline, 'base64'), 1);
        const parts = archives.map((archive, at) => ({
          blob: blobOf(archive),
          times: times ? times[at] : [],
        }));
        entriesMax = await this.#extract(user, draft, parts, {
          entriesMax,
          placement: { source, path },
        });
      }
    });
  }

  /** Resolves with the number of entries that the draft can still take. */
  async #extract(
    { assignment }: TreeUser,
    draft: string,
    archives: readonly Part[],
    options: { entriesMax: number; placement?: { source: string; path: string } } = {
      entriesMax: taskLimits.syncEntriesMax,
    },
  ): Promise<number> {
    using downloads = prefetch(archives.map(({ blob }) => blob));
    const nowMs = this.#clock.wallNow();
    let { entriesMax } = options;
    for (const [at, download] of downloads.paths.entries()) {
      const path = await download;
      const times = archives[at]?.times?.slice(0, entriesMax) ?? [];
      const part = archives[at]?.part;
      const entries = await this.#use(assignment, async (process) => {
        const input = {
          ...options,
          draft,
          entriesMax,
          nowMs,
          times,
          ...(part && { part }),
          descriptor: await send(process, path),
        };
        return checked(workOutputs.count, await process.channel.call('extract', input));
      });
      entriesMax = Math.max(0, entriesMax - entries);
    }
    return entriesMax;
  }

  inputTree(user: TreeUser, input: InputFile): Promise<string> {
    const attributes = attributesOf(input);
    return this.#tree(user, 'input', [input.sha256, attributes], async (draft) => {
      const cached = await input.fetch();
      await this.#use(user.assignment, async (process) => {
        const file = { ...attributes, descriptor: await send(process, cached) };
        await process.channel.call('placeInDraft', { draft, file });
      });
    });
  }

  /**
   * Finds or builds a tree of blobs. Its name includes the boot id, so it needs no flush: a tree that a
   * power cut has damaged is never used again. Without boot ids, it lasts as long as the daemon.
   */
  async #tree(
    user: TreeUser,
    kind: TreeKind,
    content: unknown,
    fill: (draft: string) => Promise<void>,
  ): Promise<string> {
    const name = this.#pin(user, await this.#treeName(kind, content));
    using _ = await this.#builds.take(`${name} ${user.assignment.account}`);
    const found = await this.#use(user.assignment, ({ channel }) =>
      channel.call('useTree', { name, nowMs: this.#clock.wallNow() }),
    );
    const isNew = checked(workOutputs.trees, found).length === 0;
    if (isNew) await this.#build(user, name, fill);
    if (kind === 'sync') this.#syncUsers.add(name, user.assignment, isNew);
    return name;
  }

  async #treeName(kind: TreeKind, content: unknown): Promise<string> {
    this.#bootId ??= readBootId().then((id) => (id === '-' ? randomUUID() : id));
    return `${kind}-${digestOf([await this.#bootId, content])}`;
  }

  async #build(user: TreeUser, name: string, fill: (draft: string) => Promise<void>) {
    // The build may outlast an attempt that is stopped.
    const { promise: ended, resolve: unpin } = Promise.withResolvers<void>();
    const draft = this.#pin({ ...user, ended }, `draft-${randomUUID()}`);
    try {
      await this.#use(user.assignment, ({ channel }) => channel.call('createDraft', { draft }));
      await fill(draft);
      await this.#use(user.assignment, ({ channel }) =>
        channel.call('commitDraft', { draft, name }),
      );
    } finally {
      unpin();
      this.#evictionDueMs = 0;
    }
  }

  #pin({ ended }: TreeUser, name: string): string {
    const pin = { name };
    this.#pins.add(pin);
    void ended.then(() => this.#pins.delete(pin));
    return name;
  }

  async findEnvironment(user: TreeUser, { identity, syncTree }: EnvironmentQuery) {
    const query = { identity: `env-${digestOf(identity)}`, ...(syncTree && { syncTree }) };
    const found = await this.#use(user.assignment, ({ channel }) =>
      channel.call('findEnvironment', { ...query, nowMs: this.#clock.wallNow() }),
    );
    const match = checked(workOutputs.environment, found);
    return match.name === undefined ? match : { name: this.#pin(user, match.name) };
  }

  async buildEnvironment(
    user: TreeUser,
    { identity, syncTree }: EnvironmentQuery,
    runSetup: () => Promise<void>,
  ): Promise<string> {
    const { assignment } = user;
    const name = this.#pin(user, `env-${digestOf(identity)}-${randomUUID()}`);
    // Stay a user of the process throughout, because it holds the record of opened files.
    const build = (draft: string) =>
      this.#use(assignment, async ({ channel }) => {
        await this.#inWork(assignment, (_, work) =>
          channel.call('watchSetup', { work, ...(syncTree && { syncTree }) }),
        );
        try {
          await runSetup();
          await this.#inWork(assignment, (_, work) =>
            channel.call('saveEnvironment', { work, draft }),
          );
        } finally {
          await channel.call('unwatchSetup', { work: nameOf(assignment) }).catch(() => {});
        }
      });
    await this.#build(user, name, build);
    return name;
  }

  async saveTree(user: TreeUser, name: string, record: string): Promise<void> {
    this.#pin(user, name);
    await this.#build(user, name, (draft) =>
      this.#inWork(user.assignment, ({ channel }, work) =>
        channel.call('saveWork', { work, draft, record }),
      ),
    );
  }

  async findSavedTree(work: WorkKey, prefix: string) {
    const found = await this.#use(work, ({ channel }) =>
      channel.call('findSavedTree', { prefix, nowMs: this.#clock.wallNow() }),
    );
    return checked(workOutputs.savedTrees, found)[0];
  }

  keepTrees(user: TreeUser, prefix: string): void {
    this.#pin(user, prefix);
  }

  async readSmallTree(work: WorkKey, name: string) {
    const found = await this.#use(work, ({ channel }) => channel.call('readSmallTree', { name }));
    return checked(workOutputs.smallFiles, found);
  }

  async takenPaths(work: WorkKey, trees: readonly string[], paths: readonly string[]) {
    const found = await this.#use(work, ({ channel }) =>
      channel.call('takenPaths', { trees, paths }),
    );
    return checked(workOutputs.texts, found);
  }

  async evictTrees(pressure: EvictionPressure): Promise<void> {
    if (pressure === 'none' && this.#clock.now() < this.#evictionDueMs) return;
    // Check again soon while attempts are running, because their trees do not count yet.
    this.#evictionDueMs = this.#clock.now() + evictionIntervalMs / (this.#pins.size > 0 ? 60 : 1);
    const keep = [...new Set([...this.#pins].map(({ name }) => name))];
    await this.#directories.evictTrees({ pressure, keep });
  }

  async placeInputs(key: WorkKey, inputs: readonly InputFile[]): Promise<void> {
    using downloads = prefetch(inputs);
    for (let start = 0; start < inputs.length; start += descriptorsPerCallMax) {
      const end = start + descriptorsPerCallMax;
      const cached = await Promise.all(downloads.paths.slice(start, end));
      await this.#inWork(key, async (process, work) => {
        const files = [];
        try {
          for (const [index, input] of inputs.slice(start, end).entries())
            files.push({
              ...attributesOf(input),
              descriptor: await send(process, cached[index] ?? ''),
            });
        } finally {
          // Make the call even after a failure, because it closes the descriptors that were sent.
          await process.channel.call('place', { work, files });
        }
      });
    }
  }

  async placeEntries(key: WorkKey, entries: readonly LayoutEntry[]): Promise<void> {
    await this.#inWork(key, ({ channel }, work) => channel.call('placeEntries', { work, entries }));
  }

  async placeStream(key: WorkKey, path: string, body: Readable, mode: number): Promise<void> {
    // Reading the body later reports an error that occurs meanwhile.
    body.on('error', () => {});
    // A call with a body cannot be repeated, so make sure that the directory is lent.
    await this.#inWork(key, ({ channel }, work) => channel.call('place', { work, files: [] }));
    const input = { work: nameOf(key), path, mode, body };
    await this.#use(key, ({ channel }) => channel.call('placeStream', input));
  }

  async copyTrees(
    key: WorkKey,
    trees: readonly string[],
    above: readonly string[] = [],
    keepsTimes = false,
  ) {
    if (trees.length === 0) return;
    const input = { trees, above, keepsTimes, nowMs: this.#clock.wallNow() };
    await this.#inWork(key, ({ channel }, work) => channel.call('copyTrees', { ...input, work }));
  }

  async reuseCopy(key: WorkKey, trees: readonly string[]): Promise<void> {
    if (!(await this.#use(key, async ({ started }) => started.keepsCopies)))
      return await this.copyTrees(key, trees, [], true);
    const input = { trees, nowMs: this.#clock.wallNow() };
    await this.#inWork(key, ({ channel }, work) => channel.call('reuseCopy', { ...input, work }));
  }

  async placeLayout(key: WorkKey, layout: TreeLayout): Promise<void> {
    await this.#inWork(key, ({ channel }, work) =>
      channel.call('placeLayout', { ...layout, work }),
    );
  }

  collect(key: WorkKey, globs: readonly string[]): Promise<readonly ProducedFile[]> {
    return this.#collect(key, { globs });
  }

  async collectTree(key: ExitedWork, globs: readonly string[]) {
    const extractedTrees = await this.#extractedTrees(key);
    const query = { globs, isTree: true, extractedTrees, startedAt: key.startedAt };
    return await this.#markAltered(key, await this.#collect(key, query));
  }

  async collectChanges(key: ExitedWork, skipped: readonly string[]) {
    const extractedTrees = await this.#extractedTrees(key);
    const names = key.spec.inputs?.map(({ path }) => path.split('/', 1).join());
    const query = {
      skipped,
      listed: [...new Set(names)],
      extractedTrees,
      hasEnvironment: key.spec.setup !== undefined,
      startedAt: key.startedAt,
    };
    const found = await this.#inWork(key, (process, work) =>
      process.channel.call('collectChanges', { ...query, work, aliases: aliasesOf(process, work) }),
    );
    return await this.#markAltered(key, checked(workOutputs.files, found));
  }

  async #markAltered(
    key: ExitedWork,
    files: readonly ProducedFile[],
  ): Promise<readonly ProducedFile[]> {
    const inputs = lookalikeInputs(specWithReceived(key), files);
    if (inputs.length === 0) return files;
    const found = await this.#inWork(key, ({ channel }, work) =>
      channel.call('alteredInputs', { work, inputs, startedAt: key.startedAt }),
    );
    const altered = new Set(checked(workOutputs.texts, found));
    return files.map((file) => (altered.has(file.path) ? { ...file, isAltered: true } : file));
  }

  async compareSnapshot(key: ExitedWork, listed: readonly Original[]) {
    const extractedTrees = await this.#extractedTrees(key);
    const found = await this.#inWork(key, ({ channel }, work) =>
      channel.call('compareSnapshot', { work, extractedTrees, listed, startedAt: key.startedAt }),
    );
    return checked(workOutputs.originals, found);
  }

  /** The trees of the synced files and the input directories. */
  #extractedTrees(work: WorkWithInputs): Promise<readonly string[]> {
    const { sync, input_directories: directories = [] } = specWithReceived(work);
    return Promise.all([
      ...(sync ? [this.#treeName('sync', syncContentOf(sync.archives, sync.times))] : []),
      ...(directories.length > 0 ? [this.#treeName('sync', canonicalJson(directories))] : []),
    ]);
  }

  async #collect(
    key: WorkKey,
    query: {
      globs: readonly string[];
      createdAt?: number;
      startedAt?: number;
      extractedTrees?: readonly string[];
      isTree?: boolean;
      skipsEnvironment?: boolean;
    },
  ) {
    const found = await this.#inWork(key, (process, work) =>
      process.channel.call('collect', { ...query, work, aliases: aliasesOf(process, work) }),
    );
    return checked(workOutputs.files, found);
  }

  async missing(key: WorkKey, globs: readonly string[], paths: readonly string[]) {
    const found = await this.#inWork(key, (process, work) =>
      process.channel.call('missing', { globs, paths, work, aliases: aliasesOf(process, work) }),
    );
    return checked(workOutputs.texts, found);
  }

  stream(key: WorkKey, listed: readonly ProducedFile[], isPacked: boolean): FileStream {
    const open = async (files: readonly ProducedFile[]) => {
      const [first] = files;
      const isOfItem = first?.isOfItem && files.length === 1;
      const fd = isOfItem ? await this.#directories.openItemFile(key, first.source) : undefined;
      if (fd !== undefined) return [descriptor(fd)];
      return await this.#inWork(key, ({ channel, descriptors }, work) =>
        receiveDescriptors(descriptors, () => channel.call('open', { work, files })),
      );
    };
    return streamOf({ open }, listed, isPacked);
  }

  async explainStartFailure(assignment: Assignment, failed: FailedStart) {
    const { exitCode } = failed;
    if (!isStartFailure(exitCode)) return undefined;
    // Without inputs, the only file that can be the cause is a script that the command wrote and then ran.
    const mayHaveWrittenScript = !failed.neverRan && exitCode === notFound;
    if (!startsWithFiles(assignment.spec) && !mayHaveWrittenScript)
      return await explainStartFailure(failed, async () => undefined);
    const found = await this.#inWork(assignment, ({ channel }, work) =>
      channel.call('explain', { ...failed, exitCode, work }),
    );
    return checked(workOutputs.texts, found)[0];
  }

  async retainedFiles(key: AttemptKey, path: string, isPattern: boolean): Promise<RetainedFiles> {
    const { assignment: work, createdAt } = await this.#directories.findRetained(key);
    const { inputs = [] } = specWithReceived(work);
    const extractedTrees = await this.#extractedTrees(work);
    const startedAt = createdAt * 1000;
    const found = await this.#collect(work, {
      globs: [isPattern ? path : exactPattern(path)],
      isTree: isPattern,
      skipsEnvironment: isPattern && path === '*' && work.spec.setup !== undefined,
      // Skip synced files that the task did not change, because downloading them would overwrite the
      // user's later edits.
      ...(isPattern && { createdAt, startedAt, extractedTrees }),
    });
    const selected = isPattern
      ? withoutInputs(await this.#markAltered({ ...work, startedAt }, found), inputs, path)
      : found.filter((file) => file.path === path);
    const files = selected.filter(({ problem, omission }) => (problem ?? omission) === undefined);
    const describe = (kind: 'problem' | 'omission') =>
      omissionsOf(selected.flatMap((file) => (file[kind] ? `${file.path} (${file[kind]})` : [])))
        .omitted;
    const unreadable = describe('problem');
    const omitted = describe('omission');
    if (files.some(({ directory }) => !directory))
      return { work, files, ...(unreadable && { unreadable }), ...(omitted && { omitted }) };
    const [hint] = await this.missing(work, [path], []);
    throw new MusterError('NOT_FOUND', 'the task did not produce this file', {
      details: unreadable ?? omitted ?? hint ?? path,
    });
  }

  openSnapshot(directory: string, query: SnapshotQuery): Promise<Snapshot> {
    return this.#snapshots.open(directory, query);
  }

  readSnapshot(id: number, index: number | null): FileStream {
    return this.#snapshots.read(id, index);
  }

  closeSnapshot(id: number): void {
    this.#snapshots.close(id);
  }

  #use<Result>({ account = '' }: WorkKey, call: (process: FileProcess) => Promise<Result>) {
    return this.#processes.use(account, call);
  }

  #inWork<Result>(key: WorkKey, call: (process: FileProcess, work: string) => Promise<Result>) {
    return this.#use(key, async (process) => {
      try {
        return await call(process, nameOf(key));
      } catch (error) {
        if (!hasReason(error, 'work_not_lent')) throw error;
        await this.#directories.lendWork(key);
        return await call(process, nameOf(key));
      }
    });
  }
}

type Hashed = Pick<Blob, 'sha256'>;

function syncContentOf(archives: readonly Hashed[], times: Hashed | undefined) {
  return [archives.map(({ sha256 }) => sha256), times?.sha256];
}

async function readTimes(blob: Blob) {
  const packed = await buffer(createReadStream(await blob.fetch(), { end: packedTimesBytesMax }));
  return unpackTimes(packed, taskLimits.syncArchivesMax);
}

function attributesOf({ path, mode, modifiedAt }: InputFile) {
  return { path, mode, ...(modifiedAt !== undefined && { modifiedAt }) };
}

/** The paths of a working directory in a sandbox, and on the host while its task was running. */
function aliasesOf({ started }: FileProcess, work: string): readonly string[] {
  return [...started.activeDirectories.map((active) => `${active}/${work}/work`), '/work'];
}

/** Downloads blobs in order, a few at a time. Disposing of the result cancels those that have not started. */
function prefetch(blobs: readonly Blob[]): Disposable & { paths: readonly Promise<string>[] } {
  const slots = new Slots(downloadsMax);
  let isCancelled = false;
  const paths = blobs.map(async (blob) => {
    using _ = await slots.take();
    return isCancelled ? '' : await blob.fetch();
  });
  // A failure is reported when the blob is needed.
  for (const path of paths) path.catch(() => {});
  return { paths, [Symbol.dispose]: () => void (isCancelled = true) };
}

/** Opens a file of the blob cache for the process, and resolves with the number of its descriptor. */
async function send({ channel, descriptors }: FileProcess, path: string): Promise<number> {
  using unsent = new DisposableStack();
  const file = unsent.use(descriptor(openSync(path, 'r')));
  for (let tries = 0; tries < sendTriesMax; tries++) {
    const number = descriptors.send(file);
    if (number !== undefined) {
      unsent.move();
      return number;
    }
    await channel.call('ping', {});
  }
  throw tooManyFiles();
}
