/** Reads the containers and volumes of the Docker and Podman installations that the user can reach. */
import { existsSync, readdirSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { MusterError } from '../../lib/errors.ts';
import {
  describeFailure,
  runProgram,
  startProgram,
  userEnvironment,
} from '../../lib/system/programs.ts';

const engineTimeoutMs = 60_000;
const tarOptions = [
  '-cS',
  '--numeric-owner',
  '--format=posix',
  '--acls',
  '--xattrs',
  '--xattrs-include=*',
];
/** Docker copies files only from a container, which needs an image. It is never started. */
const emptyImage = 'muster-import:empty';
const emptyTarBytes = 1024;

/** The fields of `container inspect` that Muster reads. */
interface EngineContainer {
  readonly Config: { readonly Labels: Readonly<Record<string, string>> };
  readonly Mounts: readonly { readonly Name?: string; readonly Destination: string }[];
}

export class LocalEngine {
  readonly title: 'Docker' | 'Podman';
  readonly #command: readonly string[];
  /** Where the engine keeps its volumes by default. They remain there after it is stopped or uninstalled. */
  readonly #directory: string;
  readonly #isRootless: boolean;
  #isResponding = true;
  volumes: readonly string[] = [];
  /** Why `volumes` is empty although the engine may have some. */
  problem: string | undefined;

  constructor(
    title: LocalEngine['title'],
    command: readonly string[],
    directory: string,
    isRootless: boolean,
  ) {
    this.title = title;
    this.#command = command;
    this.#directory = directory;
    this.#isRootless = isRootless;
  }

  async load(): Promise<this> {
    try {
      this.volumes = await this.query('volume', 'ls', '--quiet');
    } catch (error) {
      this.#isResponding = false;
      const stored = listDirectory(this.#directory);
      if (stored && (stored.length === 0 || !this.#isRootless)) this.volumes = stored;
      else this.problem = describeFailure(error).slice(0, 200);
    }
    return this;
  }

  /** Returns the lines of a command's output, or none if the engine was unavailable from the start. */
  async query(...args: readonly string[]): Promise<readonly string[]> {
    return this.#isResponding ? (await this.#run(args)).split('\n').filter(Boolean) : [];
  }

  #run(args: readonly string[], input?: string): Promise<string> {
    const [program = '', ...rest] = [...this.#command, ...args];
    return runProgram(program, rest, {
      env: userEnvironment(),
      cwd: '/',
      timeoutMs: engineTimeoutMs,
      input,
    });
  }

  /** The running and stopped containers that match all filters. */
  async containers(filters: readonly string[]): Promise<readonly EngineContainer[]> {
    const ids = await this.query(
      'ps',
      '--all',
      '--quiet',
      ...filters.flatMap((it) => ['--filter', it]),
    );
    if (ids.length === 0) return [];
    // The user's own engine is trusted to return this shape.
    return JSON.parse(await this.#run(['container', 'inspect', ...ids])) as EngineContainer[];
  }

  /** Yields a tar archive of a volume, with the owners that its containers see. */
  async *archive(volume: string): AsyncGenerator<Buffer, void> {
    const format = '{{.Driver}} {{len .Options}}\n{{.Mountpoint}}';
    const [kind = 'local 0', directory = join(this.#directory, volume, '_data')] = await this.query(
      'volume',
      'inspect',
      '--format',
      format,
      volume,
    );
    // With another driver or with options, the files are there only while a container uses the volume.
    const isPlain = kind === 'local 0' && existsSync(directory);
    const tar = ['tar', ...tarOptions, '-C', directory, '.'];
    const security =
      this.title === 'Docker' ? await this.query('info', '--format', '{{.SecurityOptions}}') : [];
    const hasHostIds = !this.#isRootless && !/rootless|userns/.test(security.join());
    if (isPlain && hasHostIds && process.getuid?.() === 0) return yield* outputOf(tar);
    if (this.title === 'Podman') {
      const script = `path=$(podman volume mount "$0") && cd "\${path:?}" || exit; "$@"; status=$?; cd /; podman volume unmount "$0" >&2; exit $status`;
      const prefix = this.#isRootless ? [...this.#command, 'unshare'] : [];
      return yield* outputOf([...prefix, 'sh', '-c', script, volume, 'tar', ...tarOptions, '.']);
    }
    await this.#run(['import', '-', emptyImage], '\0'.repeat(emptyTarBytes));
    const [id = ''] = await this.query(
      'create',
      '--volume',
      `${volume}:/volume:ro,nocopy`,
      emptyImage,
      '-',
    );
    try {
      yield* outputOf([...this.#command, 'cp', `${id}:/volume/.`, '-']);
    } finally {
      await this.query('rm', id)
        .then(() => this.query('rmi', emptyImage))
        .catch(() => undefined);
    }
  }
}

/** Returns undefined if the directory may exist, but cannot be read. */
function listDirectory(path: string): string[] | undefined {
  try {
    return readdirSync(path);
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'ENOENT' ? [] : undefined;
  }
}

/** Under sudo, the result includes the rootless engines of the user who ran it. */
export async function findEngines(): Promise<readonly LocalEngine[]> {
  const { SUDO_UID, SUDO_GID, XDG_DATA_HOME, CONTAINERS_STORAGE_CONF, CONTAINER_HOST } =
    userEnvironment();
  const isRoot = process.getuid?.() === 0;
  const engines = [new LocalEngine('Docker', ['docker'], '/var/lib/docker/volumes', false)];
  const podmanVolumes = 'containers/storage/volumes';
  const own = join(
    isRoot ? '/var/lib' : (XDG_DATA_HOME ?? join(homedir(), '.local/share')),
    podmanVolumes,
  );
  // Podman would create its storage for a user who has never run it.
  const isUsed = CONTAINERS_STORAGE_CONF || CONTAINER_HOST || existsSync(join(own, '../..'));
  if (isUsed) engines.push(new LocalEngine('Podman', ['podman'], own, !isRoot));
  if (isRoot && SUDO_UID && SUDO_UID !== '0') {
    const home =
      (await runProgram('getent', ['passwd', SUDO_UID]).catch(() => '')).split(':')[5] ?? '/';
    const runtime = `/run/user/${SUDO_UID}`;
    const asUser = [
      ...['setpriv', `--reuid=${SUDO_UID}`, `--regid=${SUDO_GID}`, '--init-groups', '--reset-env'],
      ...['env', ...(existsSync(runtime) ? [`XDG_RUNTIME_DIR=${runtime}`] : [])],
    ];
    for (const [title, command, path] of [
      ['Docker', ['docker', `--host=unix://${runtime}/docker.sock`], 'docker/volumes'],
      ['Podman', ['podman'], podmanVolumes],
    ] as const) {
      const directory = join(home, '.local/share', path);
      if (existsSync(directory))
        engines.push(new LocalEngine(title, [...asUser, ...command], directory, true));
    }
  }
  return await Promise.all(engines.map((engine) => engine.load()));
}

/** The padding at the end of a tar archive is shorter than this. */
const trailerBytes = 32 << 10;

/** Withholds the end of the archive until tar has succeeded, so that a partial copy is never imported. */
async function* outputOf([program = '', ...args]: readonly string[]): AsyncGenerator<Buffer, void> {
  const tar = startProgram(program, args, {
    env: userEnvironment(),
    cwd: '/',
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const status = new Promise((resolve) => tar.once('close', resolve).once('error', resolve));
  const errors = text(tar.stderr).catch(() => '');
  const chunks: AsyncIterable<Buffer> = tar.stdout;
  let held = Buffer.alloc(0);
  try {
    for await (const chunk of chunks) {
      held = Buffer.concat([held, chunk]);
      if (held.length > trailerBytes) yield held.subarray(0, -trailerBytes);
      held = held.subarray(-trailerBytes);
    }
    if ((await status) !== 0) {
      throw new MusterError('UNAVAILABLE', 'the volume cannot be read for the import', {
        suggestion: 'deploy with sudo, or pass --skip-import to start with empty volumes',
        details: (await errors).slice(-500),
      });
    }
    yield held;
  } finally {
    tar.kill();
  }
}
