/**
 * The recovery drill: PostgreSQL on `./data` and files in `./uploads` outlast one failure after another.
 * Each recovery uses only the commands that Muster prints.
 */
import assert from 'node:assert/strict';
import { chown, mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import type { ReplicationView, VolumeView } from '../../../src/apps/volumes/api.ts';
import { defaultTiming } from '../../../src/domain/tasks/timing.ts';
import { succeeds } from '../../../src/lib/errors.ts';
import { applicationImage } from '../../support/application-image.ts';
import { until } from '../../support/until.ts';
import { untilRedundant } from './controllers.ts';
import { serveImage } from './image-registry.ts';
import type { MusterNode } from './muster-node.ts';
import { postgresScript } from './replicated-shop.ts';
import { type TestBed, untilOnline, useTestBed } from './test-bed.ts';

const composeOf = (release: string) => `services:
  db:
    image: 127.0.0.1:5000/apps:1
    restart: always
    entrypoint: [sh, /scripts/db, ${release}]
    stop_signal: SIGINT
    ports: ["5432:5432"]
    secrets: [token]
    volumes: [./data:/var/lib/postgresql/data, ./uploads:/uploads, ./db:/scripts/db:ro]
secrets: {token: {file: ./token}}
`;
const script = `chown 999 /uploads\n${postgresScript} -c cluster_name="$1 $(cat /run/secrets/token) $MUSTER_NODE"`;
const env = {
  // The machines would share the state of the host's Podman.
  MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
};

/**
 * Adds the drill to the enclosing `describe`. Returns its last step, which the caller declares as a test,
 * because the security page links to that test by its file and name.
 * @param others The names of the machines beyond the first two.
 */
export function useRecoveryDrill(others: readonly string[]): () => Promise<void> {
  let bed: TestBed;
  let main: MusterNode;
  let home: MusterNode;
  let standby: MusterNode;
  let isAutomatic: boolean;
  let archive: string;
  let directory: string;
  let repository: string;
  /** The writes that the database has acknowledged, without those whose loss Muster has reported. */
  const acknowledged: number[] = [];
  let count = 0;
  const cleaners: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleaners.map((clean) => clean())));

  useTestBed(async (testBed) => {
    bed = testBed;
    [main, home] = await bed.cluster(['main', 'home', ...others], { hasDisk: true, env });
    archive = await applicationImage({ after: (clean) => cleaners.push(clean) });
    for (const { machine } of bed.nodes) await serveImage(machine, archive);
    directory = join(home.home, '..', 'shop');
    repository = await bed.sharedDirectory('usb');
    await chown(repository, 12_345, 12_345);
    if (others.length > 0) await main.expect('controllers', 'add', 'home', ...others);
    await untilWhole();
  });

  const sql = async ({ machine }: MusterNode, text: string) =>
    (
      await machine.expect(
        'psql',
        '-qAt',
        'host=127.0.0.1 user=postgres connect_timeout=3',
        '-c',
        text,
      )
    ).trim();

  async function write(node: MusterNode): Promise<void> {
    const n = ++count;
    const upload = `dd of=/uploads/${n} conv=fsync status=none`;
    await sql(node, `copy (select ${n}) to program '${upload}'; insert into t values (${n})`);
    acknowledged.push(n);
  }

  /** Keeps writing through the first node that responds. */
  async function whileWriting(work: () => Promise<unknown>): Promise<void> {
    const ended = new AbortController();
    const client = async () => {
      while (!ended.signal.aborted)
        await until(
          'a write is acknowledged',
          async () => (await succeeds(write(home))) || (await succeeds(write(standby))),
        );
    };
    await Promise.all([client(), work().finally(() => ended.abort())]);
  }

  const untilServing = (node: MusterNode, release = 'v1') =>
    until(
      `${node.name} serves ${release}`,
      async () => (await sql(node, 'show cluster_name')) === `${release} secret ${node.name}`,
    );

  async function untilIntact(node: MusterNode): Promise<void> {
    await untilServing(node);
    const rows = await sql(node, "select n from t where pg_read_file('/uploads/' || n)::int = n");
    const found = rows.split('\n').map(Number);
    assert.deepEqual(
      acknowledged.filter((n) => !found.includes(n)),
      [],
      'acknowledged writes are lost',
    );
  }

  async function output(...args: readonly string[]): Promise<string> {
    const { stdout, stderr } = await main.muster(args);
    return stdout + stderr;
  }

  const untilPrints = (pattern: RegExp, ...args: readonly string[]) =>
    until(`${args.join(' ')} prints ${pattern}`, async () => {
      const text = await output(...args);
      return pattern.test(text) && text;
    });

  /** Runs the command in the text that starts with these words. */
  function paste(text: string, start: string, ...flags: readonly string[]) {
    const [, command = ''] =
      new RegExp(`muster (${start}[^\`\n]*)`).exec(text) ?? assert.fail(text);
    return main.expect(...command.trim().split(' '), ...flags);
  }

  async function deploy(release: string, ...flags: readonly string[]): Promise<string> {
    await mkdir(directory, { recursive: true });
    for (const [name, text] of Object.entries({
      'compose.yaml': composeOf(release),
      db: script,
      token: 'secret',
    }))
      await writeFile(join(directory, name), text);
    const { exitCode, stderr } = await home.muster(
      ['deploy', '-f', directory, '--yes', ...flags],
      {},
    );
    assert.equal(exitCode, 0, stderr);
    return stderr;
  }

  async function untilWhole(): Promise<void> {
    await untilOnline(main, bed.nodes.length);
    if (others.length > 0) await untilRedundant(main);
  }

  async function boot(node: MusterNode): Promise<void> {
    await bed.powerOn(node);
    await serveImage(node.machine, archive);
    await node.up({ env });
    await untilWhole();
  }

  const copy = () => until('a copy is complete', () => main.expect('volumes', 'replicate', 'shop'));
  const setPassword = async () =>
    await (await main.client()).request('POST /secrets', {
      name: 'RESTIC_PASSWORD',
      value: 'pw',
    });
  const setAside = async (path: string) =>
    (await main.json<VolumeView[]>('volumes', 'list')).filter(
      (it) => it.set_aside_from === join(directory, path),
    );

  async function returnHome(): Promise<void> {
    await paste(await output('nodes', 'undrain', 'home'), 'volumes promote', '--yes');
    await untilServing(home);
  }

  test('the project is replicated and backed up', async () => {
    await deploy('v1');
    await untilServing(home);
    // Neither the project's files nor those of `initdb --no-sync` are on disk yet.
    await home.machine.expect('sync', '-f', directory);
    await sql(home, 'create table t (n integer primary key)');
    await write(home);
    await paste(await output('status'), 'volumes replicate', '--max-pause=60s');
    const [replication] = await main.json<ReplicationView[]>('volumes', 'replicate');
    standby = bed.nodes.find(({ name }) => name === replication?.to) ?? assert.fail();
    isAutomatic = replication?.failover === 'auto';
    await setPassword();
    const backUp = ['backup', 'shop', `--to=main:${repository}`, '--max-pause=60s'];
    await until('the backup succeeds', () => main.expect(...backUp));
  });

  test('a dead source loses only the writes since the copy, and sets them aside when it returns', async () => {
    await whileWriting(copy);
    await copy();
    await write(home);
    const lost = acknowledged.pop();
    await bed.cutPower(home);
    if (!isAutomatic)
      await paste(
        await untilPrints(/run: muster volumes promote/, 'status'),
        'volumes promote shop',
        '--yes',
      );
    await untilIntact(standby);
    await write(standby);
    await boot(home);
    await returnHome();
    await untilIntact(home);
    const [kept] = await setAside('uploads');
    await main.expect('run', `--volume=${kept?.name}:/v`, '--', 'test', '-e', `/v/${lost}`);
    await paste(
      await untilPrints(/firing +data_loss/, 'alerts', 'list'),
      'volumes replicate shop --acknowledge',
    );
    await until(
      'the alert ends',
      async () => !/firing +data_loss/.test(await output('alerts', 'list')),
    );
  });

  test('a replaced disk is filled from the copy', async () => {
    await copy();
    await main.expect('projects', 'stop', 'shop');
    await rm(directory, { recursive: true });
    await main.muster(['projects', 'start', 'shop']);
    await paste(
      await untilPrints(/the copy is kept/, 'volumes', 'replicate', 'shop'),
      'volumes promote',
      '--yes',
    );
    await untilIntact(standby);
    await returnHome();
    await untilIntact(home);
  });

  test('a clean reboot loses nothing', async () => {
    await copy();
    await write(home);
    await home.expect('down', '--stop-tasks');
    await bed.cutPower(home);
    if (isAutomatic) await untilIntact(standby);
    await boot(home);
    if (isAutomatic) await returnHome();
    await untilIntact(home);
  });

  test('a dead copy does not interrupt the application', async () => {
    await copy();
    await bed.cutPower(standby);
    const since = await sql(home, 'select now()');
    for (let isOver = false; !isOver; ) {
      await write(home);
      isOver =
        (await sql(
          home,
          `select now() > timestamptz '${since}' + '${defaultTiming.leaseMs + 5000} ms' from pg_sleep(0.5)`,
        )) === 't';
    }
    if (others.length > 0)
      assert.match(await home.expect('status'), /the node of its copy is not online/);
    await boot(standby);
    await untilIntact(home);
  });

  test('a drain and a return lose nothing, and set aside only what has changed at home', async () => {
    const counts = async () => [
      (await setAside('data')).length,
      (await setAside('uploads')).length,
    ];
    const [data = 0, uploads = 0] = await counts();
    assert.match(await output('nodes', 'remove', 'home', '--yes'), /exists nowhere else[^]*shop/);
    await whileWriting(async () => {
      await main.expect('nodes', 'drain', 'home');
      await untilServing(standby);
      await writeFile(join(directory, 'uploads', 'stray'), '');
      await returnHome();
    });
    await untilIntact(home);
    await write(home);
    assert.ok((await readdir(join(directory, 'uploads'))).includes(String(count)));
    assert.deepEqual(await counts(), [data, uploads + 1]);
  });

  test('a bad update is undone together with its data', async () => {
    const printed = await deploy('v2', '--pull');
    await untilServing(home, 'v2');
    await sql(home, 'drop table t');
    await paste(printed, 'restore');
    await untilIntact(home);
    await copy();
  });

  return async () => {
    await write(home);
    await main.expect('backup', 'shop');
    await Promise.all(bed.nodes.map((node) => node.powerOff()));
    // The parent is a link to the lost disk.
    await rm(dirname(directory));
    [main] = await bed.cluster(['new'], { env });
    await serveImage(main.machine, archive);
    await setPassword();
    const restore = ['restore', 'shop', `--from=${repository}`];
    const refusal = await untilPrints(/Repeat the command with/, ...restore);
    await assert.rejects(readdir(directory), { code: 'ENOENT' });
    const [, flags = ''] = /Repeat the command with: (.*)/.exec(refusal) ?? [];
    await main.expect(...restore, ...flags.replaceAll("'", '').split(' '));
    await untilIntact(main);
  };
}
