/**
 * Handler for `muster cp`, whose paths follow the rules of `docker cp`. Files move through a command in the
 * task, so the copy has exactly the task's view of its files. In a share, the mount limits every user
 * of a container to the identity of the work.
 */

import { once } from 'node:events';
import { createReadStream, existsSync } from 'node:fs';
import { lstat, mkdir, mkdtemp, readdir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join, posix, resolve } from 'node:path';
import { PassThrough } from 'node:stream';
import { fileError } from '../../client/errors.ts';
import type { ExecOptions } from '../../client/terminal-client.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { exactPattern } from '../../lib/glob.ts';
import { isWindows } from '../../lib/operating-system.ts';
import { printable } from '../../lib/printable.ts';
import { startProgram } from '../../lib/system/programs.ts';
import type { Cli } from '../cli.ts';
import { fetchFromTask } from '../tasks/fetch.ts';
import { Downloads } from '../tasks/outputs.ts';
import { type CopyTarget, type RemotePath, withCopyTarget } from './copy-target.ts';
import { splitDestination } from './destination.ts';
import { extractArchive, mergeInto, removeTree } from './local-tree.ts';

/** The status with which the scripts report a missing path. */
const missingStatus = 66;
/** The status for a failure that permissions can cause, and after which the script can safely run again. */
const deniedStatus = 77;
const errorBytesMax = 4096;
/** Two of tar's default records, which include the blocks that end an archive. */
const archiveEndBytes = 20 << 10;

/** Keeps the statuses of missing programs and of signals. */
const orDenied = `|| exit $(($? < 126 ? ${deniedStatus} : $?))`;

/** Archives the directory `$1` as `.`, or the file `$1` under its name. */
const sendScript = `[ -e "$1" ] || exit ${missingStatus}
if [ -d "$1" ]; then cd "$1" && tar -cf - .; else cd "\${1%/*}/" && tar -chf - "./\${1##*/}"; fi ${orDenied}`;

/** Extracts into `$1/$2` if `$1` is a directory, and otherwise into the new directory `$1`. */
const receiveDirectoryScript = `to=$1; [ -d "$to" ] && to=$to/$2
if [ -d "$to" ]; then cd "$to" && tar -xpof - ${orDenied}; exit; fi
mkdir "$to" ${orDenied}
cd "$to" && exec tar -xpof -`;

/**
 * Receives the file `$2` with the mode `$3` and the time `$4`. An existing file changes only after all data
 * has arrived. It is overwritten instead of replaced, because it may be a mount point or have another owner.
 * After a hangup, neither a second SIGHUP nor the closed stderr may interrupt the cleanup.
 */
const receiveFileScript = `to=$1; [ -d "$to" ] && to=$to/$2
[ -d "\${to%/*}/" ] || exit ${missingStatus}
part=\${to%/*}/.muster-cp-$$; [ -w "\${to%/*}/" ] || part=\${TMPDIR:-/tmp}/.muster-cp-$$
trap 'rm -f "$part"' EXIT; trap 'trap "" HUP; exit 129' HUP; trap '' PIPE
(umask 77; set -C; cat >"$part") ${orDenied}
if [ -e "$to" ]; then cat "$part" >"$to"; else mv "$part" "$to"; fi ${orDenied}
[ -f "$to" ] && [ -O "$to" ] || exit 0
chmod "$3" "$to" && TZ=UTC0 touch -m -t "$4" "$to"`;

function parseRemote(text: string): RemotePath | undefined {
  const [, name, path = ''] = /^([^./:][^:]*):(.*)$/s.exec(text) ?? [];
  if (name === undefined || (isWindows && name.length === 1)) return undefined;
  return { ...splitDestination(name), path: path.startsWith('/') ? path : `./${path || '.'}` };
}

/** The name that the source gets inside an existing directory. `DIRECTORY/.` stands for its content. */
function nameOf(source: string): string {
  const name = basename(source);
  return name === '' || name === '..' ? '.' : name;
}

export async function copy(cli: Cli, paths: readonly string[]): Promise<void> {
  const last = paths.at(-1) ?? '';
  // Several sources need an existing directory, or each would overwrite the previous one.
  const destination = paths.length > 2 ? last.replace(/[^:]$/, '$&/.') : last;
  for (const source of paths.slice(0, -1)) await copyOne(cli, source, destination);
}

