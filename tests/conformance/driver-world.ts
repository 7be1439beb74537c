/**
 * Test harness for the driver conformance tests: starts drivers, launches attempts and finds their
 * processes.
 */

import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { chmod, mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { IsolationLevel } from '../../src/domain/runtimes/isolation.ts';
import { limitationText } from '../../src/domain/runtimes/limitation.ts';
import type {
  AttemptKey,
  Driver,
  DriverCapabilities,
  DriverExit,
  Launch,
  RuntimeImages,
} from '../../src/execution/ports.ts';
import { listPids } from '../../src/lib/system/process-table.ts';
import { timeoutMs, until } from '../support/until.ts';

/** A driver under test, with access to the internals that the tests need. */
export interface DriverSubject {
  readonly name: string;
  create(attemptsDirectory: string): Driver & RuntimeImages;
  /** Returns the pid of the runner, which records the attempt's exit for a later daemon. */
  runnerPid(directory: string): Promise<number>;
  /** Executable and arguments of a daemon that implements the protocol of `driver-daemon.ts`. */
  readonly daemonCommand: readonly [string, ...string[]];
  /** The portable driver uses sockets for standard streams, and does not count unread input. */
  readonly isPortable?: boolean;
}

export interface LaunchedAttempt {
  readonly key: AttemptKey;
  readonly directory: string;
  readonly started: Promise<number>;
  readonly exited: Promise<DriverExit>;
  /** Reads the output written so far. */
  stdout(): Promise<string>;
  stderr(): Promise<string>;
}

interface Watcher {
  readonly started: PromiseWithResolvers<number>;
  readonly exited: PromiseWithResolvers<DriverExit>;
  exits: number;
}

/** A driver with its own attempts directory, and a record of the events of its attempts. */
export class DriverWorld {
  readonly root: string;
  readonly driver: Driver & RuntimeImages;
  capabilities: DriverCapabilities | undefined;
  #watchers = new Map<string, Watcher>();
  readonly #launched: AttemptKey[] = [];

  constructor(root: string, driver: Driver & RuntimeImages) {
    this.root = root;
    this.driver = driver;
  }

  /**
   * Returns a per-test view of the same driver. Its `endAttempts` kills only that test's attempts.
   */
  share(): DriverWorld {
    const shared = new DriverWorld(this.root, this.driver);
    shared.capabilities = this.capabilities;
    shared.#watchers = this.#watchers;
    return shared;
  }

  async start(): Promise<DriverCapabilities> {
    this.capabilities = await this.driver.start({
      started: (key, startedAt) => this.#watch(key).started.resolve(startedAt),
      exited: (key, exit) => {
        const watcher = this.#watch(key);
        watcher.exits += 1;
        watcher.exited.resolve(exit);
      },
      changed: (capabilities) => {
        this.capabilities = capabilities;
      },
    });
    return this.capabilities;
  }

  #watch({ taskId, attempt }: AttemptKey): Watcher {
    const name = `${taskId}.${attempt}`;
    const known = this.#watchers.get(name);
    if (known) return known;
    const watcher = {
      started: Promise.withResolvers<number>(),
      exited: Promise.withResolvers<DriverExit>(),
      exits: 0,
    };
    this.#watchers.set(name, watcher);
    return watcher;
  }

  /** Kills any attempts that a failed test left running. */
  async endAttempts(): Promise<void> {
    for (const key of this.#launched) {
      // Ignore errors from a driver that has already stopped.
      if (this.exitsOf(key) === 0) await this.driver.signal(key, 'SIGKILL').catch(() => {});
    }
  }

  /** Kills the remaining attempts and stops the driver. */
  async end(): Promise<void> {
    await this.endAttempts();
    await this.driver.stop();
  }

  /** Returns how many times the driver reported `exited` for the attempt. */
  exitsOf(key: AttemptKey): number {
    return this.#watch(key).exits;
  }

  /** Creates the key and directory of a new attempt, as the worker does. */
  async makeDirectory(): Promise<{ key: AttemptKey; directory: string }> {
    const key = { taskId: randomUUID(), attempt: 1 };
    const directory = join(this.root, 'active', `${key.taskId}.1`);
    await mkdir(join(this.root, 'active'), { recursive: true, mode: 0o711 });
    await mkdir(join(directory, 'work'), { recursive: true, mode: 0o700 });
    return { key, directory };
  }

  /** Launches a command, with defaults for the launch options that `extra` omits. */
  async launch(command: readonly string[], extra: Partial<Launch> = {}): Promise<LaunchedAttempt> {
    const { key, directory } = await this.makeDirectory();
    return this.launchIn(key, directory, command, extra);
  }

  async launchIn(
    key: AttemptKey,
    directory: string,
    command: readonly string[],
    extra: Partial<Launch> = {},
  ): Promise<LaunchedAttempt> {
    const attempt = this.attempt(key, directory);
    await this.driver.launch({
      key,
      directory,
      command,
      env: { PATH: '/usr/local/bin:/usr/bin:/bin' },
      stdin: false,
      isolationLevel: 'none',
      network: 'none',
      outputBytes: 64 << 20,
      leased: false,
      ...extra,
    });
    return attempt;
  }

  /** Returns a handle for observing a launched or adopted attempt. */
  attempt(key: AttemptKey, directory: string): LaunchedAttempt {
    this.#launched.push(key);
    const { started, exited } = this.#watch(key);
    const name = `${key.taskId} in ${directory}`;
    return {
      key,
      directory,
      started: withTimeout(started.promise, `start of ${name}`),
      exited: withTimeout(exited.promise, `exit of ${name}`),
      stdout: () => readFile(join(directory, 'stdout'), 'utf8'),
      stderr: () => readFile(join(directory, 'stderr'), 'utf8'),
    };
  }

  /** Runs a command to completion and returns its exit and output. */
  async run(command: readonly string[], extra: Partial<Launch> = {}) {
    const attempt = await this.launch(command, extra);
    const exit = await attempt.exited;
    const [stdout, stderr] = await Promise.all([attempt.stdout(), attempt.stderr()]);
    return { ...attempt, exit, stdout, stderr };
  }
}

