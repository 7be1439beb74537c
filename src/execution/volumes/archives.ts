/** Writes and extracts tar archives in a job's sandbox. */
import { MusterError } from '../../lib/errors.ts';
import { type JobStreams, runSandboxed } from './job-sandbox.ts';
import { snapshotPaths } from './model/jobs.ts';

const tarOptions = [
  '--numeric-owner',
  '--acls',
  '--xattrs',
  '--xattrs-include=*',
  '--xattrs-exclude=security.selinux',
];
/** The messages of tar about files that a workload changes while they are read. */
const changedFile = /(changed as|removed before) we read it$|File shrank by|socket ignored$/;
/** Its messages about devices, which no job may create, and about metadata that the node cannot store. */
const omittedFile =
  /Cannot acl_|(mknod|xattr|lchown|acl_).*(not permitted|not supported|invalid argument)$|^tar: Exiting/i;
/**
 * The two blocks of zeros that end a tar archive. tar itself accepts an archive that is cut off between
 * files.
 */
const tarEndBytes = 1024;

/** Makes the size of the files at `snapshotPaths.directory` the total of the job's progress. */
export function estimateSize(mounts: readonly string[], { meter }: JobStreams): void {
  const command = ['du', '-sb', snapshotPaths.directory] as const;
  meter?.estimateTotal((streams) => runSandboxed({ command, mounts }, streams));
}

/** Outputs the files that `mounts` put at `snapshotPaths.directory`. */
export function pack(mounts: readonly string[], streams: JobStreams): Promise<void> {
  estimateSize(mounts, streams);
  const command = ['tar', '-cS', ...tarOptions, '-C', snapshotPaths.directory, '.'] as const;
  return runSandboxed(
    { command, mounts, tolerated: { status: 1, lines: changedFile } },
    { ...streams, input: undefined },
  );
}

/** Extracts the input into a trusted directory. Rejects if the archive is incomplete. */
export function unpack(directory: string, { input, warn, signal }: JobStreams): Promise<void> {
  let tail = Buffer.alloc(0);
  async function* checked() {
    for await (const chunk of input ?? []) {
      tail = Buffer.concat([tail, chunk.subarray(-tarEndBytes)]).subarray(-tarEndBytes);
      yield chunk;
    }
    if (!tail.equals(Buffer.alloc(tarEndBytes)))
      throw new MusterError('INVALID_ARGUMENT', 'the input is not a complete tar archive');
  }
  const owners = process.getuid?.() === 0 ? ['--same-owner'] : [];
  if (owners.length === 0) warn?.('the node does not run as root, so its user owns all files');
  const options = [...tarOptions, ...owners, '--same-permissions', '--warning=no-timestamp'];
  return runSandboxed(
    {
      command: ['tar', '--extract', ...options, '-C', snapshotPaths.directory],
      mounts: ['--bind', directory, snapshotPaths.directory],
      setsOwners: true,
      tolerated: { status: 2, lines: omittedFile },
    },
    { input: checked(), warn, signal },
  );
}
