/** Handler for `muster upgrade`, which replaces a single-file executable. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { mkdir, open, readdir, readFile, realpath, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { promisify } from 'node:util';
import { type Cli, commandName } from '../../cli/cli.ts';
import { withInterruptCleanup } from '../../cli/environment.ts';
import { showTransfer } from '../../cli/progress.ts';
import { saveOutput, withDiskFullHint } from '../../client/files.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { MusterError } from '../../lib/errors.ts';
import {
  checksumTrailer,
  checksumTrailerBytes,
  executableFileName,
  type Platform,
} from '../../lib/executable.ts';
import { isSingleExecutable } from '../../lib/subprocess.ts';
import { version } from '../../lib/version.ts';
import type { ExecutableView } from '../api.ts';
import { restartService } from './system-service.ts';

/** Timeout for `--version`. Even the slowest machines need only a few seconds. */
const versionMsMax = 60_000;

/** An executable to upgrade to, and a way to read it. */
interface Candidate {
  readonly version: string;
  readonly sha256: string;
  readonly sizeBytes: number;
  read(): Promise<Readable>;
}

/**
 * Replaces this executable with the cluster's version or a file, and restarts the systemd service.
 */
export async function upgrade(
  cli: Cli,
  [path]: readonly string[],
  { older: mayBeOlder }: { readonly older?: boolean },
): Promise<void> {
  if (!isSingleExecutable(import.meta.url)) throw notSingleFileError();
  const executable = await realpath(process.execPath);
  const candidate = await (path === undefined
    ? candidateFromCluster(cli)
    : candidateFromFile(resolve(path)));
  if (candidate.sha256 === (await hashOf(executable))) {
    return cli.note(`already up to date: Muster ${version}`);
  }
  if (isBefore(candidate.version, version) && !mayBeOlder) throw downgradeError(candidate);
  await withInterruptCleanup(cli.remoteCaller, (signal) =>
    replace(cli, executable, candidate, signal),
  );
  await cli.note(`upgraded ${executable} from Muster ${version} to ${candidate.version}`);
  if (await restartService(cli)) return cli.note('restarted the local node');
  await cli.note(
    `a running node keeps the old version until restarted: ${commandName()} down && ${commandName()} up -d`,
  );
}

/** Replaces the executable atomically, after the new one has been test-run and synced to disk. */
async function replace(
  cli: Cli,
  executable: string,
  candidate: Candidate,
  signal: AbortSignal,
): Promise<void> {
  const { sha256, sizeBytes: size_bytes } = candidate;
  const file = { path: basename(executable), sha256, size_bytes, mode: 0o755 };
  await removeUpgradeTemporaries(executable);
  const directory = `${executable}.new-${process.pid}`;
  await mkdir(directory, { mode: 0o700 });
  const bar = showTransfer(cli, 'downloading', size_bytes);
  const newPath = join(directory, file.path);
  try {
    await saveOutput(() => candidate.read(), file, directory, { onBytes: bar.add, signal });
    await versionOf(newPath);
    const written = await open(newPath, 'r');
    try {
      await written.sync();
    } finally {
      await written.close();
    }
    signal.throwIfAborted();
    await rename(newPath, executable);
  } catch (error) {
    throw withDiskFullHint(dirname(executable), error);
  } finally {
    await rm(directory, { recursive: true, force: true });
    await bar.end();
  }
}

/**
 * Removes the temporary directories of interrupted upgrades. Each can be as large as the
 * executable.
 */
