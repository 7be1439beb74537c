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
import { cleaningUp } from '../../cli/environment.ts';
import { showTransfer } from '../../cli/progress.ts';
import { onDiskOf, saveOutput } from '../../client/files.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { MusterError } from '../../lib/errors.ts';
import {
  isSingleExecutable,
  type Platform,
  programName,
  programSeal,
  programSealBytes,
  version,
} from '../../lib/executable.ts';
import type { ExecutableView } from '../api.ts';
import { restartService } from './system-service.ts';

/** A program that takes longer to say its version hangs: the slowest machines need some seconds. */
const versionMsMax = 60_000;

/** Another Muster, and how to get its bytes. */
interface Offer {
  readonly version: string;
  readonly sha256: string;
  readonly sizeBytes: number;
  read(): Promise<Readable>;
}

/** Puts the Muster of the cluster, or of a file, in the place of this one, and restarts the service. */
export async function upgrade(
  cli: Cli,
  [path]: readonly string[],
  { older: mayBeOlder }: { readonly older?: boolean },
): Promise<void> {
  if (!isSingleExecutable(import.meta.url)) throw installedOtherwise();
  const own = await realpath(process.execPath);
  const offer = await (path === undefined ? offerOfCluster(cli) : offerOfFile(resolve(path)));
  if (offer.sha256 === (await hashOf(own))) {
    return cli.note(`this is it already: Muster ${version}`);
  }
  if (isBefore(offer.version, version) && !mayBeOlder) throw isOlder(offer);
  await cleaningUp(cli.guest, (signal) => replace(cli, own, offer, signal));
  await cli.note(`${own}: Muster ${version} is now ${offer.version}`);
  if (await restartService(cli)) return cli.note('the node here has been restarted');
  await cli.note(
    `a node that runs here goes on as before until: ${commandName()} down && ${commandName()} up --detach`,
  );
}

/** Until the new one is on the disk and has been started once, the old one stays. */
async function replace(cli: Cli, own: string, offer: Offer, signal: AbortSignal): Promise<void> {
  const { sha256, sizeBytes: size_bytes } = offer;
  const file = { path: basename(own), sha256, size_bytes, mode: 0o755 };
  await removeLeftovers(own);
  const directory = `${own}.new-${process.pid}`;
  await mkdir(directory, { mode: 0o700 });
  const bar = showTransfer(cli, 'fetching', size_bytes);
  const fresh = join(directory, file.path);
  try {
    await saveOutput(() => offer.read(), file, directory, { onBytes: bar.add, signal });
    await versionOf(fresh);
    const written = await open(fresh, 'r');
    try {
      await written.sync();
    } finally {
      await written.close();
    }
    signal.throwIfAborted();
    await rename(fresh, own);
  } catch (error) {
    throw onDiskOf(dirname(own), error);
  } finally {
    await rm(directory, { recursive: true, force: true });
    await bar.end();
  }
}

