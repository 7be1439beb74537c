import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { folderLabel } from './create-arguments.ts';
import { Engine, findEngine, findNetwork } from './engine.ts';
import { EngineImages } from './engine-images.ts';

/** How often it is looked whether there is an engine. */
const lookMs = 20_000;

export interface EngineHostParts {
  /** For the engine's own files; attempts may be anywhere. */
  readonly folder: string;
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
  readonly #parts: EngineHostParts;
  #engine: Engine | null = null;
  #images: EngineImages | null = null;
  #network: Awaited<ReturnType<typeof findNetwork>> = {};
  #changed: (status: EngineStatus) => void = () => {};
  #cancelLook = () => {};
  #isStopped = false;

  constructor(parts: EngineHostParts) {
    this.#parts = parts;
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
    const found = await findEngine(this.#parts.env, this.#parts.folder);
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
    const { folder, clock } = this.#parts;
    await mkdir(folder, { recursive: true, mode: 0o700 });
    this.#network = await findNetwork(engine);
    await removeOrphans(engine);
    this.#images = new EngineImages(engine, folder, clock);
    this.#engine = engine;
  }

  #lookLater(wasThere: boolean): void {
    this.#cancelLook = this.#parts.clock.after(lookMs, () => {
      void this.#look(wasThere)
        .catch((error: unknown) => {
          this.#parts.log.error('Docker cannot be used', { problem: String(error) });
          return wasThere;
        })
        .then((isThere) => {
          if (!this.#isStopped) this.#lookLater(isThere);
        });
    });
  }

  async #look(wasThere: boolean): Promise<boolean> {
    const docker = this.#engine ?? new Engine('docker', this.#parts.env);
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
  const format = `{{.Names}}\t{{${label} "${folderLabel}"}}`;
  const listed = await engine
    .ask(['ps', '--all', '--filter', `label=${folderLabel}`, '--format', format])
    .catch(() => '');
  for (const line of listed.split('\n')) {
    const [name = '', folder = ''] = line.split('\t');
    if (name !== '' && folder !== '' && !existsSync(folder)) await engine.remove(name);
  }
}
