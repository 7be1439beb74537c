/**
 * A household, as the fixture of the scenarios that combine features. The machine `home` has a small system
 * disk, and a data disk with the project `shop` and a library that the system disk could not hold. The
 * project runs PostgreSQL on `./data`, with files in `./uploads`. A colleague's job array takes every other
 * CPU, and a client records the writes that the database acknowledges.
 */
import assert from 'node:assert/strict';
import { chown, mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after } from 'node:test';
import { succeeds } from '../../../src/lib/errors.ts';
import { applicationImage } from '../../support/application-image.ts';
import { until } from '../../support/until.ts';
import { untilRedundant } from './controllers.ts';
import type { Ended } from './execute.ts';
import { serveImage } from './image-registry.ts';
import type { MusterNode } from './muster-node.ts';
import { postgresScript } from './replicated-shop.ts';
import { type TestBed, untilOnline, useTestBed } from './test-bed.ts';

const sizes = { systemDisk: '1500M', library: '1600M', dataDisk: '3G' };
const script = `chown 999 /uploads\n${postgresScript} -c cluster_name="$1 $(cat /run/secrets/token) $MUSTER_NODE"`;
const env = {
  // The machines would share the state of the host's Podman.
  MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
  MUSTER_WORKER_CPUS: '2',
};

/** The tag of the image of each release. See image-registry.ts. */
const tags = { v1: '1', v2: 'next', mistyped: 'missing' };
type Release = keyof typeof tags;

const composeOf = (release: Release, mounts: readonly string[]) => `services:
  db:
    image: 127.0.0.1:5000/apps:${tags[release]}
    restart: always
    entrypoint: [sh, /scripts/db, ${release}]
    stop_signal: SIGINT
    ports: ["5432:5432"]
    secrets: [token]
    deploy: {resources: {reservations: {cpus: "1"}, limits: {cpus: "1"}}}
    volumes: ${JSON.stringify(['./data:/var/lib/postgresql/data', './uploads:/uploads', './db:/scripts/db:ro', ...mounts])}
secrets: {token: {file: ./token}}
`;

/**
 * Sets up a household for the enclosing `describe`.
 * @param others The names of the machines beyond `main` and `home`. With any, all machines are controllers.
 */
export function useHousehold(others: readonly string[] = []): () => Household {
  const cleaners: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleaners.map((clean) => clean())));
  let household: Household;
  useTestBed(async (bed) => {
    const diskSizes = { home: sizes.systemDisk };
    const [main, home] = await bed.cluster(['main', 'home', ...others], {
      hasDisk: true,
      diskSizes,
      env,
    });
    const archive = await applicationImage({ after: (clean) => cleaners.push(clean) });
    const dataDisk = await home.machine.addDisk('data', sizes.dataDisk);
    const repository = await bed.sharedDirectory('usb');
    household = new Household({ bed, main, home, archive, dataDisk, repository });
    await household.furnish(others);
  });
  return () => household;
}

export class Household {
  readonly bed: TestBed;
  /** The controller, on which the owner types her commands. */
  main: MusterNode;
  readonly home: MusterNode;
  readonly directory: string;
  readonly library: string;
  /** A directory for backups, which outlasts all machines. */
  readonly repository: string;
  /** The writes that the database has acknowledged, without those whose loss Muster has reported. */
  readonly acknowledged: number[] = [];
  /** Whether the next deployment mounts the library. */
  usesLibrary = true;
  readonly #archive: string;
  #writeCount = 0;
  #colleagueKey = '';
  /** The id of the colleague's job array, once there is one. */
  backlogId = '';

  constructor(
    parts: Pick<Household, 'bed' | 'main' | 'home' | 'repository'> & {
      archive: string;
      dataDisk: string;
    },
  ) {
    this.bed = parts.bed;
    this.main = parts.main;
    this.home = parts.home;
    this.repository = parts.repository;
    this.#archive = parts.archive;
    this.directory = join(parts.dataDisk, 'shop');
    this.library = join(parts.dataDisk, 'photos');
  }

  /** Adds the library, the colleague and the project, whose database then has one row. */
  async furnish(controllers: readonly string[]): Promise<void> {
    const { bed, main, home } = this;
    for (const { machine } of bed.nodes) await serveImage(machine, this.#archive);
    await chown(this.repository, 12_345, 12_345);
    await mkdir(this.library);
    await home.machine.expect('fallocate', '-l', sizes.library, join(this.library, 'holiday.mov'));
    await writeFile(join(this.library, 'cat.jpg'), 'cat');
    if (controllers.length > 0) await main.expect('controllers', 'add', 'home', ...controllers);
    await this.#untilWhole();
    const client = await main.client();
    await client.request('POST /users', {
      name: 'ben',
      role: 'submitter',
      password: 'correct horse battery',
    });
    this.#colleagueKey = (await client.request('POST /logins', { user: 'ben' })).key;
    await this.#setBackupPassword();
    await this.deploy('v1');
    await this.untilServing(home);
    // Neither the project's files nor those of `initdb --no-sync` are on disk yet.
    await home.machine.expect('sync', '-f', this.directory);
    await this.sql(home, 'create table t (n integer primary key)');
    await this.write(home);
  }

  async #setBackupPassword(): Promise<void> {
    await (await this.main.client()).request('POST /secrets', {
      name: 'RESTIC_PASSWORD',
      value: 'pw',
    });
  }