/** Of upgrades that were killed, or ended with the power: each may be as large as the program. */
export async function removeLeftovers(own: string): Promise<void> {
  for (const name of await readdir(dirname(own))) {
    const [, before, pid] = /^(.*)\.new-(\d{1,7})$/.exec(name) ?? [];
    if (before !== basename(own) || isRunning(Number(pid))) continue;
    await rm(join(dirname(own), name), { recursive: true, force: true });
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    // It may be somebody else's.
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
}

async function offerOfCluster(cli: Cli): Promise<Offer> {
  // The node here knows its controllers by their keys.
  if (!(await cli.isLocal())) throw fromAnyMember();
  const client = await cli.client();
  const platform = await ownPlatform();
  const { version: offered, sha256, size_bytes: sizeBytes } = await made(cli, client, platform);
  return { version: offered, sha256, sizeBytes, read: () => client.readExecutable(platform) };
}

async function ownPlatform(): Promise<Platform> {
  // Written into the file when it was built.
  return (await readFile(join(import.meta.dirname, 'platform'), 'utf8')) as Platform;
}

type MadeProgram = ExecutableView & { readonly sha256: string; readonly size_bytes: number };

/** Each question is answered within seconds, also while the file is still being made. */
async function made(cli: Cli, client: MusterClient, platform: Platform): Promise<MadeProgram> {
  for (;;) {
    const program = await client.request('GET /executables/:platform', { platform });
    const { sha256, size_bytes: sizeBytes } = program;
    if (sha256 !== null && sizeBytes !== null) return { ...program, sha256, size_bytes: sizeBytes };
    await cli.note('the controller is making it …');
  }
}

async function offerOfFile(path: string): Promise<Offer> {
  const found = await stat(path).catch(() => undefined);
  if (!found?.isFile()) {
    throw new MusterError('NOT_FOUND', found ? 'this is no file' : 'there is no such file', {
      details: path,
      suggestion: 'without a file, the Muster of the cluster is taken: muster upgrade',
    });
  }
  await refuseDamaged(path, found.size);
  const offered = await versionOf(path);
  const sha256 = await hashOf(path);
  return {
    version: offered,
    sha256,
    sizeBytes: found.size,
    read: async () => createReadStream(path),
  };
}

/** One wrong bit is seldom noticed when a program says its version, and may do anything later. */
async function refuseDamaged(path: string, sizeBytes: number): Promise<void> {
  const end = sizeBytes - programSealBytes;
  const seal = end > 0 ? await text(createReadStream(path, { start: end })) : '';
  if (seal !== '' && seal === programSeal(await hashOf(path, end))) return;
  throw new MusterError('INVALID_ARGUMENT', 'this file is no Muster, or was damaged on its way', {
    details: `${path} does not end with its own SHA-256`,
    suggestion: 'copy it here again',
  });
}

/** Starts it: what does not run here must not take the place of what does. */
async function versionOf(path: string): Promise<string> {
  let stdout: string;
  try {
    // For a file of another processor it throws instead of rejecting.
    const options = { timeout: versionMsMax, killSignal: 'SIGKILL' } as const;
    ({ stdout } = await promisify(execFile)(path, ['--version'], options));
  } catch (error) {
    throw new MusterError('INVALID_ARGUMENT', 'this file is no Muster for this machine', {
      details: `it does not start: ${error instanceof Error ? error.message : path}`,
      suggestion: `this machine takes ${programName(await ownPlatform())}, which must be executable: chmod +x`,
      cause: error,
    });
  }
  const [, offered] = /^muster (\d\S*)$/m.exec(stdout) ?? [];
  if (offered !== undefined) return offered;
  throw new MusterError('INVALID_ARGUMENT', 'this file is no Muster', { details: path });
}

/** @param length absent: all of it */
async function hashOf(path: string, length = Number.POSITIVE_INFINITY): Promise<string> {
  const hash = createHash('sha256');
  await pipeline(createReadStream(path, { end: length - 1 }), hash);
  return hash.digest('hex');
}

/** Is `one` an older version than `other`? */
function isBefore(one: string, other: string): boolean {
  return one.localeCompare(other, 'en', { numeric: true }) < 0;
}

function isOlder(offer: Offer): MusterError {
  return new MusterError('CONFLICT', 'that Muster is older than this one', {
    details: `${offer.version} there, ${version} here`,
    suggestion: 'upgrade the controller first, or go back on purpose: muster upgrade --older',
  });
}

function fromAnyMember(): MusterError {
  return new MusterError('CONFLICT', 'Muster is taken from the node of this machine alone', {
    details: 'elsewhere any member may answer, and what it gives would run here',
    suggestion: 'give a file that you trust: muster upgrade ./muster-linux-x64',
  });
}

function installedOtherwise(): MusterError {
  return new MusterError('UNAVAILABLE', 'this Muster is not one file that could be replaced', {
    details: `it runs from ${resolve(import.meta.dirname, '../../..')}`,
    suggestion:
      'upgrade it as it was installed: git pull in a clone, npm install -g for the package',
  });
}