/** Starts a driver. After the test, the driver is stopped and its directory is removed. */
export async function makeWorld(t: TestContext, subject: DriverSubject): Promise<DriverWorld> {
  const root = await makeRoot();
  const world = new DriverWorld(root, subject.create(root));
  t.after(async () => {
    await world.end();
    await removeRoot(root);
  });
  await world.start();
  return world;
}

const shared = new Map<DriverSubject, Promise<DriverWorld>>();

/**
 * Returns a driver that concurrent tests share, because starting one takes longer than most tests.
 * Use `makeWorld` instead if the test stops the driver, or waits for a check that runs less often
 * under load, such as measuring disk usage. The test file must call `endSharedWorlds` at the end.
 */
export async function sharedWorld(t: TestContext, subject: DriverSubject): Promise<DriverWorld> {
  let started = shared.get(subject);
  if (!started) {
    started = startWorld(subject);
    shared.set(subject, started);
  }
  const world = (await started).share();
  t.after(() => world.endAttempts());
  return world;
}

async function startWorld(subject: DriverSubject): Promise<DriverWorld> {
  const root = await makeRoot();
  const world = new DriverWorld(root, subject.create(root));
  await world.start();
  return world;
}

const cleaners: (() => Promise<void>)[] = [];
/** Registers cleanup of another shared resource, to be run by `endSharedWorlds`. */
export const addSharedCleanup = (clean: () => Promise<void>) => void cleaners.push(clean);

export async function endSharedWorlds(): Promise<void> {
  for (const clean of cleaners.splice(0)) await clean();
  for (const started of shared.values()) {
    const world = await started;
    await world.end();
    await removeRoot(world.root);
  }
  shared.clear();
}

/** Creates an attempts directory that every user can traverse. */
export async function makeRoot(): Promise<string> {
  const root = await mkdtemp(join(tmpdir(), 'muster-driver-'));
  await chmod(root, 0o711);
  return root;
}

export async function removeRoot(root: string): Promise<void> {
  await rm(root, { recursive: true, force: true, maxRetries: 5 });
}

/**
 * Returns the base launch options for an isolation level. `limits` gets limits too high to be
 * reached.
 */
export function launchAt(level: IsolationLevel): Partial<Launch> {
  return level === 'limits'
    ? { isolationLevel: 'limits', memoryBytes: 512 << 20, pids: 400 }
    : { isolationLevel: level };
}

/**
 * Returns whether the driver supports the isolation level. If not, skips the test with the reason.
 */
export function needsLevel(t: TestContext, world: DriverWorld, level: IsolationLevel): boolean {
  if (world.capabilities?.isolationLevels.includes(level)) return true;
  t.skip(
    world.capabilities?.limitations.map(limitationText).join('; ') ||
      `isolation level ${level} is not available`,
  );
  return false;
}

function withTimeout<Value>(promise: Promise<Value>, what: string): Promise<Value> {
  const timeout = Promise.withResolvers<never>();
  const timer = setTimeout(
    () => timeout.reject(new Error(`timed out waiting for ${what}`)),
    timeoutMs,
  );
  timer.unref();
  const waited = Promise.race([promise, timeout.promise]).finally(() => clearTimeout(timer));
  // Avoid an unhandled rejection if the test never awaits this promise.
  waited.catch(() => undefined);
  return waited;
}

/**
 * Returns the pids whose command line contains the text. Zombies have no command line and never
 * match.
 */
export async function pidsWith(text: string): Promise<number[]> {
  const pids = (await listPids()).filter((pid) => pid !== process.pid);
  return pids.filter((pid) => {
    try {
      // procfs does no disk I/O, and asynchronous reads through the thread pool take twice as long.
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(text);
    } catch {
      return false;
    }
  });
}

/**
 * Waits until no process matches. On a busy host, a killed process can take a while to disappear.
 */
export async function untilNoneWith(text: string): Promise<void> {
  await until(`no command line contains ${text}`, async () => (await pidsWith(text)).length === 0);
}

let uniqueCount = 0;
/**
 * Returns a unique argument for `sleep`, by which a test can find the process in the process list.
 */
export function uniqueSeconds(): string {
  uniqueCount += 1;
  return `${90_000 + (process.pid % 9000)}.${process.hrtime.bigint() % 1_000_000_000n}${uniqueCount}`;
}
