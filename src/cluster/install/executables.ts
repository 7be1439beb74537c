/**
 * Provides the signed executables that a controller serves, and caches them on its disk. Normally
 * the controller builds them and signs them with its local build key. If it runs a release that
 * another key signed, it serves copies of that release instead.
 */

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream, existsSync } from 'node:fs';
import { copyFile, mkdir, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { type ErrorData, fromErrorData, MusterError } from '../../lib/errors.ts';
import { executableFileName, type Platform } from '../../lib/executable.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { ExecutableFile, ExecutableFiles } from '../../lib/ports/process.ts';
import { formatSize } from '../../lib/size.ts';
import { isSingleExecutable, subprocessArguments } from '../../lib/subprocess.ts';
import { currentBuild } from '../../lib/system/build-info.ts';
import { startProgram } from '../../lib/system/programs.ts';
import { releaseUrl as ownReleaseUrl, version } from '../../lib/version.ts';
import type { Environment } from './runtimes.ts';
import { hashOf, signerOf, signLocalBuild, verifyExecutable } from './signed-file.ts';
import {
  ensureLocalBuildKey,
  localBuildKeyPath,
  localBuildPublicKey,
  readSigningKey,
} from './signing-keys.ts';

/**
 * The running executable. The path from which the daemon was started is not used, because an
 * upgrade may have replaced that file.
 */
const runningExecutable = '/proc/self/exe';

/**
 * An executable (about 180 MB) that has not been requested for this long is deleted. It can be
 * rebuilt.
 */
const idleMs = 60 * 60_000;

interface CacheEntry {
  readonly file: Promise<ExecutableFile>;
  cancelRemoval(): void;
}

/**
 * Proxy variables, which the build needs to download other platforms' runtimes from the npm
 * registry.
 */
const proxyVariables = /^(?:https?_proxy|no_proxy)$/i;

/** Returns the key that signed the running executable, or null if it is unsigned or runs from source. */
export async function runningSigner(): Promise<string | null> {
  return isSingleExecutable(import.meta.url) ? await signerOf(runningExecutable) : null;
}

interface CacheOptions {
  /**
   * The data directory. The cache has exclusive use of its `programs` subdirectory, which `stop`
   * deletes.
   */
  readonly home: string;
  readonly clock: Clock;
  /** Environment whose proxy variables are passed to the build process. */
  readonly env: Environment;
  /** The result of `runningSigner`. */
  readonly signer: string | null;
  readonly freeBytesMin?: number;
  /** Where the running release is published. Default: the address in package.json. */
  readonly releaseUrl?: string | null;
  /** Uses only this directory inside `programs`. */
  readonly subdirectory?: string;
}

/** Streams one executable without caching it, for a controller that need not be the leader. */
export async function openOwnExecutable(
  options: Pick<CacheOptions, 'home' | 'clock' | 'env'>,
  platform: Platform,
): Promise<Readable> {
  const signer = await runningSigner();
  // Only the leader may generate the build key, because the other controllers copy the leader's.
  if (signer === null && (await localBuildPublicKey(options.home)) === null) {
    throw new MusterError('CONFLICT', 'the newest controller runs an unsigned executable', {
      suggestion: 'install a signed release on it',
    });
  }
  const cache = new ExecutableBuildCache({ ...options, signer, subdirectory: randomUUID() });
  try {
    const content = (await cache.get(platform)).open();
    await once(content, 'open');
    return content;
  } finally {
    await cache.stop();
  }
}

/** Prepares each executable on demand and caches it while it is in use. */
export class ExecutableBuildCache implements ExecutableFiles {
  readonly #home: string;
  readonly #signer: string | null;
  readonly #directory: string;
  readonly #clock: Clock;
  readonly #proxyEnv: readonly (readonly [string, string | undefined])[];
  readonly #cache = new Map<Platform, CacheEntry>();
  readonly #freeBytesMin: number;
  readonly #releaseUrl: string | null;
  readonly #stopping = new AbortController();
  /**
   * Serialises builds. Any viewer can request every platform at once, and each build uses hundreds
   * of MB.
   */
  #buildQueue: Promise<unknown> = Promise.resolve();

  constructor({
    home,
    clock,
    env,
    signer,
    freeBytesMin = limits.programFreeBytesMin,
    releaseUrl = ownReleaseUrl,
    subdirectory = '',
  }: CacheOptions) {
    this.#home = home;
    this.#signer = signer;
    this.#directory = join(home, 'programs', subdirectory);
    this.#freeBytesMin = freeBytesMin;
    this.#releaseUrl = releaseUrl;
    this.#clock = clock;
    this.#proxyEnv = Object.entries(env).filter(([name]) => proxyVariables.test(name));
  }

  async get(platform: Platform): Promise<ExecutableFile> {
    const cached = this.#cache.get(platform);
    cached?.cancelRemoval();
    const file = cached?.file ?? this.#make(platform);
    const cancelRemoval = this.#clock.after(idleMs, () => void this.#remove(platform));
    this.#cache.set(platform, { file, cancelRemoval });
    try {
      return await file;
    } catch (error) {
      if (this.#cache.get(platform)?.file === file) await this.#remove(platform);
      throw error;
    }
  }

  /**
   * Removes files left behind by a process that was killed. Also generates the local build key, so that a
   * backup from before the first build contains it.
   */
  async start(): Promise<void> {
    await rm(this.#directory, { recursive: true, force: true });
    // Ignore a failure, because the controller must start even on a full disk. The first build
    // tries again and reports the error.
    if (this.#signer === null) await ensureLocalBuildKey(this.#home).catch(() => {});
  }

  /** Aborts builds in progress and deletes all executables. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    for (const { cancelRemoval } of this.#cache.values()) cancelRemoval();
    await Promise.allSettled([...this.#cache.values()].map(({ file }) => file));
    this.#cache.clear();
    await rm(this.#directory, { recursive: true, force: true });
  }

  async #make(platform: Platform): Promise<ExecutableFile> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    const path = this.#pathOf(platform);
    const built = this.#buildQueue.then(() => this.#prepare(platform, path));
    this.#buildQueue = built.catch(() => {});
    await built;
    const { size } = await stat(path);
    return { sizeBytes: size, sha256: await hashOf(path), open: () => createReadStream(path) };
  }

  /** Evicts an executable from the cache. Never rejects. */
  async #remove(platform: Platform): Promise<void> {
    this.#cache.get(platform)?.cancelRemoval();
    this.#cache.delete(platform);
    // A file that cannot be removed now is deleted with the directory later.
    await rm(this.#pathOf(platform), { force: true }).catch(() => {});
  }

  #pathOf(platform: Platform): string {
    return join(this.#directory, executableFileName(platform));
  }

  async #prepare(platform: Platform, path: string): Promise<void> {
    this.#stopping.signal.throwIfAborted();
    const { bavail, frsize } = await statfs(this.#directory);
    if (bavail * frsize < this.#freeBytesMin) throw diskFull(platform, this.#freeBytesMin);
    const isRunning = platform === (await currentBuild())?.platform;
    if (isRunning) await copyFile(runningExecutable, path);
    if (this.#signer !== null && this.#signer !== (await localBuildPublicKey(this.#home))) {
      if (!isRunning) await this.#copyRelease(platform, path, this.#signer);
      return;
    }
    await ensureLocalBuildKey(this.#home);
    const key = await readSigningKey(localBuildKeyPath(this.#home));
    if (!isRunning) await this.#build(platform, path);
    await signLocalBuild(path, { platform, version }, key);
  }

  /**
   * Obtains another platform's file of the running release, from `releases/` or else from the release's
   * address. Both sources are untrusted.
   */
  async #copyRelease(platform: Platform, path: string, key: string): Promise<void> {
    const source = join(this.#home, 'releases', executableFileName(platform));
    const url = this.#releaseUrl;
    const download = async (from: string) => {
      const { downloadRelease } = await import('./release-download.ts');
      await downloadRelease(from, platform, path, this.#stopping.signal);
    };
    const sources = [
      ...(url === null || existsSync(source) ? [() => copyFile(source, path)] : []),
      ...(url === null ? [] : [() => download(url)]),
    ];
    const problems: string[] = [];
    for (const obtain of sources) {
      try {
        await obtain();
        const signed = await verifyExecutable(path, { key, platform });
        if (signed.version === version) return;
        problems.push(`the file has version ${signed.version}`);
      } catch (error) {
        problems.push(error instanceof Error ? error.message : String(error));
      }
    }
    throw new MusterError(
      'UNAVAILABLE',
      `the controller has no release of Muster ${version} for ${platform}`,
      {
        details: `it runs a signed release, so it cannot build one; ${problems.join('; ')}`,
        suggestion: `copy ${executableFileName(platform)} of that release to ${source} on the controller, and make it readable`,
      },
    );
  }

  /** Builds in a subprocess, because the daemon would never release the bundler's memory (hundreds of MB). */
  async #build(platform: Platform, path: string): Promise<void> {
    this.#stopping.signal.throwIfAborted();
    const child = startProgram(
      process.execPath,
      [...subprocessArguments('__program', import.meta.url), platform, path],
      {
        cwd: this.#directory,
        env: {
          ...Object.fromEntries(this.#proxyEnv),
          TMPDIR: this.#directory,
        },
        stdio: ['ignore', 'pipe', 'ignore'],
        signal: this.#stopping.signal,
      },
    );
    const [output] = await Promise.all([text(child.stdout), once(child, 'exit')]);
    const { exitCode, signalCode } = child;
    if (exitCode === 0) return;
    // The output is the `ErrorData` that the build process wrote.
    if (output !== '') throw fromErrorData(JSON.parse(output) as ErrorData);
    throw new MusterError('INTERNAL', `failed to build Muster for ${platform}`, {
      details: `the build process exited with ${signalCode ?? `exit code ${exitCode}`}`,
      suggestion: 'check that there is enough memory, then try again',
    });
  }
}

function diskFull(platform: Platform, freeBytesMin: number): MusterError {
  return new MusterError('UNAVAILABLE', `cannot build Muster for ${platform} on this machine`, {
    details: `the build needs ${formatSize(freeBytesMin)} of free disk space on the controller`,
    suggestion: 'free some disk space on the controller',
  });
}
