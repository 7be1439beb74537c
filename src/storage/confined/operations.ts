/** The operations on the content of one attempt's working directory. */
import { lstatSync } from 'node:fs';
import { Readable } from 'node:stream';
import { localPath } from '../../lib/byte-names.ts';
import { type Dispatch, dispatchTo } from '../../lib/rpc/operations.ts';
import { explainStartFailure, headBytes } from '../failed-start.ts';
import { workProtocol } from '../work-protocol.ts';
import { collectFiles, missingOutputs } from './collect-files.ts';
import { extractArchive } from './extract-archive.ts';
import { archiveChunks, placeFile, plainChunks, readHead } from './file-content.ts';
import { listPaths, packEnvironment } from './pack-environment.ts';
import { placeLayout } from './place-layout.ts';

export function workOperations(root: string): Dispatch {
  return dispatchTo(workProtocol, {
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
  });
}
