/** Handler for `muster upgrade`, which replaces a single-file executable with a signed one. */

import { createReadStream, existsSync } from 'node:fs';
import { mkdir, realpath, rm, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import type { Readable } from 'node:stream';
import { saveOutput, withDiskFullHint } from '../../client/files.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { ExecutableView } from '../../cluster/install/api.ts';
import { MusterError } from '../../lib/errors.ts';
import { executableBytesMax, type Platform } from '../../lib/executable.ts';
import { portableSystem } from '../../lib/operating-system.ts';
import { formatSize } from '../../lib/size.ts';
import { isSingleExecutable } from '../../lib/subprocess.ts';
import { currentBuild } from '../../lib/system/build-info.ts';
import { version } from '../../lib/version.ts';
import { type Cli, commandName } from '../cli.ts';
import { withInterruptCleanup } from '../environment.ts';
import { showTransfer } from '../progress.ts';
import { removeUpgradeTemporaries, replaceExecutable } from './replace-executable.ts';
import { refreshService, restartService } from './system-service.ts';
import { upgradeAll } from './upgrade-all.ts';

/** An executable to upgrade to, and a way to read it. It is untrusted until its signature is verified. */
interface Candidate {
  readonly sha256: string;
  readonly sizeBytes: number;
  read(): Promise<Readable>;
}

/** Returns the real path of this executable. Rejects with UNAVAILABLE in a clone or an npm package. */
export async function installedExecutable(): Promise<string> {
  if (!isSingleExecutable(import.meta.url)) throw notSingleFileError();
  return await realpath(process.execPath);
}

interface UpgradeOptions {
  readonly all?: boolean;
  readonly older?: boolean;
  readonly restart?: boolean;
}

export async function upgrade(
  cli: Cli,
  [path]: readonly string[],
  options: UpgradeOptions,
): Promise<number> {
  if (!options.all && portableSystem !== null) {
    throw new MusterError('UNSATISFIABLE', 'Muster cannot upgrade itself on Windows or macOS', {
      suggestion: `wait for running tasks, run muster system down, replace ${process.execPath}, and start the node`,
    });
  }
  if (!options.all) return await upgradeThisNode(cli, path, options).then(() => 0);
  if (path === undefined && !options.older && options.restart !== false)
    return await upgradeAll(cli);
  throw new MusterError('INVALID_ARGUMENT', '--all takes no file and no other option', {
    suggestion: 'first run `sudo muster upgrade FILE` on a controller, then: muster upgrade --all',
  });
}

/**
 * Replaces this executable with the cluster's version or a file, and restarts the systemd service.
 */
async function upgradeThisNode(
  cli: Cli,
  path: string | undefined,
  { older: mayBeOlder, restart = true }: UpgradeOptions,
): Promise<void> {
  const executable = await installedExecutable();
  const { readPinnedKey, verifyExecutable, hashOfFile } = await cli.daemonCode.commands();
  const pinned = await readPinnedKey(executable);
  if (pinned === null) throw noPinnedKeyError();
  const candidate = await (path === undefined
    ? candidateFromCluster(cli)
    : candidateFromFile(cli, resolve(path)));
  if (candidate.sha256 === (await hashOfFile(executable))) {
    return cli.note(`already up to date: Muster ${version}`);
  }
  if (candidate.sizeBytes > executableBytesMax) throw tooLargeError(candidate);
  const expected = { key: pinned.key, platform: await localPlatform() };
  const verify = async (copy: string) => {
    const { version: signed } = await verifyExecutable(copy, expected);
    if (Bun.semver.order(signed, version) < 0 && !mayBeOlder) throw downgradeError(signed);
    return signed;
  };
  const installed = await withInterruptCleanup(cli.remoteCaller, (signal) =>
    replace(cli, executable, { candidate, verify, signal }),
  );
  await cli.note(`upgraded ${executable} from Muster ${version} to ${installed}`);
  await refreshService(cli, executable);
  if (restart && (await restartService(cli))) return cli.note('restarted the local node');
  if (!existsSync(cli.socketPath)) return;
  await cli.note(
    `a running node keeps the old version until restarted: ${commandName()} system down && ${commandName()} system up -d`,
  );
}

interface Replacement {
  readonly candidate: Candidate;
  /** Rejects unless the file may be installed. Returns its version. */
  readonly verify: (path: string) => Promise<string>;
  readonly signal: AbortSignal;
}

/**
 * Replaces the executable atomically and returns the new version. The candidate is first copied to a private
 * directory, so the file that is verified is also the file that checks the node and is installed.
 */
async function replace(
  cli: Cli,
  executable: string,
  { candidate, verify, signal }: Replacement,
): Promise<string> {
  const { sha256, sizeBytes: size_bytes } = candidate;
  const file = { path: basename(executable), sha256, size_bytes, mode: 0o755 };
  await removeUpgradeTemporaries(executable);
  const directory = `${executable}.new-${process.pid}`;
  await mkdir(directory, { mode: 0o700 });
  const bar = showTransfer(cli, 'downloading', size_bytes);
  const newPath = join(directory, file.path);
  try {
    await saveOutput(() => candidate.read(), file, directory, { onBytes: bar.add, signal });
    const newVersion = await verify(newPath);
    await bar.end();
    await replaceExecutable(cli, newPath, executable, { signal });
    return newVersion;
  } catch (error) {
    throw withDiskFullHint(dirname(executable), error);
  } finally {
    await rm(directory, { recursive: true, force: true });
    await bar.end();
  }
}

async function candidateFromCluster(cli: Cli): Promise<Candidate> {
  // The source needs no trust, because the pinned key verifies the file.
  const client = await ((await cli.isLocal()) ? cli.localClient() : cli.client());
  const platform = await localPlatform();
  const { sha256, size_bytes: sizeBytes } = await waitForBuild(cli, client, platform);
  return { sha256, sizeBytes, read: () => client.readExecutable(platform) };
}

async function localPlatform(): Promise<Platform> {
  // Only the standalone executable upgrades itself.
  return (await currentBuild())?.platform as Platform;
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

async function candidateFromFile(cli: Cli, path: string): Promise<Candidate> {
  const found = await stat(path).catch(() => undefined);
  if (!found?.isFile()) {
    throw new MusterError('NOT_FOUND', found ? 'not a regular file' : 'file not found', {
      details: path,
      suggestion: 'to use the cluster’s version, omit the file: muster upgrade',
    });
  }
  const sha256 = await (await cli.daemonCode.commands()).hashOfFile(path);
  return { sha256, sizeBytes: found.size, read: async () => createReadStream(path) };
}

function noPinnedKeyError(): MusterError {
  return new MusterError('INVALID_CONFIG', 'no signing key is pinned on this machine', {
    details: 'the installed executable is unsigned, so there is no key to verify an upgrade with',
    suggestion:
      'get the key from the publisher, or with muster signing-key show on the controller, then run: ' +
      'muster signing-key pin KEY',
  });
}

function tooLargeError({ sizeBytes }: Candidate): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the file is too large to be a Muster executable', {
    details: `it has ${formatSize(sizeBytes)}; the limit is ${formatSize(executableBytesMax)}`,
    suggestion: 'upgrade from a release file: muster upgrade ./muster-linux-x64',
  });
}

function downgradeError(offered: string): MusterError {
  return new MusterError('CONFLICT', 'the new executable is older than the installed one', {
    details: `offered ${offered}, installed ${version}`,
    suggestion: 'upgrade the controller first, or downgrade with: muster upgrade --older',
  });
}

function notSingleFileError(): MusterError {
  return new MusterError('UNAVAILABLE', 'only a single-file executable can upgrade itself', {
    details: `this installation runs from ${resolve(import.meta.dirname, '../../..')}`,
    suggestion:
      'in a clone, run: git pull && sudo ./muster setup; for the npm package, use npm install -g',
  });
}
