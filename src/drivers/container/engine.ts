import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { lstat, mkdir, readlink, rm, symlink } from 'node:fs/promises';
import { type IncomingMessage, request } from 'node:http';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { pipeline, Readable } from 'node:stream';
import { text as textOf } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { MusterError, toMusterError } from '../../lib/errors.ts';

const run = promisify(execFile);
/** Without an answer for so long, an engine counts as absent. */
const answerMs = 10_000;
/** It has work to do when it is asked of a container. While it restarts, its socket takes questions, too. */
const busyAnswerMs = 60_000;
/** So many events Docker remembers until it ends: `eventsLimit` in its source. */
const eventsRemembered = 256;
const answerBytesMax = 16 << 20;

/** What an image says of itself, as far as it is read. */
export interface ImageConfig {
  readonly WorkingDir?: string;
  readonly Entrypoint?: string[] | null;
  readonly Cmd?: string[] | null;
  readonly StopSignal?: string;
}

/** What an engine says of what it has, as far as it is read. */
interface EngineThings {
  readonly image: {
    readonly Id: string;
    readonly Size: number;
    readonly Architecture: string;
    readonly Config: ImageConfig;
  };
  readonly container: {
    readonly State: {
      readonly Status: string;
      readonly ExitCode: number;
      readonly OOMKilled: boolean;
      readonly Error: string;
      readonly Pid: number;
    };
  };
}
export type ContainerState = EngineThings['container']['State'];

/** Docker or Podman, by the program that people use: it knows where its engine is, and who is logged in. */
export class Engine {
  readonly program: 'docker' | 'podman';
  readonly #env: NodeJS.ProcessEnv;
  #socketPath: Promise<string | undefined> | undefined;

  constructor(program: 'docker' | 'podman', env: NodeJS.ProcessEnv) {
    this.program = program;
    // It would stand in the output of each task.
    this.#env = { ...env, PODMAN_IGNORE_CGROUPSV1_WARNING: 'yes' };
  }

