/** Takes over the data of a project that has run under Docker or Podman on this machine. */
import { Readable } from 'node:stream';
import type { ProjectPlanView } from '../../apps/compose/api.ts';
import { resolvePath } from '../../apps/compose/model/loader/paths.ts';
import { sharedNetworksOf } from '../../apps/compose/model/shared-networks.ts';
import type { Draft, Scope } from '../../apps/compose/model/translate/draft.ts';
import { hasImage } from '../../apps/compose/model/translate/storage.ts';
import { anonymousVolumeName, resourceName } from '../../apps/services/projects/model/names.ts';
import type { AccessItem } from '../../domain/changes/allow.ts';
import { volatilePath } from '../../execution/images/model/declared-volumes.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { findEngines, type LocalEngine } from './local-engines.ts';

const label = 'com.docker.compose';
/** Muster's own containers inherit the project label from an image of Compose, but not this one. */
const ofCompose = `label=${label}.container-number`;
const anonymousName = /^[0-9a-f]{64}$/;

interface Original {
  readonly engine: LocalEngine;
  readonly volume: string;
}

type Import = ProjectPlanView['new_volumes'][number] & Original;

export class DockerData {
  readonly #cli: Cli;
  readonly #scope: Scope;
  #found: Promise<readonly LocalEngine[]> | undefined;
  /** The anonymous volumes of the project's containers, by their names in the cluster. */
  readonly #anonymous = new Map<string, Original>();
  /** The engine that still has a container, by the key of the service. */
  readonly #containers = new Map<string, LocalEngine>();

  constructor(cli: Cli, scope: Scope) {
    this.#cli = cli;
    this.#scope = scope;
  }

  /** No engine can have run a project without images, but it may hold an external volume. */
  async #engines(): Promise<readonly LocalEngine[]> {
    const { drafts, externalVolumes } = this.#scope;
    return drafts.values().some(hasImage) || externalVolumes.size > 0
      ? await (this.#found ??= findEngines())
      : [];
  }

