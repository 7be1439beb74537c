import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { copyFile, mkdir, readFile, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { type ErrorData, fromErrorData, MusterError } from '../lib/errors.ts';
import {
  isSingleExecutable,
  type Platform,
  programName,
  subprocessArguments,
} from '../lib/executable.ts';
import { limits } from '../lib/limits.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { ProgramFile, ProgramFiles } from '../lib/ports/process.ts';
import { formatSize } from '../lib/size.ts';

/** A file of 180 MB that nobody has asked for in this time is removed; it can be made again. */
const idleMs = 60 * 60_000;

type Environment = Readonly<Record<string, string | undefined>>;

interface Kept {
  readonly file: Promise<ProgramFile>;
  cancelRemoval(): void;
}

/** How the npm registry is reached, where the runtimes for other machines come from. */
const networkVariables = /^(?:https?_proxy|no_proxy)$/i;

/** Builds each file in a process that ends, in a folder of its own, and keeps it while it is used. */
export class BuiltProgramFiles implements ProgramFiles {
  readonly #directory: string;
  readonly #clock: Clock;
  readonly #network: readonly (readonly [string, string | undefined])[];
  readonly #kept = new Map<Platform, Kept>();
  readonly #freeBytesMin: number;
  readonly #stopping = new AbortController();
  /** Whoever may see the cluster may ask for all kinds at once, and each takes hundreds of MB of memory. */
  #turn: Promise<unknown> = Promise.resolve();

  /**
   * @param directory its content is this object's alone, and goes with `stop`
   * @param env what it says of proxies is passed on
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
    this.#network = Object.entries(env).filter(([name]) => networkVariables.test(name));
  }

  async get(platform: Platform): Promise<ProgramFile> {
    const before = this.#kept.get(platform);
    before?.cancelRemoval();
    const file = before?.file ?? this.#make(platform);
    const cancelRemoval = this.#clock.after(idleMs, () => void this.#remove(platform));
    this.#kept.set(platform, { file, cancelRemoval });
    try {
      return await file;
    } catch (error) {
      if (this.#kept.get(platform)?.file === file) await this.#remove(platform);
      throw error;
    }
  }

  /** Removes what one that was killed has left. */
  async start(): Promise<void> {
    await rm(this.#directory, { recursive: true, force: true });
  }

  /** Ends what is being made, and removes all. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    for (const { cancelRemoval } of this.#kept.values()) cancelRemoval();
    await Promise.allSettled([...this.#kept.values()].map(({ file }) => file));
    this.#kept.clear();
    await rm(this.#directory, { recursive: true, force: true });
  }

  async #make(platform: Platform): Promise<ProgramFile> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    const path = this.#pathOf(platform);
    const built = this.#turn.then(() => this.#build(platform, path));
    this.#turn = built.catch(() => {});
    await built;
    const hash = createHash('sha256');
    await pipeline(createReadStream(path), hash);
    const { size } = await stat(path);
    return { sizeBytes: size, sha256: hash.digest('hex'), open: () => createReadStream(path) };
  }

  /** Never rejects. */
  async #remove(platform: Platform): Promise<void> {
    this.#kept.get(platform)?.cancelRemoval();
    this.#kept.delete(platform);
    // What cannot be removed now goes with the folder.
    await rm(this.#pathOf(platform), { force: true }).catch(() => {});
  }

  #pathOf(platform: Platform): string {
    return join(this.#directory, programName(platform));
  }

  /** The bundler takes some hundred MB, which a daemon would not give back. */
  async #build(platform: Platform, path: string): Promise<void> {
    this.#stopping.signal.throwIfAborted();
    const { bavail, frsize } = await statfs(this.#directory);
    if (bavail * frsize < this.#freeBytesMin) throw noRoom(platform, this.#freeBytesMin);
    // What it would make of itself is itself; where it was started from there may be a newer one by now.
    if (platform === (await ownPlatform())) return copyFile('/proc/self/exe', path);
    const child = spawn(
      process.execPath,
      [...subprocessArguments('__program', import.meta.url), platform, path],
      {
        cwd: this.#directory,
        env: {
          ...Object.fromEntries(this.#network),
          TMPDIR: this.#directory,
          BUN_INSTALL_CACHE_DIR: join(this.#directory, 'runtimes'),
        },
        stdio: ['ignore', 'pipe', 'ignore'],
        signal: this.#stopping.signal,
      },
    );
    const [said] = await Promise.all([text(child.stdout), once(child, 'exit')]);
    const { exitCode, signalCode } = child;
    if (exitCode === 0) return;
    // Our own process wrote it.
    if (said !== '') throw fromErrorData(JSON.parse(said) as ErrorData);
    throw new MusterError('INTERNAL', `Muster for ${platform} could not be made`, {
      details: `the process that builds it ended with ${signalCode ?? `exit code ${exitCode}`}`,
      suggestion: 'is there enough memory? try again',
    });
  }
}

/** For which machines this program was made; undefined: it is no single file. */
async function ownPlatform(): Promise<string | undefined> {
  if (!isSingleExecutable(import.meta.url)) return undefined;
  return await readFile(join(import.meta.dirname, 'platform'), 'utf8');
}

function noRoom(platform: Platform, freeBytesMin: number): MusterError {
  return new MusterError('UNAVAILABLE', `Muster for ${platform} cannot be made here`, {
    details: `that takes ${formatSize(freeBytesMin)} of the disk of the controller, and less is free`,
    suggestion: 'free some space there',
  });
}