  async #untilWhole(): Promise<void> {
    await untilOnline(this.main, this.bed.nodes.length);
    if (this.bed.nodes.length > 2) await untilRedundant(this.main);
  }

  /** Starts another registry with the application's image. */
  async serveImage({ machine }: MusterNode, port: number): Promise<void> {
    await serveImage(machine, this.#archive, port);
  }

  async boot(node: MusterNode): Promise<void> {
    await this.bed.powerOn(node);
    await serveImage(node.machine, this.#archive);
    await node.up({ env });
    await this.#untilWhole();
  }

  /** Loses every machine. `main` becomes a new cluster like `home`, with only the password of the backups. */
  async replaceMachines(): Promise<void> {
    await Promise.all(this.bed.nodes.map((node) => node.powerOff()));
    const { directory } = this.home.machine;
    for (const name of ['data', 'data.img']) await rm(join(directory, name), { recursive: true });
    [this.main] = await this.bed.cluster(['new'], {
      env,
      hasDisk: true,
      diskSizes: { new: sizes.systemDisk },
    });
    await this.main.machine.addDisk('data', sizes.dataDisk, directory);
    await serveImage(this.main.machine, this.#archive);
    await this.#setBackupPassword();
  }

  /** Replaces the colleague's job array with one whose tasks each take this long. */
  async queueBacklog(seconds: number): Promise<void> {
    if (this.backlogId) await this.main.expect('tasks', 'cancel', this.backlogId);
    const { exitCode, stdout, stderr } = await this.main.muster(
      ['run', '--detach', '--quiet', '--array=1-10000', '--', 'sleep', String(seconds)],
      { env: { MUSTER_API_KEY: this.#colleagueKey } },
    );
    assert.equal(exitCode, 0, stderr);
    this.backlogId = stdout.trim();
    await this.untilBusy();
  }

  async untilBusy(): Promise<void> {
    await until('every CPU is reserved, and more jobs are waiting', async () => {
      const { resources, tasks } = await this.main.status();
      return resources.cpus_reserved === resources.cpus_total && tasks.queued > 0;
    });
  }

  async tryToDeploy(release: Release, ...flags: readonly string[]): Promise<Ended> {
    const compose = composeOf(release, this.usesLibrary ? [`${this.library}:/photos:ro`] : []);
    await mkdir(this.directory, { recursive: true });
    for (const [name, text] of Object.entries({
      'compose.yaml': compose,
      db: script,
      token: 'secret',
    }))
      await writeFile(join(this.directory, name), text);
    const consent = ['--yes', `--allow=read:${this.library}`];
    return await this.home.muster(['deploy', '-f', this.directory, ...consent, ...flags], {});
  }

  /** Returns the command's messages. */
  async deploy(release: Release, ...flags: readonly string[]): Promise<string> {
    const { exitCode, stderr } = await this.tryToDeploy(release, ...flags);
    assert.equal(exitCode, 0, stderr);
    return stderr;
  }

  /** Saves the settings of the project's backup, and takes the first one. */
  async setUpBackup(): Promise<void> {
    const settings = [`--to=main:${this.repository}`, '--max-pause=60s', `--live=${this.library}`];
    await this.main.expect('backup', 'shop', ...settings);
  }

  async sql({ machine }: MusterNode, text: string): Promise<string> {
    const server = 'host=127.0.0.1 user=postgres connect_timeout=3';
    return (await machine.expect('psql', '-qAt', server, '-c', text)).trim();
  }

  /** Adds a row and a file with the same number. */
  async write(node: MusterNode): Promise<void> {
    const n = ++this.#writeCount;
    const upload = `dd of=/uploads/${n} conv=fsync status=none`;
    await this.sql(node, `copy (select ${n}) to program '${upload}'; insert into t values (${n})`);
    this.acknowledged.push(n);
  }

  /** Keeps writing through the first of the nodes that responds. */
  async whileWriting(work: () => Promise<unknown>, nodes = [this.home]): Promise<void> {
    const ended = new AbortController();
    const tryToWrite = async () => {
      for (const node of nodes) if (await succeeds(this.write(node))) return true;
      return false;
    };
    const client = async () => {
      while (!ended.signal.aborted) await until('a write is acknowledged', tryToWrite);
    };
    await Promise.all([client(), work().finally(() => ended.abort())]);
  }

  async untilServing(node: MusterNode, release: Release = 'v1'): Promise<void> {
    await until(
      `${node.name} serves ${release}`,
      async () => (await this.sql(node, 'show cluster_name')) === `${release} secret ${node.name}`,
    );
  }

  /** Waits until the node serves the release, and asserts that it has every acknowledged write. */
  async untilIntact(node: MusterNode, release: Release = 'v1'): Promise<void> {
    await this.untilServing(node, release);
    const rows = await this.sql(
      node,
      "select n from t where pg_read_file('/uploads/' || n)::int = n",
    );
    const found = new Set(rows.split('\n').map(Number));
    const lost = this.acknowledged.filter((n) => !found.has(n));
    assert.deepEqual(lost, [], 'acknowledged writes are lost');
  }
}
