/** The operations of an account's file process. */

import { existsSync, lstatSync } from 'node:fs';
import { MusterError } from '../../../lib/errors.ts';
import { type Descriptors } from '../../../lib/rpc/descriptor-channel.ts';
import { type Dispatch, dispatchTo } from '../../../lib/rpc/operations.ts';
import { tooManyFiles } from '../../../lib/system/descriptor-passing.ts';
import { explainStartFailure, headBytes } from '../failed-start.ts';
import { isTreeOfKind, syncTimeOf } from '../model/trees.ts';
import type { ProducedFile } from '../ports/work-files.ts';
import { workProtocol } from '../work-protocol.ts';
import { collectChanges } from './collect-changes.ts';
import { collectFiles, collectTree, missingOutputs } from './collect-files.ts';
import { compareSnapshot } from './compare-snapshot.ts';
import { environmentRoots, findEnvironment, SetupWatch } from './environments.ts';
import { extractArchive } from './extract-archive.ts';
import { chunksOf, openOutput, placeCopy, placeFile, readHead } from './file-content.ts';
import { placeEntries, placeLayout } from './place-layout.ts';
import { findSavedTree, saveWork } from './saved-trees.ts';
import { readSmallTree } from './small-tree.ts';
import { hasIndependentParts, type PartEntry, savePart, takeSimilarTree } from './tree-parts.ts';
import { copyTree, isAsInTree, isTaken, isUntouchedDirectory, TreeCache } from './trees.ts';
import {
  type AttemptTimes,
  alteredInputs,
  isRewrittenAsInTree,
  unchangedTest,
} from './unchanged-files.ts';
import { WorkCopies } from './work-copies.ts';

