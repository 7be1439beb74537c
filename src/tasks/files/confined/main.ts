/** The confined process for one attempt's working directory. work-processes.ts starts it. */
import { lstatSync } from 'node:fs';
import { Readable } from 'node:stream';
import { localPath } from '../../../lib/byte-names.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { dispatchTo } from '../../../lib/rpc/operations.ts';
import { confinement, serveConfined } from '../../../lib/system/confine.ts';
import { loadTarParser } from '../../../lib/tar-reader.ts';
import { explainStartFailure, headBytes } from '../failed-start.ts';
import { workProtocol } from '../work-protocol.ts';
import { collectFiles, missingOutputs } from './collect-files.ts';
import { extractArchive } from './extract-archive.ts';
import { archiveChunks, placeFile, plainChunks, readHead } from './file-content.ts';
import { listPaths, packEnvironment } from './pack-environment.ts';
import { placeLayout } from './place-layout.ts';

/**
 * Gives the task's files to the user that this process is about to become. Files of other users, which
 * a task can add as hard links, keep their owner and are never collected. This runs here instead of in
 * the parent, so that a huge tree can exhaust only this process.
 */
async function takeOwnership({ directoryFd, uid }: typeof confinement): Promise<void> {
  if (uid === undefined) return;
  using work = Directory.open(`/proc/self/fd/${directoryFd}`);
  const owner = work.stat()?.uid;
  if (owner !== undefined && owner !== uid) await work.chownTree('', uid, owner);
}

await Promise.all([takeOwnership(confinement), loadTarParser()]);
serveConfined((root) =>
  dispatchTo(workProtocol, {
    place: ({ path, mode, body }) => placeFile(root, path, body, mode),
    placeLayout: (layout) => placeLayout(root, layout),
    extract: ({ body, ...options }) => extractArchive(root, body, options),
    list: () => ({ body: Readable.from(listPaths(root), { objectMode: false }) }),
    async packSetup({ body }) {
      const { chunks, ...facts } = await packEnvironment(root, body);
      return { ...facts, body: Readable.from(chunks, { objectMode: false }) };
    },
    async collect({ aliases, globs, exceptModifiedAt }) {
      const files = await collectFiles({ root, aliases }, globs);
      if (exceptModifiedAt === undefined) return files;
      return files.filter(({ source }) => {
        const stats = lstatSync(localPath(root, source), { throwIfNoEntry: false });
        return stats?.mtimeMs !== exceptModifiedAt * 1000;
      });
    },
    missing: ({ aliases, globs, paths }) => missingOutputs({ root, aliases }, globs, paths),
    async explain(failed) {
      const explanation = await explainStartFailure(failed, (path) =>
        readHead(root, path, headBytes),
      );
      return explanation === undefined ? [] : [explanation];
    },
    read({ files, isPacked }) {
      const chunks = (isPacked ? archiveChunks : plainChunks)(root, files);
      return { body: Readable.from(chunks, { objectMode: false }) };
    },
  }),
);
