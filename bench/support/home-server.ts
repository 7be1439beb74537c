/**
 * A test machine that runs quiet Compose projects under Docker Compose or Muster, and measures their
 * cost.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { descendants, readProcessTable } from '../../src/lib/system/process-table.ts';
import { findProgram } from '../../src/lib/system/programs.ts';
import { serveImage } from '../../tests/e2e/support/image-registry.ts';
import type { MusterNode } from '../../tests/e2e/support/muster-node.ts';
import type { TestBed } from '../../tests/e2e/support/test-bed.ts';
import { systemPath } from '../../tests/setup/system-packages.js';
import { until } from '../../tests/support/until.ts';
import { pssMegabytes } from './memory.ts';

export const systems = ['Docker Compose', 'Muster with runc', 'Muster on Docker'] as const;
export type System = (typeof systems)[number];

export const healthIntervalMs = 30_000;
/** The containers of each project. The first two have a health check, and the first publishes a port. */
const projects = Array.from({ length: 15 }, (_, index) =>
  ['web', 'db', 'cache', 'worker'].slice(0, index % 3 === 0 ? 4 : 3),
);
const application = 'httpd -f -p 3000 -h /etc';
const firstPort = 8100;
const residentPrograms = [
  'docker',
  'dockerd',
  'docker-proxy',
  'containerd',
  'containerd-shim-runc-v2',
  'runc',
];

export class HomeServer {
  readonly system: System;
  readonly #node: MusterNode;
  readonly #env: Readonly<Record<string, string>>;
  #deployedProjects = 0;

  private constructor(system: System, node: MusterNode) {
    const { directory } = node.machine;
    this.system = system;
    this.#node = node;
    this.#env = {
      PATH: `${directory}/bin:${systemPath()}`,
      DOCKER_HOST: `unix://${directory}/docker/socket`,
      MUSTER_HOME: node.home,
      ...(system === 'Muster with runc' && { MUSTER_WORKER_ISOLATION_MAX: 'sandbox' }),
    };
  }

  /** @param image An archive from `makeImage`. */
  static async start(
    bed: TestBed,
    system: System,
    muster: string,
    image: string,
  ): Promise<HomeServer> {
    const server = new HomeServer(system, await bed.node(`server${systems.indexOf(system)}`));
    await serveImage(server.#node.machine, image);
    // PSS would divide the pages of a shared executable among the machines.
    await server.#shell(`mkdir bin docker && cp ${muster} bin/muster`);
    for (const path of residentPrograms.flatMap((name) => findProgram(name, systemPath()) ?? []))
      await server.#shell(`cp ${path} bin && mount --bind bin/${basename(path)} ${path}`);
    if (system !== 'Muster with runc') await server.#startDocker();
    if (system !== 'Docker Compose') await server.#shell('muster system up --detach');
    return server;
  }

  async #startDocker(): Promise<void> {
    await this.#shell(`mount -t tmpfs engine docker && setsid --fork dockerd --host="$DOCKER_HOST" \\
      --data-root="$PWD/docker/data" --exec-root="$PWD/docker/exec" --pidfile="$PWD/docker/pid" \\
      --exec-opt=native.cgroupdriver=cgroupfs >docker/log 2>&1`);
    await until('Docker responds', () => this.#shell('docker version'));
  }

  /** Deploys further projects, and waits until `containers` applications run and all ports respond. */
  async growTo(containers: number): Promise<void> {
    while (projects.slice(0, this.#deployedProjects).flat().length < containers) {
      const index = this.#deployedProjects++;
      const directory = join(this.#node.machine.directory, `project${index}`);
      mkdirSync(join(directory, 'media'), { recursive: true });
      writeFileSync(join(directory, 'compose.yaml'), JSON.stringify(composeFile(index)));
      const up =
        this.system === 'Docker Compose' ? 'docker-compose up -d' : 'muster deploy --yes --detach';
      await this.#shell(`cd ${directory} && ${up}`);
      await until(`project ${index} responds under ${this.system}`, () =>
        this.#shell(`curl -sf 127.0.0.1:${firstPort + index}/passwd`),
      );
    }
    await until(
      `${containers} containers run under ${this.system}`,
      async () => (await this.#processes()).filter(isApplication).length === containers,
    );
  }

  async restartDaemon(): Promise<void> {
    if (this.system !== 'Docker Compose') await this.#shell('muster system restart');
  }

  /**
   * The CPU time of everything that has run in the background, including the engine and the health
   * checks.
   */
  async cpuMs(): Promise<number> {
    return (await this.#processes()).reduce((sum, { cpuMs }) => sum + cpuMs, 0);
  }

  /** The PSS of all background processes except the applications. */
  async megabytes(): Promise<number> {
    const counted = (await this.#processes()).filter((it) => !isApplication(it));
    return counted.reduce((sum, { pid }) => sum + pssMegabytes(pid), 0);
  }

  /** Removes Docker's containers, whose cgroups would outlive the machine. */
  async stop(): Promise<void> {
    if (this.system === 'Muster with runc') return;
    if (this.system === 'Muster on Docker') await this.#shell('muster system down');
    await this.#shell('docker ps --quiet | xargs --no-run-if-empty docker kill || :');
  }

  /** The machine's init process adopts every daemon, but not the registry or the commands of `#shell`. */
  async #processes() {
    const { firstPid } = this.#node.machine;
    const table = await readProcessTable();
    const pids = new Set([firstPid, ...descendants(table, firstPid)]);
    return table.filter(({ pid }) => pids.has(pid));
  }

  async #shell(script: string): Promise<true> {
    const { machine } = this.#node;
    const options = { cwd: machine.directory, env: this.#env };
    const { exitCode, stdout, stderr } = await machine.execute('sh', ['-c', script], options);
    if (exitCode !== 0)
      throw new Error(`${script} failed under ${this.system}: ${stdout}${stderr}`);
    return true;
  }
}

function isApplication({ pid }: { readonly pid: number }): boolean {
  try {
    return readFileSync(`/proc/${pid}/comm`, 'latin1') === 'httpd\n';
  } catch {
    return false;
  }
}

function composeFile(index: number) {
  const common = {
    image: '127.0.0.1:5000/quiet:1',
    command: ['sh', '-c', `echo started; echo note >&2; exec /bin/${application}`],
    restart: 'unless-stopped',
  };
  const healthcheck = {
    test: ['CMD', 'wget', '-qO/dev/null', 'http://127.0.0.1:3000/passwd'],
    interval: `${healthIntervalMs / 1000}s`,
  };
  const extras: Readonly<Record<string, object>> = {
    web: { healthcheck, ports: [`${firstPort + index}:3000`], volumes: ['./media:/media'] },
    db: { healthcheck, volumes: ['db:/data'] },
  };
  const services = projects[index]?.map((name) => [name, { ...common, ...extras[name] }]);
  return { services: Object.fromEntries(services ?? []), volumes: { db: {} } };
}