  /** Rejects with CONFLICT while an engine runs the project, because both would write to the same files. */
  async assertProjectIsDown(): Promise<void> {
    const { project, source } = this.#scope;
    for (const engine of await this.#engines())
      for (const filter of [`project=${project.name}`, `project.working_dir=${source.directory}`])
        await assertUnused(engine, 'this project', [`label=${label}.${filter}`, ofCompose]);
  }

  /** Reports the external networks that put containers on the LAN, which the file itself does not show. */
  async checkNetworks(): Promise<void> {
    const networks = sharedNetworksOf(this.#scope.project);
    for (const engine of networks.length > 0 ? await this.#engines() : []) {
      const known = await engine.query('network', 'ls', '--format', '{{.Name}} {{.Driver}}');
      for (const { name, at } of networks) {
        const driver = ['macvlan', 'ipvlan'].find((it) => known.includes(`${name} ${it}`));
        if (driver)
          at.problem(
            `in ${engine.title}, this network has the ${driver} driver, which is not supported: publish ports, or use network_mode: host`,
          );
      }
    }
  }

  /** Finds the anonymous volumes of the project's containers. Returns `image_volumes` for the request. */
  async imageVolumes(): Promise<Record<string, string[]> | undefined> {
    const { project, drafts } = this.#scope;
    const paths = new Map<string, string[]>();
    for (const engine of await this.#engines()) {
      for (const { Config, Mounts } of await engine.containers([
        `label=${label}.project=${project.name}`,
        `${ofCompose}=1`,
      ])) {
        const draft = drafts.get(Config.Labels[`${label}.service`]);
        if (draft?.replicas !== 1 || Config.Labels[`${label}.oneoff`] === 'True') continue;
        const { key } = draft;
        if (this.#containers.has(key)) continue;
        this.#containers.set(key, engine);
        for (const { Name: volume, Destination } of Mounts) {
          if (!volume) continue;
          const target = resolvePath('/', Destination);
          this.#anonymous.set(anonymousVolumeName(project.name, key, target), { engine, volume });
          if (anonymousName.test(volume) && needsVolume(draft, target))
            paths.set(key, [...(paths.get(key) ?? []), target].toSorted());
        }
      }
    }
    return paths.size > 0 ? Object.fromEntries(paths) : undefined;
  }

  /** Returns those of the volumes that an engine has. Docker takes precedence over Podman. */
  async find(volumes: ProjectPlanView['new_volumes']): Promise<Import[]> {
    const { project, volumeKeys, externalVolumes } = this.#scope;
    const engines = volumes.length > 0 ? await this.#engines() : [];
    return volumes.flatMap(({ name, node }) => {
      const key = volumeKeys.get(name);
      // Docker does not shorten long names.
      const volume =
        resourceName(project.name, key ?? '') === name ? `${project.name}_${key}` : name;
      // Read only what this process found in the files, whatever the server requests.
      const engine =
        (key !== undefined || externalVolumes.has(name)) &&
        engines.find((it) => it.volumes.includes(volume));
      const original = engine ? { engine, volume } : this.#anonymous.get(name);
      return original ? { name, node, ...original } : [];
    });
  }

  /**
   * Lists the imports that may hold another application's data, because the file chose their names.
   * @param isNamedByUser Whether the project's name is that of its directory, or comes from `--project`.
   */
  async foreignVolumes(
    { new_volumes: volumes }: ProjectPlanView,
    isNamedByUser: boolean,
  ): Promise<AccessItem[]> {
    const isOwn = ({ name, volume }: Import) =>
      isNamedByUser &&
      (volume.startsWith(`${this.#scope.project.name}_`) || this.#anonymous.has(name));
    return (await this.find(volumes))
      .filter((it) => !isOwn(it))
      .map(({ engine, name }) => ({
        name: `volume:${name}`,
        description: `a copy of a ${engine.title} volume`,
      }));
  }

  /** Lists the imports for the user to confirm, and the volumes that start empty although data may exist. */
  async describe({ new_volumes: volumes, services }: ProjectPlanView): Promise<string[]> {
    const imports = await this.find(volumes);
    const lines = imports.map(
      ({ engine, volume, name }) =>
        `a copy of the ${engine.title} volume ${volume === name ? name : `${volume.slice(0, 12)} as ${name}`}`,
    );
    const created = services.flatMap(
      ({ key, action }) =>
        (action === 'create' && !this.#containers.has(key) && this.#scope.drafts.get(key)) || [],
    );
    for (const engine of await this.#engines()) {
      if (engine.problem !== undefined && volumes.length > imports.length)
        lines.push(
          `empty volumes, although ${engine.title} may have their data; to import it, start ${engine.title} or use sudo (${engine.problem})`,
        );
      lines.push(...(await this.#detached(engine, created)));
    }
    return lines;
  }

  /** After `docker compose down`, nothing records the container to which an anonymous volume belonged. */
  async #detached(engine: LocalEngine, drafts: readonly Draft[]): Promise<string[]> {
    if (drafts.length === 0 || !engine.volumes.some((name) => anonymousName.test(name))) return [];
    const dangling = await engine.query('volume', 'ls', '--quiet', '--filter', 'dangling=true');
    const format = '{{range $path, $_ := .Config.Volumes}}{{println $path}}{{end}}';
    const lines = [];
    for (const draft of dangling.some((name) => anonymousName.test(name)) ? drafts : []) {
      const { key, spec, volumes } = draft;
      // An engine that lacks the image has not run the service.
      const declared = await engine
        .query('image', 'inspect', '--format', format, '--', spec.image ?? '')
        .catch(() => undefined);
      const paths = declared && [
        ...declared.filter((path) => needsVolume(draft, resolvePath('/', path))),
        ...volumes.flatMap(({ name, target }) =>
          name === anonymousVolumeName(this.#scope.project.name, key, target) ? target : [],
        ),
      ];
      if (paths?.length)
        lines.push(
          `an empty ${paths.join(' and ')} for ${key}; if one of the unused anonymous volumes of ${engine.title} has its data, mount that as an external volume`,
        );
    }
    return lines;
  }

  /** Copies a volume with its owners and attributes. The engine keeps the original. */
  async import({ name, node, engine, volume }: Import): Promise<void> {
    const { project, source, externalVolumes } = this.#scope;
    await assertUnused(engine, `the volume ${volume}`, [`volume=${volume}`]);
    await this.#cli.note(`muster: importing the ${engine.title} volume ${volume}`);
    const member = !externalVolumes.has(name) && {
      project: project.name,
      ...(project.isNameDerived && { project_directory: source.directory }),
    };
    const archive = Readable.from(engine.archive(volume), { objectMode: false });
    const client = await this.#cli.client();
    await client.importVolume(name, archive, { node, ...member }).finally(() => archive.destroy());
  }

  async adviseRemoval(): Promise<void> {
    for (const { title } of new Set(this.#containers.values()))
      await this.#cli.note(
        `muster: ${title} still has containers of this project, and may start them at boot; remove them with ${title.toLowerCase()} compose down`,
      );
  }
}

/** Whether a `VOLUME` of the service's image at this path would hold data. */
function needsVolume({ volumes, binds, container }: Draft, path: string): boolean {
  const isMounted = [...volumes, ...binds, ...(container.host_paths ?? [])].some(
    ({ target }) => target === path,
  );
  return !isMounted && !container.tmpfs?.[path] && !volatilePath.test(path);
}

async function assertUnused(
  engine: LocalEngine,
  what: string,
  filters: readonly string[],
): Promise<void> {
  const names = await engine.query(
    'ps',
    ...filters.flatMap((it) => ['--filter', it]),
    '--format',
    '{{.Names}}',
  );
  if (names.length === 0) return;
  throw new MusterError('CONFLICT', `${engine.title} is still using ${what}`, {
    details: `running containers: ${names.join(', ')}`,
    suggestion: `run ${engine.title.toLowerCase()} compose stop, and deploy again`,
  });
}
