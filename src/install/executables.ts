/** Builds Muster executables on demand and caches them on the controller's disk. */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { copyFile, mkdir, readFile, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { type ErrorData, fromErrorData, MusterError } from '../lib/errors.ts';
import { executableFileName, type Platform } from '../lib/executable.ts';
import { limits } from '../lib/limits.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { ExecutableFile, ExecutableFiles } from '../lib/ports/process.ts';
import { formatSize } from '../lib/size.ts';
import { isSingleExecutable, subprocessArguments } from '../lib/subprocess.ts';

/**
 * An executable (about 180 MB) that has not been requested for this long is deleted. It can be
 * rebuilt.
 */
const idleMs = 60 * 60_000;

type Environment = Readonly<Record<string, string | undefined>>;

interface CacheEntry {
  readonly file: Promise<ExecutableFile>;
  cancelRemoval(): void;
}

/**
 * Proxy variables, which the build needs to download other platforms' runtimes from the npm
 * registry.
 */
const proxyVariables = /^(?:https?_proxy|no_proxy)$/i;

/** Builds each executable in a short-lived subprocess and caches it while it is in use. */
export class ExecutableBuildCache implements ExecutableFiles {
  readonly #directory: string;
  readonly #clock: Clock;
  readonly #proxyEnv: readonly (readonly [string, string | undefined])[];
  readonly #cache = new Map<Platform, CacheEntry>();
  readonly #freeBytesMin: number;
  readonly #stopping = new AbortController();
  /**
   * Serialises builds. Any viewer can request every platform at once, and each build uses hundreds
   * of MB.
   */
  #buildQueue: Promise<unknown> = Promise.resolve();

  /**
   * @param directory Used exclusively by this object, and deleted by `stop`.
   * @param env Environment whose proxy variables are passed to the build process.
   */
  constructor(
    directory: string,
    clock: Clock,
    env: Environment,
    freeBytesMin: number = limits.programFreeBytesMin,
  ) {
    this.#directory = directory;
    this.#freeBytesMin = freeBytesMin;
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

  /** Removes files left behind by a process that was killed. */
  async start(): Promise<void> {
    await rm(this.#directory, { recursive: true, force: true });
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
    const built = this.#buildQueue.then(() => this.#build(platform, path));
    this.#buildQueue = built.catch(() => {});
    await built;
    const hash = createHash('sha256');
    await pipeline(createReadStream(path), hash);
    const { size } = await stat(path);
    return { sizeBytes: size, sha256: hash.digest('hex'), open: () => createReadStream(path) };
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

  /**
   * Builds in a subprocess, because the daemon would never release the bundler's memory (hundreds
   * of MB).
   */
  async #build(platform: Platform, path: string): Promise<void> {
    this.#stopping.signal.throwIfAborted();
    const { bavail, frsize } = await statfs(this.#directory);
    if (bavail * frsize < this.#freeBytesMin) throw diskFull(platform, this.#freeBytesMin);
    // For our own platform, copy the running executable. Use /proc because its original path may
    // hold a newer version by now.
    if (platform === (await currentPlatform())) return copyFile('/proc/self/exe', path);
    const child = spawn(
      process.execPath,
      [...subprocessArguments('__program', import.meta.url), platform, path],
      {
        cwd: this.#directory,
        env: {
          ...Object.fromEntries(this.#proxyEnv),
          TMPDIR: this.#directory,
          BUN_INSTALL_CACHE_DIR: join(this.#directory, 'runtimes'),
        },
        stdio: ['ignore', 'pipe', 'ignore'],
        signal: this.#stopping.signal,
      },
    );
    const [output] = await Promise.all([text(child.stdout), once(child, 'exit')]);
    const { exitCode, signalCode } = child;
    if (exitCode === 0) return;
    // The output is the `ErrorData` that `buildAsProcess` wrote.
    if (output !== '') throw fromErrorData(JSON.parse(output) as ErrorData);
    throw new MusterError('INTERNAL', `failed to build Muster for ${platform}`, {
      details: `the build process exited with ${signalCode ?? `exit code ${exitCode}`}`,
      suggestion: 'check that there is enough memory, then try again',
    });
  }
}

/**
 * Returns the running executable's platform, or undefined if this is not the standalone executable.
 */
async function currentPlatform(): Promise<string | undefined> {
  if (!isSingleExecutable(import.meta.url)) return undefined;
  return await readFile(join(import.meta.dirname, 'platform'), 'utf8');
}

function diskFull(platform: Platform, freeBytesMin: number): MusterError {
  return new MusterError('UNAVAILABLE', `cannot build Muster for ${platform} on this machine`, {
    details: `the build needs ${formatSize(freeBytesMin)} of free disk space on the controller`,
    suggestion: 'free some disk space on the controller',
  });
}
