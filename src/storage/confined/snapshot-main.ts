/** The process of one snapshot. It opens the files, confines itself, and then reads them. */
import { fstatSync, readSync } from 'node:fs';
import { Readable } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { dispatchTo } from '../../lib/rpc/operations.ts';
import { confinement, serveConfined } from '../../lib/system/confine.ts';
import { type HeldFiles, holdFiles, versionOf } from '../hold-files.ts';
import type { SnapshotQuery } from '../ports/attempt-directories.ts';
import { snapshotProtocol } from '../work-protocol.ts';
import { archiveOf, chunkBytes } from './file-content.ts';

// The parent process wrote this argument.
const query = JSON.parse(process.argv.at(-2) ?? '') as SnapshotQuery;

function hold(): HeldFiles | MusterError {
  try {
    using work = Directory.open(`/proc/self/fd/${confinement.directoryFd}`);
    return holdFiles(work, query);
  } catch (error) {
    return toMusterError(error);
  }
}

/** Yields the bytes that the file had when it was opened, or throws. */
async function* contentOf({ fd, path, sizeBytes, version }: HeldFiles['files'][number]) {
  const changed = () => new MusterError('CONFLICT', `${path} changed while it was being read`);
  for (let position = 0; position < sizeBytes; ) {
    const buffer = Buffer.allocUnsafe(Math.min(sizeBytes - position, chunkBytes));
    const count = readSync(fd, buffer, 0, buffer.length, position);
    if (count === 0) throw changed();
    position += count;
    yield buffer.subarray(0, count);
  }
  if (query.isCheckpoint && versionOf(fstatSync(fd)) !== version) throw changed();
}

const held = hold();
serveConfined(() =>
  dispatchTo(snapshotProtocol, {
    list() {
      if (held instanceof MusterError) throw held;
      return { ...held, files: held.files.map(({ fd: _fd, ...file }) => file) };
    },
    read({ index }) {
      if (held instanceof MusterError) throw held;
      const file = index === null ? undefined : held.files[index];
      const chunks = file ? contentOf(file) : archiveOf(held.files, contentOf);
      return { body: Readable.from(chunks, { objectMode: false }) };
    },
  }),
);