export async function removeUpgradeTemporaries(executable: string): Promise<void> {
  for (const name of await readdir(dirname(executable))) {
    const [, before, pid] = /^(.*)\.new-(\d{1,7})$/.exec(name) ?? [];
    if (before !== basename(executable) || isRunning(Number(pid))) continue;
    await rm(join(dirname(executable), name), { recursive: true, force: true });
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    // EPERM means that the process exists but belongs to another user.
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
}

async function candidateFromCluster(cli: Cli): Promise<Candidate> {
  // Only the local node authenticates the controller by its key.
  if (!(await cli.isLocal())) throw remoteSourceError();
  const client = await cli.client();
  const platform = await localPlatform();
  const {
    version: offered,
    sha256,
    size_bytes: sizeBytes,
  } = await waitForBuild(cli, client, platform);
  return { version: offered, sha256, sizeBytes, read: () => client.readExecutable(platform) };
}

async function localPlatform(): Promise<Platform> {
  // The build embeds this file with a valid platform name.
  return (await readFile(join(import.meta.dirname, 'platform'), 'utf8')) as Platform;
}

type BuiltProgram = ExecutableView & { readonly sha256: string; readonly size_bytes: number };

/**
 * Polls until the controller has built the executable. Each request waits a few seconds at most.
 */
async function waitForBuild(
  cli: Cli,
  client: MusterClient,
  platform: Platform,
): Promise<BuiltProgram> {
  for (;;) {
    const program = await client.request('GET /executables/:platform', { platform });
    const { sha256, size_bytes: sizeBytes } = program;
    if (sha256 !== null && sizeBytes !== null) return { ...program, sha256, size_bytes: sizeBytes };
    await cli.note('waiting for the controller to build the executable …');
  }
}

async function candidateFromFile(path: string): Promise<Candidate> {
  const found = await stat(path).catch(() => undefined);
  if (!found?.isFile()) {
    throw new MusterError('NOT_FOUND', found ? 'not a regular file' : 'file not found', {
      details: path,
      suggestion: 'to use the cluster’s version, omit the file: muster upgrade',
    });
  }
  await verifyChecksum(path, found.size);
  const offered = await versionOf(path);
  const sha256 = await hashOf(path);
  return {
    version: offered,
    sha256,
    sizeBytes: found.size,
    read: async () => createReadStream(path),
  };
}

/** Verifies the trailing checksum. Running `--version` would rarely reveal a corrupt byte. */
async function verifyChecksum(path: string, sizeBytes: number): Promise<void> {
  const end = sizeBytes - checksumTrailerBytes;
  const trailer = end > 0 ? await text(createReadStream(path, { start: end })) : '';
  if (trailer !== '' && trailer === checksumTrailer(await hashOf(path, end))) return;
  throw new MusterError('INVALID_ARGUMENT', 'the file is not a Muster executable, or is corrupt', {
    details: `${path} does not end with its own SHA-256`,
    suggestion: 'download or copy the file again',
  });
}

/** Runs the executable to get its version, which also proves that it works on this machine. */
async function versionOf(path: string): Promise<string> {
  let stdout: string;
  try {
    // For another architecture, execFile throws synchronously instead of rejecting.
    const options = { timeout: versionMsMax, killSignal: 'SIGKILL' } as const;
    ({ stdout } = await promisify(execFile)(path, ['--version'], options));
  } catch (error) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      'the file is not a Muster executable for this platform',
      {
        details: `the file failed to start: ${error instanceof Error ? error.message : path}`,
        suggestion: `this machine needs ${executableFileName(await localPlatform())}, made executable with chmod +x`,
        cause: error,
      },
    );
  }
  const [, offered] = /^muster (\d\S*)$/m.exec(stdout) ?? [];
  if (offered !== undefined) return offered;
  throw new MusterError('INVALID_ARGUMENT', 'the file is not a Muster executable', {
    details: path,
  });
}

/** Returns the SHA-256 of the first `length` bytes, by default the whole file. */
async function hashOf(path: string, length = Number.POSITIVE_INFINITY): Promise<string> {
  const hash = createHash('sha256');
  await pipeline(createReadStream(path, { end: length - 1 }), hash);
  return hash.digest('hex');
}

/** Whether `one` is an older version than `other`. */
function isBefore(one: string, other: string): boolean {
  return one.localeCompare(other, 'en', { numeric: true }) < 0;
}

function downgradeError(candidate: Candidate): MusterError {
  return new MusterError('CONFLICT', 'the new executable is older than the installed one', {
    details: `offered ${candidate.version}, installed ${version}`,
    suggestion: 'upgrade the controller first, or downgrade with: muster upgrade --older',
  });
}

function remoteSourceError(): MusterError {
  return new MusterError('CONFLICT', 'an upgrade can only be downloaded through the local node', {
    details: 'over a remote connection, any member could supply the code that would run here',
    suggestion: 'upgrade from a file that you trust: muster upgrade ./muster-linux-x64',
  });
}

function notSingleFileError(): MusterError {
  return new MusterError('UNAVAILABLE', 'only a single-file executable can upgrade itself', {
    details: `this installation runs from ${resolve(import.meta.dirname, '../../..')}`,
    suggestion: 'use git pull in a checkout, or npm install -g for the npm package',
  });
}