async function copyOne(cli: Cli, source: string, destination: string): Promise<void> {
  const from = parseRemote(source);
  const to = parseRemote(destination);
  if ([source, destination].some((path) => path === '-' || path === '')) {
    throw new MusterError('INVALID_ARGUMENT', 'the source and the destination must be paths', {
      suggestion: 'for a stream, use: muster exec NAME -- tar -cf - PATH',
    });
  }
  if (from && !to)
    return await withCopyTarget(cli, from, 'all', (target) =>
      withRootIfDenied(target, (as) => download(cli, as, from.path, destination)),
    );
  if (to && !from)
    return await withCopyTarget(cli, to, 'active', (target) =>
      upload(cli, source, target, to.path),
    );
  throw new MusterError(
    'INVALID_ARGUMENT',
    'exactly one of the paths must have the form NAME:PATH',
    {
      suggestion: 'start a local path that contains a colon with ./',
    },
  );
}

/** The failure of a script for lack of permission. A path in a closed directory appears to be missing. */
class AccessError extends MusterError {}

/**
 * Copies as the container's user, so that the program can use new files. If that user has no access, this
 * repeats the copy as the container's root, which `docker cp` always uses.
 */
async function withRootIfDenied(
  own: CopyTarget,
  transfer: (as: CopyTarget) => Promise<void>,
): Promise<void> {
  try {
    await transfer(own);
  } catch (error) {
    if (!(error instanceof AccessError) || !own.asRoot) throw error;
    await transfer({ ...own, target: own.asRoot }).catch((second: unknown) => {
      // Some containers have only one user.
      throw ['UNSATISFIABLE', 'PERMISSION_DENIED'].includes(toMusterError(second).code)
        ? error
        : second;
    });
  }
}

async function upload(cli: Cli, source: string, target: CopyTarget, path: string): Promise<void> {
  const stats = await stat(source).catch((error: unknown) => {
    throw fileError(error, source);
  });
  const state = target.task?.state ?? 'running';
  if (state !== 'running')
    throw new MusterError('CONFLICT', `cannot copy into the task: it is ${state}`);
  if (stats.isDirectory()) {
    const script = [receiveDirectoryScript, path, nameOf(source)];
    return await withRootIfDenied(target, (as) =>
      runScript(cli, as, script, { stdin: archiveOf(source) }),
    );
  }
  const mode = (stats.mode & 0o777).toString(8);
  const time = stats.mtime
    .toISOString()
    .replace(/\D/g, '')
    .replace(/(..)...$/, '.$1');
  const script = [receiveFileScript, path, nameOf(source), mode, time];
  const send = (as: CopyTarget) => runScript(cli, as, script, { stdin: contentOf(source) });
  // A pipe can be read only once.
  await (stats.isFile() ? withRootIfDenied(target, send) : send(target));
}

async function* contentOf(path: string): AsyncGenerator<Buffer> {
  try {
    // A stream without an encoding yields buffers.
    yield* createReadStream(path) as AsyncIterable<Buffer>;
  } catch (error) {
    throw fileError(error, path);
  }
}

/** Fails unless the archive is complete. */
async function* archiveOf(directory: string): AsyncGenerator<Buffer> {
  // Without an entry for `.`, a directory that only receives the content keeps its mode.
  const content = nameOf(directory) === '.' ? await readdir(directory, 'latin1') : [''];
  const tar = startProgram('tar', ['-cf', '-', '-C', directory, '--null', '-T', '-'], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const closed = once(tar, 'close').catch(() => {});
  tar.stdin.on('error', () => {}).end(content.map((name) => `./${name}\0`).join(''), 'latin1');
  try {
    // The receiver exits at the end-of-archive blocks, so hold them back until the status is known.
    let held: Buffer = Buffer.alloc(0);
    // A pipe without an encoding yields buffers.
    for await (const bytes of tar.stdout as AsyncIterable<Buffer>) {
      const all = Buffer.concat([held, bytes]);
      held = all.subarray(-archiveEndBytes);
      yield all.subarray(0, -archiveEndBytes);
    }
    await closed;
    if (tar.exitCode !== 0)
      throw new MusterError(
        'CONFLICT',
        `the copy is incomplete: tar could not read all of ${directory}`,
      );
    yield held;
  } finally {
    tar.kill();
  }
}

/** Downloads into a private directory first, so that a failed transfer changes nothing. */
async function download(
  cli: Cli,
  target: CopyTarget,
  path: string,
  destination: string,
): Promise<void> {
  const { task } = target;
  const isIntoDirectory = (await stat(destination).catch(() => undefined))?.isDirectory() ?? false;
  const parent = isIntoDirectory ? destination : dirname(destination);
  const staging = await mkdtemp(join(parent, '.muster-cp-')).catch((error: unknown) => {
    throw fileError(error, parent);
  });
  try {
    const directory = join(staging, 'files');
    await mkdir(directory);
    const received =
      task && isTerminal(task.state)
        ? await receiveRetained(cli, task, path, directory)
        : await receiveLive(cli, target, path, directory);
    if (!isIntoDirectory && destination.endsWith('/') && !(await lstat(received)).isDirectory())
      throw new MusterError('NOT_FOUND', `the directory ${destination} does not exist`);
    const base = existsSync(destination) ? await realpath(destination) : resolve(destination);
    await mergeInto(received, isIntoDirectory ? join(base, nameOf(path)) : base);
  } finally {
    await removeTree(staging);
  }
}

/** Returns the local path of what was received. */
async function receiveLive(
  cli: Cli,
  target: CopyTarget,
  path: string,
  directory: string,
): Promise<string> {
  if (/^\/(proc|sys|dev(?!\/shm))(\/|$)/.test(posix.normalize(path))) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      `cannot copy ${path}, which is not a regular file system`,
      {
        suggestion: `use: muster ssh ${target.task?.id ?? 'NODE'} -- cat ${shellWords([path])}`,
      },
    );
  }
  const archive = new PassThrough();
  const failed = new AbortController();
  const stdout = (bytes: Uint8Array) =>
    new Promise<void>((done) => archive.write(bytes, () => done()));
  // The extraction reads to the end of the stream, so it fails if the script does.
  void runScript(
    cli,
    { ...target, signal: AbortSignal.any([target.signal, failed.signal]) },
    [sendScript, path],
    { stdout },
  ).then(
    () => archive.end(),
    (error: unknown) => archive.on('error', () => {}).destroy(toMusterError(error)),
  );
  const { hasRoot, skipped } = await extractArchive(archive, directory).finally(() =>
    failed.abort(),
  );
  for (const name of skipped)
    await cli.err.write(`muster: skipped the special file ${printable(name)}\n`);
  if (hasRoot) return directory;
  const file = join(directory, nameOf(path));
  if ((await lstat(file).catch(() => undefined))?.isFile()) return file;
  throw new MusterError('INVALID_ARGUMENT', `${path} is not a regular file or a directory`);
}

