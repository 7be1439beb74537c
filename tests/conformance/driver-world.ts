import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { chmod, mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type {
  AttemptKey,
  Driver,
  DriverCapabilities,
  DriverExit,
  Launch,
} from '../../src/drivers/ports.ts';
import { listPids } from '../../src/lib/system/process-table.ts';
import { timeoutMs, until } from '../support/until.ts';

/** How the suite makes a driver and reaches behind it. */
export interface DriverSubject {
  readonly name: string;
  create(attemptsDirectory: string): Driver;
  /** Pid of the process that would tell a later daemon how the attempt ended. */
  supervisorPid(directory: string): Promise<number>;
  /** Program and arguments of a daemon that does what `driver-daemon.ts` says. */
  readonly daemonCommand: readonly [string, ...string[]];
}

export interface LaunchedAttempt {
  readonly key: AttemptKey;
  readonly directory: string;
  readonly started: Promise<number>;
  readonly exited: Promise<DriverExit>;
  /** What it has written so far. */
  stdout(): Promise<string>;
  stderr(): Promise<string>;
}

interface Watcher {
  readonly started: PromiseWithResolvers<number>;
  readonly exited: PromiseWithResolvers<DriverExit>;
  exits: number;
}

/** A started driver with its own attempts folder, and what happened to its attempts. */
export class DriverWorld {
  readonly root: string;
  readonly driver: Driver;
  capabilities: DriverCapabilities | undefined;
  #watchers = new Map<string, Watcher>();
  readonly #launched: AttemptKey[] = [];

  constructor(root: string, driver: Driver) {
    this.root = root;
    this.driver = driver;
  }

  /** The same driver, for one of several tests that use it: `endAttempts` ends what that one has launched. */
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

  /** Ends what a failed test may have left running. */
  async endAttempts(): Promise<void> {
    for (const key of this.#launched) {
      // A driver that is stopped already has nothing running.
      if (this.exitsOf(key) === 0) await this.driver.signal(key, 'SIGKILL').catch(() => {});
    }
  }

  /** The same, and stops the driver. */
  async end(): Promise<void> {
    await this.endAttempts();
    await this.driver.stop();
  }

  /** How often `exited` was called for it. */
  exitsOf(key: AttemptKey): number {
    return this.#watch(key).exits;
  }

  /** A new attempt's key and folder, as the worker makes them. */
  async makeDirectory(): Promise<{ key: AttemptKey; directory: string }> {
    const key = { taskId: randomUUID(), attempt: 1 };
    const directory = join(this.root, 'active', `${key.taskId}.1`);
    await mkdir(join(this.root, 'active'), { recursive: true, mode: 0o711 });
    await mkdir(join(directory, 'work'), { recursive: true, mode: 0o700 });
    return { key, directory };
  }

  /** Launches a command; the rest of the launch has harmless defaults. */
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
      isolationLevel: 0,
      network: false,
      outputBytes: 64 << 20,
      leased: false,
      ...extra,
    });
    return attempt;
  }

  /** An attempt to be heard of, launched or adopted. */
  attempt(key: AttemptKey, directory: string): LaunchedAttempt {
    this.#launched.push(key);
    const { started, exited } = this.#watch(key);
    const name = `${key.taskId} in ${directory}`;
    return {
      key,
      directory,
      started: inTime(started.promise, `start of ${name}`),
      exited: inTime(exited.promise, `end of ${name}`),
      stdout: () => readFile(join(directory, 'stdout'), 'utf8'),
      stderr: () => readFile(join(directory, 'stderr'), 'utf8'),
    };
  }

  /** Launches, waits for the end, and gives all that is to see. */
  async run(command: readonly string[], extra: Partial<Launch> = {}) {
    const attempt = await this.launch(command, extra);
    const exit = await attempt.exited;
    const [stdout, stderr] = await Promise.all([attempt.stdout(), attempt.stderr()]);
    return { ...attempt, exit, stdout, stderr };
  }
}

/** A driver that has been started; after the test it is stopped and its folder removed. */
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
 * A driver that tests use side by side, as tasks do: to start one for each takes longer than most of them.
 * Not for those that stop it, nor for those that wait for what it does the less often the more there is
 * to do, such as to measure the disk. Whoever uses it calls `endSharedWorlds` at the end.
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
/** For what several tests share besides. */
export const endWithSharedWorlds = (clean: () => Promise<void>) => void cleaners.push(clean);

export async function endSharedWorlds(): Promise<void> {
  for (const clean of cleaners.splice(0)) await clean();
  for (const started of shared.values()) {
    const world = await started;
    await world.end();
    await removeRoot(world.root);
  }
  shared.clear();
}

/** A folder for attempts that every user may go through. */
export async function makeRoot(): Promise<string> {
  const root = await mkdtemp(join(tmpdir(), 'muster-driver-'));
  await chmod(root, 0o711);
  return root;
}

export async function removeRoot(root: string): Promise<void> {
  await rm(root, { recursive: true, force: true, maxRetries: 5 });
}

/** What every launch of a test at this level says. At level 1 there are limits, which are not met. */
export function launchAt(level: number): Partial<Launch> {
  return level === 1
    ? { isolationLevel: 1, memoryBytes: 512 << 20, pids: 400 }
    : { isolationLevel: level };
}

/** Skips the test on a machine whose driver does not have the level, and says why it has not. */
export function needsLevel(t: TestContext, world: DriverWorld, level: number): boolean {
  if (world.capabilities?.isolationLevels.includes(level)) return true;
  t.skip(world.capabilities?.notes.join('; ') || `isolation level ${level} is missing`);
  return false;
}

function inTime<Value>(promise: Promise<Value>, what: string): Promise<Value> {
  const late = Promise.withResolvers<never>();
  const timer = setTimeout(() => late.reject(new Error(`no ${what} in time`)), timeoutMs);
  timer.unref();
  const waited = Promise.race([promise, late.promise]).finally(() => clearTimeout(timer));
  // Who does not wait for it does not mind.
  waited.catch(() => undefined);
  return waited;
}

/** Pids of processes with this text in their command line. Zombies have none and do not count. */
export async function pidsWith(text: string): Promise<number[]> {
  const pids = (await listPids()).filter((pid) => pid !== process.pid);
  return pids.filter((pid) => {
    try {
      // No disk is asked: a trip through the thread pool for each would take twice as long.
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(text);
    } catch {
      return false;
    }
  });
}

/** A killed process is gone a moment after the signal, on a busy machine a long one. */
export async function untilNoneWith(text: string): Promise<void> {
  await until(
    `no process has ${text} in its command`,
    async () => (await pidsWith(text)).length === 0,
  );
}

let markCount = 0;
/** A time to sleep that no other process sleeps: by it a process is found again. */
export function uniqueSeconds(): string {
  markCount += 1;
  return `${90_000 + (process.pid % 9000)}.${process.hrtime.bigint() % 1_000_000_000n}${markCount}`;
}