/** @param root The account's directory, with a final slash. */
export function workOperations(root: string, descriptors: Descriptors): Dispatch {
  const cache = new TreeCache(`${root}trees/`);
  const copies = new WorkCopies(cache);
  const watches = new Map<string, SetupWatch>();
  /** Returns the path of a lent working directory, with a final slash. */
  const lent = (work: string) => {
    const path = `${root}work/${work}`;
    const found = lstatSync(path, { throwIfNoEntry: false });
    // The mount point of a view belongs to root, and is all that remains of the view after a reboot.
    if (found?.isDirectory() && found.uid === (process.getuid?.() ?? found.uid)) return `${path}/`;
    throw new MusterError(
      'NOT_FOUND',
      'the working directory is not available to the file process',
      { reason: { code: 'work_not_lent' } },
    );
  };
  /** Compares the entries of a working directory with those of the trees from which it was filled. */
  const comparisonOf = (directory: string, names: readonly string[], times: AttemptTimes) => {
    const trees = names.map((name) => `${cache.root}${name}/files`);
    return {
      isSynced: anyOf(trees.map((tree) => unchangedTest(directory, tree, times))),
      isRewritten: anyOf(trees.map((tree) => (path) => isRewrittenAsInTree(directory, path, tree))),
    };
  };
  return dispatchTo(workProtocol, {
    ping: () => descriptors.receive(),

    useTree: ({ name, nowMs }) => (cache.use(name, nowMs) ? [name] : []),
    createDraft: ({ draft }) => cache.createDraft(draft),
    async extract({ draft, descriptor, entriesMax, nowMs, times, placement, part }) {
      using archive = descriptors.take(descriptor);
      const options = { entriesMax, times, placement, modifiedAt: syncTimeOf(nowMs) };
      const entries: PartEntry[] = [];
      const count = await extractArchive(
        cache.filesOf(draft),
        (start, end) => chunksOf(archive.fd, start, end),
        { ...options, ...(part && { onEntry: (...entry) => entries.push(entry) }) },
      );
      if (part) savePart(cache, draft, part, entries);
      return count;
    },
    takeSimilarTree: ({ draft, parts, ...options }) =>
      takeSimilarTree(cache, draft, new Set(parts), options),
    hasIndependentParts: ({ draft }) => hasIndependentParts(cache, draft),
    async placeInDraft({ draft, file: { path, mode, descriptor, modifiedAt } }) {
      using blob = descriptors.take(descriptor);
      await placeCopy(cache.filesOf(draft), path, blob.fd, mode, modifiedAt);
    },
    commitDraft: ({ draft, name }) => cache.commit(draft, name),
    readSmallTree: ({ name }) => readSmallTree(cache.filesOf(name)),
    takenPaths: ({ trees, paths }) =>
      paths.filter((path) => trees.some((name) => isTaken(cache.filesOf(name), path))),

    findEnvironment: ({ identity, syncTree, nowMs }) =>
      findEnvironment(cache, identity, syncTree, nowMs),
    async watchSetup({ work, syncTree }) {
      const watch = await SetupWatch.start(lent(work), syncTree && cache.filesOf(syncTree));
      watches.get(work)?.stop();
      watches.set(work, watch);
    },
    unwatchSetup({ work }) {
      watches.get(work)?.stop();
      watches.delete(work);
    },
    async saveEnvironment({ work, draft }) {
      const watch = watches.get(work);
      if (!watch) throw new MusterError('UNAVAILABLE', 'the setup command was not being watched');
      await watch.save(lent(work), cache, draft);
    },

    saveWork: ({ work, draft, record }) => saveWork(lent(work), cache, draft, record),
    findSavedTree: ({ prefix, nowMs }) => findSavedTree(cache, prefix, nowMs),

    async place({ work, files }) {
      using held = new DisposableStack();
      const taken = files.map((file) => ({
        ...file,
        ...held.use(descriptors.take(file.descriptor)),
      }));
      const directory = lent(work);
      for (const { path, fd, mode, modifiedAt } of taken)
        await placeCopy(directory, path, fd, mode, modifiedAt);
    },
    placeEntries: ({ work, entries }) => placeEntries(lent(work), entries),
    placeStream: ({ work, path, mode, body }) => placeFile(lent(work), path, body, mode),
    async copyTrees({ work, trees, above, nowMs, keepsTimes }) {
      const directory = lent(work);
      for (const name of trees) {
        const times = !keepsTimes &&
          isTreeOfKind(name, 'sync') && { modifiedAt: syncTimeOf(nowMs) };
        await copyTree(cache.filesOf(name), directory, {
          above: above.map((tree) => cache.filesOf(tree)),
          ...times,
        });
      }
    },
    reuseCopy: ({ work, trees, nowMs }) => copies.fill(work, lent(work), trees, nowMs),
    placeLayout: ({ work, ...layout }) => placeLayout(lent(work), layout),

    async collect({
      work,
      aliases,
      globs,
      createdAt,
      startedAt = 0,
      extractedTrees = [],
      isTree,
      skipsEnvironment,
    }) {
      const directory = lent(work);
      const files = await (isTree ? collectTree : collectFiles)(
        { root: directory, aliases },
        globs,
      );
      const environments = skipsEnvironment ? environmentRoots(cache) : [];
      const times = { startedAt, createdAt };
      const { isSynced, isRewritten } = comparisonOf(directory, extractedTrees, times);
      const found: ProducedFile[] = [];
      for (const file of files) {
        const { path, source } = file;
        if (environments.some((tree) => isAsInTree(directory, source, tree))) continue;
        if (!(await isSynced(source)) && !(await isRewritten(source))) found.push(file);
        // Behind a link, the content is unchanged, but it is new at this path.
        else if (createdAt === undefined) found.push({ ...file, isUnchanged: path === source });
      }
      return found;
    },
    async collectChanges({
      work,
      aliases,
      skipped,
      listed,
      extractedTrees,
      hasEnvironment,
      startedAt,
    }) {
      const directory = lent(work);
      const environments = hasEnvironment ? environmentRoots(cache) : [];
      const { isSynced, isRewritten } = comparisonOf(directory, extractedTrees, { startedAt });
      const isAsCopied = await copies.untouchedTest(work, directory);
      const isPlaced = async (path: string) =>
        isAsCopied(path) ||
        (await isSynced(path)) ||
        environments.some((tree) => isAsInTree(directory, path, tree));
      const isSent = (name: string) =>
        listed.includes(name) ||
        extractedTrees.some((tree) => isTaken(`${cache.root}${tree}/files`, name));
      const isUntouched = (path: string) =>
        isAsCopied(path) ||
        extractedTrees.some((tree) =>
          isUntouchedDirectory(directory, path, `${cache.root}${tree}/files`),
        );
      const tests = { isPlaced, isSent, isUntouched };
      const files = await collectChanges({ root: directory, aliases }, new Set(skipped), tests);
      // The client needs the new time of such a file.
      return await Array.fromAsync(files, async (file) =>
        (await isRewritten(file.source)) ? { ...file, isUnchanged: true } : file,
      );
    },
    alteredInputs: ({ work, inputs, startedAt }) => alteredInputs(lent(work), inputs, startedAt),
    compareSnapshot: async ({ work, extractedTrees, listed, startedAt }) =>
      compareSnapshot(
        lent(work),
        // After a reboot, a tree is gone. Its files then count as never sent, which loses nothing.
        extractedTrees.map((tree) => `${cache.root}${tree}/files/`).filter((it) => existsSync(it)),
        listed,
        { startedAt, isAsCopied: await copies.untouchedTest(work, lent(work)) },
      ),
    missing: ({ work, aliases, globs, paths }) =>
      missingOutputs({ root: lent(work), aliases }, globs, paths),
    async explain({ work, ...failed }) {
      const directory = lent(work);
      const read = async (path: string) => readHead(directory, path, headBytes);
      const explanation = await explainStartFailure(failed, read);
      return explanation === undefined ? [] : [explanation];
    },
    open({ work, files }) {
      const directory = lent(work);
      using opened = new DisposableStack();
      // Open all files before sending any, so that a failure leaves none with the daemon.
      const outputs = files.map((file) => opened.use(openOutput(directory, file)));
      opened.move();
      const numbers = outputs.map((file) => descriptors.send(file) ?? file[Symbol.dispose]());
      if (numbers.includes(undefined)) throw tooManyFiles();
      return numbers;
    },
  });
}

type PathTest = (path: string) => Promise<boolean>;

function anyOf(tests: readonly PathTest[]): PathTest {
  return async (path) => {
    for (const passes of tests) if (await passes(path)) return true;
    return false;
  };
}