/** Like `receiveLive`, for the outputs and the retained files of a task that has ended. */
async function receiveRetained(
  cli: Cli,
  task: TaskView,
  path: string,
  directory: string,
): Promise<string> {
  const relative = posix.relative('/work', posix.resolve('/work', path));
  if (/^\.\.(\/|$)/.test(relative)) {
    throw new MusterError('NOT_FOUND', 'only the working directory of a finished task is kept', {
      suggestion: `use a relative path from: muster tasks outputs ${task.id}`,
    });
  }
  // The copy is temporary, so the outputs are not confirmed as fetched.
  const downloads = new Downloads(cli, await cli.client(), task.id, directory);
  const patterns = relative === '' ? [] : [exactPattern(relative)];
  await fetchFromTask(cli, downloads, task, { patterns, all: relative === '' });
  const received = join(directory, relative);
  const [glob] = patterns;
  const isDeclared = task.outputs.length > 0 && (await lstat(received)).isDirectory();
  if (glob === undefined || !isDeclared || task.undeclared_files === undefined) return received;
  // The outputs may be only a part of the directory.
  const except = (file: string) => existsSync(join(directory, file));
  await downloads
    .retained(task, glob, { except })
    .catch((error: unknown) =>
      cli.err.write(`muster: copied only the declared outputs: ${toMusterError(error).message}\n`),
    );
  return received;
}

async function runScript(
  cli: Cli,
  { task, target, shell, signal }: CopyTarget,
  [script = '', ...args]: readonly string[],
  {
    stdout,
    ...options
  }: Pick<ExecOptions, 'stdin'> & {
    stdout?(this: void, bytes: Uint8Array): Promise<void>;
  },
): Promise<void> {
  const place = task ? 'in the task' : 'on the node';
  let errors = '';
  const { exit_code: status } = await (await cli.client()).terminals.exec({
    ...options,
    signal,
    target,
    command: shell(['-c', script, 'sh', ...args]),
    async output({ stream, bytes }) {
      if (stream === 'stdout') await stdout?.(bytes);
      else errors = `${errors}${Buffer.from(bytes)}`.slice(0, errorBytesMax);
    },
  });
  if (status === 0) return await cli.err.writeTaskOutput(Buffer.from(errors));
  if (status === missingStatus)
    throw new AccessError('NOT_FOUND', `no such file or directory ${place}: ${args[0]}`);
  const Failure = status === deniedStatus ? AccessError : MusterError;
  throw new Failure('CONFLICT', `the copy failed ${place}, with status ${status}`, {
    details: errors.trim(),
    suggestion:
      status !== null && status >= 126
        ? 'in this task, the image needs sh and tar; for the files of a volume, use muster volumes export'
        : 'the task’s user must have access to the files, and they must not change during the copy',
  });
}