  /**
   * Resolves with what it prints. Rejects with UNAVAILABLE and its complaint.
   * @param input for its standard input
   */
  async request(args: readonly string[], timeoutMs = 0, input?: Readable): Promise<string> {
    try {
      const options = { env: this.#env, timeout: timeoutMs, maxBuffer: answerBytesMax };
      const asked = run(this.program, args, options);
      // Whoever does not read to the end says why.
      if (input && asked.child.stdin) pipeline(input, asked.child.stdin, () => undefined);
      return (await asked).stdout.trim();
    } catch (error) {
      // Who is not there has said nothing.
      const said = error instanceof Error && 'stderr' in error ? error.stderr : '';
      throw complaint(this.program, said === '' ? error : said);
    }
  }

  /** The same for what takes long: each line is told as it comes. */
  async follow(
    args: readonly string[],
    hear: (line: string) => void,
    signal?: AbortSignal,
  ): Promise<void> {
    const stdio = ['ignore', 'pipe', 'pipe'] as const;
    const child = spawn(this.program, args, { env: this.#env, stdio: [...stdio], signal });
    const ended = new Promise<number | null>((resolve, reject) => {
      child.on('error', reject).on('close', resolve);
    });
    createInterface(child.stdout).on('line', hear);
    let problem = '';
    child.stderr.on('data', (text: Buffer) => {
      problem = `${problem}${text}`.slice(-2000);
    });
    if ((await ended) !== 0) throw complaint(this.program, problem);
  }

  /** What it prints, as it comes. Whoever destroys that ends it; it breaks off when the program fails. */
  read(args: readonly string[]): Readable {
    const child = spawn(this.program, args, { env: this.#env, stdio: ['ignore', 'pipe', 'pipe'] });
    let problem = '';
    child.stderr.on('data', (text: Buffer) => {
      problem = `${problem}${text}`.slice(-2000);
    });
    const failed = Promise.withResolvers<void>();
    failed.promise.catch(() => undefined);
    child.on('error', failed.reject).on('close', (code) => {
      if (code === 0) failed.resolve();
      else failed.reject(complaint(this.program, problem));
    });
    async function* whole() {
      try {
        yield* child.stdout;
        await failed.promise;
      } finally {
        child.kill();
      }
    }
    return Readable.from(whole(), { objectMode: false });
  }

  /**
   * Where it listens, if that is on this machine. What is asked for each container is asked there: to start
   * a program takes fifty times as long.
   */
  async #findSocket(): Promise<string | undefined> {
    if (this.program === 'podman') return undefined;
    const asked = ['context', 'inspect', '--format', '{{.Endpoints.docker.Host}}'];
    const address = await this.request(asked, answerMs).catch(() => '');
    return /^unix:\/\/(.+)/.exec(address)?.[1];
  }

  /** Why it cannot be asked for anything just now; null: it can. */
  async problem(): Promise<string | null> {
    const asked = ['version', '--format', '{{.Server.Version}}'];
    return await this.request(asked, answerMs).then(() => null, detailsOf);
  }

  /** Null: it has nothing of that name. Rejects with UNAVAILABLE when it does not answer. */
  async inspect<Kind extends keyof EngineThings>(
    kind: Kind,
    name: string,
  ): Promise<EngineThings[Kind] | null> {
    const socketPath = await (this.#socketPath ??= this.#findSocket());
    if (socketPath === undefined) {
      const told = await this.request([kind, 'inspect', name]).catch((error: unknown) => {
        if (isNothing(error)) return '[]';
        throw error;
      });
      // The engine's own answer.
      const [found = null] = JSON.parse(told) as EngineThings[Kind][];
      return found;
    }
    const path = `/${kind}s/${encodeURIComponent(name)}/json`;
    const told = await this.#askSocket(socketPath, 'GET', path);
    // The same in another form.
    return told === '' ? null : (JSON.parse(told) as EngineThings[Kind]);
  }

  /**
   * Whether this container ended by itself, for all that its engine knows: one that stops ends all of them,
   * and the next one tells how they ended as if that had been their own doing. Rejects with UNAVAILABLE.
   * @param wallMs now
   */
  async hasSeenEnd(name: string, wallMs: number): Promise<boolean> {
    const socketPath = await (this.#socketPath ??= this.#findSocket());
    // Podman has no daemon that could stop.
    if (socketPath === undefined) return true;
    const countOf = async (filters: object) => {
      const asked = {
        since: '0',
        until: String(wallMs / 1000),
        filters: JSON.stringify(filters),
      };
      const told = await this.#askSocket(
        socketPath,
        'GET',
        `/events?${new URLSearchParams(asked)}`,
      );
      return told.split('\n').filter(Boolean).length;
    };
    if ((await countOf({ container: [name], event: ['die'] })) > 0) return true;
    return (await countOf({})) >= eventsRemembered;
  }

  /** Ends the container, too, if there is one. Rejects with UNAVAILABLE when the engine does not answer. */
  async remove(name: string): Promise<void> {
    const socketPath = await (this.#socketPath ??= this.#findSocket());
    if (socketPath === undefined) {
      await this.request(['rm', '--force', '--volumes', name]).catch((error: unknown) => {
        if (!isNothing(error)) throw error;
      });
    } else {
      const path = `/containers/${encodeURIComponent(name)}?force=1&v=1`;
      await this.#askSocket(socketPath, 'DELETE', path);
    }
  }

  /** Resolves with what is there; with nothing where there is nothing. */
  async #askSocket(socketPath: string, method: string, path: string): Promise<string> {
    const answered = Promise.withResolvers<IncomingMessage>();
    const signal = AbortSignal.timeout(busyAnswerMs);
    request({ socketPath, method, path, agent: false, signal }, answered.resolve)
      .on('error', answered.reject)
      .end();
    try {
      const answer = await answered.promise;
      const told = await textOf(answer);
      return answer.statusCode === 200 ? told : '';
    } catch (error) {
      throw complaint(this.program, error);
    }
  }

  /** Starts a script for sh, which goes on without this process. */
  detachShell(
    script: string,
    args: readonly string[],
    stdio: readonly ('pipe' | 'ignore' | number)[] = ['ignore', 'ignore', 'ignore'],
  ): ChildProcess {
    const options = { env: this.#env, detached: true, stdio: [...stdio] };
    const child = spawn('sh', ['-c', script, 'sh', ...args], options);
    child.on('error', () => undefined).unref();
    return child;
  }
}

const networkName = 'muster';
const isClosed = 'com.docker.network.bridge.enable_icc';

/**
 * A network in which containers reach the outside and not each other: they are of different people. Made
 * once. Without a name: the engine has none such, and why.
 */
export async function findNetwork(
  engine: Engine,
): Promise<{ readonly name?: string; readonly problem?: string }> {
  const problem = 'containers with a way out reach the ports of each other';
  if (engine.program === 'podman') {
    // A bridge of Podman's keeps none apart; with this, each container has a network of its own.
    const asked = ['info', '--format', '{{.Host.Slirp4NetNS.Executable}}'];
    const program = await engine.request(asked).catch(() => '');
    if (program !== '') return { name: 'slirp4netns' };
    return { problem: `${problem}: to change that, install slirp4netns and restart the node` };
  }
  const format = `{{index .Options "${isClosed}"}}`;
  const inspect = () => engine.request(['network', 'inspect', '--format', format, networkName]);
  const create = ['network', 'create', '--opt', `${isClosed}=false`, networkName];
  try {
    // Another daemon may make it at the same moment.
    const found = await inspect().catch(() => engine.request(create).then(inspect, inspect));
    if (found === 'false') return { name: networkName };
    return { problem: `${problem}: the network ${networkName} is not Muster's` };
  } catch (error) {
    return { problem: `${problem}: ${detailsOf(error)}` };
  }
}

/** The Docker of this machine, or its Podman; else why there is none; null: none is installed. */
export async function findEngine(
  env: NodeJS.ProcessEnv,
  directory: string,
): Promise<Engine | string | null> {
  const docker = new Engine('docker', env);
  const problem = await docker.problem();
  if (problem === null) return docker;
  const podman = new Engine('podman', env);
  const otherProblem = await tryPodman(podman, directory).then(() => null, detailsOf);
  if (otherProblem === null) return podman;
  // Who has started neither wants to hear of the one that was to be there.
  const problems = [problem, otherProblem].filter((one) => !one.includes('ENOENT'));
  return problems[0] ?? null;
}

/**
 * Podman always answers, and may be unable to run anything all the same: so it runs a program of this
 * machine, in a container that has no files but those.
 */
async function tryPodman(podman: Engine, directory: string): Promise<void> {
  const root = join(directory, 'podman-test');
  await rm(root, { recursive: true, force: true });
  await mkdir(root, { recursive: true });
  const shown: string[] = [];
  for (const name of ['usr', 'bin', 'lib', 'lib64']) {
    const found = await lstat(join('/', name)).catch(() => undefined);
    if (found?.isSymbolicLink()) {
      await symlink(await readlink(join('/', name)), join(root, name));
    } else if (found) shown.push('--volume', `/${name}:/${name}:ro`);
  }
  const how = ['run', '--rm', '--network', 'none', ...shown, '--rootfs', root];
  try {
    await podman.request([...how, '/usr/bin/env', 'true'], answerMs);
  } finally {
    await rm(root, { recursive: true, force: true });
  }
}

/** Does it complain that there is nothing of that name? */
function isNothing(error: unknown): boolean {
  return /no such|not known/i.test(detailsOf(error));
}

function detailsOf(error: unknown): string {
  return toMusterError(error).details ?? '';
}

function complaint(program: string, said: unknown): MusterError {
  // What it was about to do stands before it.
  const [details = ''] = String(said)
    .trim()
    .split(/(?:^|\n)Error(?: response from daemon)?: /)
    .slice(-1);
  return new MusterError('UNAVAILABLE', `${program} refused`, { details: details.slice(0, 1000) });
}
