/** The confined process for one attempt's working directory. work-processes.ts starts it. */
import { Readable } from 'node:stream';
import { Directory } from '../../../lib/linux/directory.ts';
import { dispatchTo } from '../../../lib/rpc/operations.ts';
import { confinement, serveConfined } from '../../../lib/system/confine.ts';
import { explainStartFailure, headBytes } from '../failed-start.ts';
import { workProtocol } from '../work-protocol.ts';
import { collectFiles, missingOutputs } from './collect-files.ts';
import { archiveChunks, placeFile, plainChunks, readHead } from './file-content.ts';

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

await takeOwnership(confinement);
serveConfined((root) =>
  dispatchTo(workProtocol, {
    place: ({ path, mode, body }) => placeFile(root, path, body, mode),
    collect: ({ aliases, globs }) => collectFiles({ root, aliases }, globs),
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
