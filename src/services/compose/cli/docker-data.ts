/** Takes over the data of a project that has run under Docker on this machine. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { Cli } from '../../../cli/cli.ts';
import { MusterError } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';
import {
  describeFailure,
  ProgramError,
  runProgram,
  startProgram,
  userEnvironment,
} from '../../../lib/system/programs.ts';
import type { Scope } from '../model/translate/draft.ts';
import { resourceName } from '../model/translate/names.ts';

/** Where Docker keeps its volumes by default. They remain there after it is stopped or uninstalled. */
const defaultDirectory = '/var/lib/docker/volumes';
const engineTimeoutMs = 20_000;

export class DockerData {
  readonly #cli: Cli;
  readonly #scope: Scope;
  /** Maps each volume that was looked up to its directory, or to null if Docker does not have it. */
  readonly #directories = new Map<string, string | null>();
  #names: Promise<readonly string[] | undefined> | undefined;

  constructor(cli: Cli, scope: Scope) {
    this.#cli = cli;
    this.#scope = scope;
  }

  /** Rejects with CONFLICT while Docker runs the project, because both would write to the same files. */
  async assertProjectIsDown(): Promise<void> {
    const { project, source } = this.#scope;
    const label = 'label=com.docker.compose.project';
    await assertUnused('this project', `${label}=${project.name}`);
    await assertUnused('this project', `${label}.working_dir=${source.directory}`);
  }

  /** Returns those of the volumes that Docker has. Rejects if one of them cannot be imported. */
  async find<Volume extends { readonly name: string }>(
    volumes: readonly Volume[],
  ): Promise<Volume[]> {
    const { volumeKeys, externalVolumes } = this.#scope;
    for (const { name } of volumes) {
      // Read only what this process found in the files, whatever the server requests.
      if (!this.#directories.has(name) && (volumeKeys.has(name) || externalVolumes.has(name)))
        this.#directories.set(name, await this.#directoryOf(name));
    }
    return volumes.filter(({ name }) => this.#directories.get(name));
  }

  /** Copies a volume that `find` has returned, with its owners and attributes. Docker keeps the original. */
  async import({ name, node }: { readonly name: string; readonly node: string }): Promise<void> {
    const { project, source, externalVolumes } = this.#scope;
    await assertUnused(`the volume ${name}`, `volume=${this.#dockerName(name)}`);
    await this.#cli.note(`muster: importing the Docker volume ${name}`);
    const member = !externalVolumes.has(name) && {
      project: project.name,
      ...(project.isNameDerived && { project_directory: source.directory }),
    };
    const archive = Readable.from(archiveOf(this.#directories.get(name) ?? ''), {
      objectMode: false,
    });
    const client = await this.#cli.client();
    await client.importVolume(name, archive, { node, ...member }).finally(() => archive.destroy());
  }

  /** Docker does not shorten long names. */
  #dockerName(name: string): string {
    const { project, volumeKeys } = this.#scope;
    const key = volumeKeys.get(name) ?? '';
    return resourceName(project.name, key) === name ? `${project.name}_${key}` : name;
  }

  async #directoryOf(volume: string): Promise<string | null> {
    const name = this.#dockerName(volume);
    this.#names ??= docker('volume', 'ls', '--quiet').catch(async (error: unknown) => {
      if (!(error instanceof ProgramError && error.failure === 'not_installed'))
        await this.#cli.note(
          printable(
            `muster: cannot list Docker's volumes for an import: ${describeFailure(error)}`,
          ),
        );
      return undefined;
    });
    const names = await this.#names;
    const fallback = join(defaultDirectory, name, '_data');
    if (names === undefined) return existsSync(fallback) ? fallback : null;
    if (!names.includes(name)) return null;
    const format = '{{.Driver}} {{len .Options}}\n{{.Mountpoint}}';
    const [kind, directory = ''] = await docker('volume', 'inspect', '--format', format, name);
    // With another driver or with options, the files are there only while a container uses the volume.
    if (kind === 'local 0' && process.getuid?.() === 0 && existsSync(directory)) return directory;
    throw new MusterError('CONFLICT', `Docker has a volume ${name}, whose files cannot be read`, {
      details: 'only root can import a volume automatically, and only a plain local one',
      suggestion: `to start with an empty volume, pass --skip-import. To keep the data, run "docker run --rm -v ${name}:/v:ro busybox tar -cC /v . | muster volumes import ${volume} -", and deploy with --adopt`,
    });
  }
}

async function docker(...args: readonly string[]): Promise<readonly string[]> {
  const options = { env: userEnvironment(), timeoutMs: engineTimeoutMs };
  return (await runProgram('docker', args, options)).split('\n').filter(Boolean);
}

async function assertUnused(what: string, filter: string): Promise<void> {
  // Muster's own containers inherit the project label from an image that Compose has built, but not this one.
  const ofCompose = filter.startsWith('label')
    ? ['--filter', 'label=com.docker.compose.oneoff']
    : [];
  const names = await docker(
    'ps',
    '--filter',
    filter,
    ...ofCompose,
    '--format',
    '{{.Names}}',
  ).catch(() => []);
  if (names.length === 0) return;
  throw new MusterError('CONFLICT', `Docker is still using ${what}`, {
    details: `running containers: ${names.join(', ')}`,
    suggestion: 'run docker compose down, without --volumes, and deploy again',
  });
}

/** The padding at the end of a tar archive is shorter than this. */
const trailerBytes = 32 << 10;

/** Withholds the end of the archive until tar has succeeded, so that a partial copy is never imported. */
async function* archiveOf(directory: string): AsyncGenerator<Buffer> {
  const options = ['--numeric-owner', '--format=posix', '--acls', '--xattrs', '--xattrs-include=*'];
  const tar = startProgram('tar', ['-cS', ...options, '-C', directory, '.'], {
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
      throw new MusterError('UNAVAILABLE', `GNU tar cannot read ${directory}`, {
        details: (await errors).slice(-500),
      });
    }
    yield held;
  } finally {
    tar.kill();
  }
}
