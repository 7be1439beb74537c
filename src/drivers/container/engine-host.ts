import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { directoryLabel } from './create-arguments.ts';
import { Engine, findEngine, findNetwork } from './engine.ts';
import { EngineImages } from './engine-images.ts';

/** How often it is looked whether there is an engine. */
const lookMs = 20_000;

export interface EngineHostDeps {
  /** For the engine's own files; attempts may be anywhere. */
  readonly directory: string;
  readonly env: NodeJS.ProcessEnv;
  readonly clock: Clock;
  readonly log: Log;
}

export interface EngineStatus {
  /** Can containers be started now? */
  readonly isThere: boolean;
  /** Why not, or what they lack. */
  readonly problem: string | undefined;
}

/**
 * Finds the engine of this machine, and tells when it comes and goes: Docker may start after its node, be
 * installed later, and is away while it is upgraded.
 */
export class EngineHost {
  readonly #deps: EngineHostDeps;
  #engine: Engine | null = null;
  #images: EngineImages | null = null;
  #network: Awaited<ReturnType<typeof findNetwork>> = {};
  #changed: (status: EngineStatus) => void = () => {};
  #cancelLook = () => {};
  #isStopped = false;

  constructor(deps: EngineHostDeps) {
    this.#deps = deps;
  }

  /** Null: none was seen yet. One that is away stays the engine. */
  get engine(): Engine | null {
    return this.#engine;
  }

  get images(): EngineImages | null {
    return this.#images;
  }

  /** Of the network that keeps containers apart; undefined: there is none. */
  get networkName(): string | undefined {
    return this.#network.name;
  }

  /** Resolves with how it is now. @param changed is told from then on */
  async start(changed: (status: EngineStatus) => void): Promise<EngineStatus> {
    this.#changed = changed;
    this.#isStopped = false;
    const found = await findEngine(this.#deps.env, this.#deps.directory);
    const isThere = found instanceof Engine;
    if (isThere) await this.#use(found);
    // Podman has no daemon that could come and go.
    if (!isThere || found.program === 'docker') this.#lookLater(isThere);
    return { isThere, problem: isThere ? this.#network.problem : (found ?? undefined) };
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelLook();
  }

  async #use(engine: Engine): Promise<void> {
    const { directory, clock } = this.#deps;
    await mkdir(directory, { recursive: true, mode: 0o700 });
    this.#network = await findNetwork(engine);
    await removeOrphans(engine);
    this.#images = new EngineImages(engine, directory, clock);
    this.#engine = engine;
  }

  #lookLater(wasThere: boolean): void {
    this.#cancelLook = this.#deps.clock.after(lookMs, () => {
      void this.#look(wasThere)
        .catch((error: unknown) => {
          this.#deps.log.error('Docker cannot be used', { problem: String(error) });
          return wasThere;
        })
        .then((isThere) => {
          if (!this.#isStopped) this.#lookLater(isThere);
        });
    });
  }

  async #look(wasThere: boolean): Promise<boolean> {
    const docker = this.#engine ?? new Engine('docker', this.#deps.env);
    const problem = await docker.problem();
    const isThere = problem === null;
    if (this.#isStopped || isThere === wasThere) return isThere;
    if (isThere && this.#engine === null) await this.#use(docker);
    this.#changed({ isThere, problem: problem ?? this.#network.problem });
    return isThere;
  }
}

/** What a killed daemon had begun, and whose attempt nobody knows any more. */
async function removeOrphans(engine: Engine): Promise<void> {
  const label = engine.program === 'podman' ? 'index .Labels' : '.Label';
  const format = `{{.Names}}\t{{${label} "${directoryLabel}"}}`;
  const listed = await engine
    .request(['ps', '--all', '--filter', `label=${directoryLabel}`, '--format', format])
    .catch(() => '');
  for (const line of listed.split('\n')) {
    const [name = '', directory = ''] = line.split('\t');
    if (name !== '' && directory !== '' && !existsSync(directory)) await engine.remove(name);
  }
}
