/** Tests that a service keeps the files that its replicas write, and which of them hold it on a node. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import { until } from '../../support/until.ts';
import { image } from '../support/compose-suite.ts';
import { serviceRuntimes, testServiceLife } from '../support/service-life.ts';

describe('the files of a service’s replicas', () => {
  const cluster = testServiceLife(serviceRuntimes, { canReboot: true });
  const expect = (...args: readonly string[]) => cluster().main.expect(...args);
  const deploy = (name: string, script: string, ...flags: readonly string[]) =>
    expect('deploy', name, '--grace', '2s', ...flags, '--', 'sh', '-c', script);
  const show = async (id: string) =>
    await (await cluster().main.client()).request('GET /services/:id', { id });
  const untilRead = (name: string, path: string, text: string) =>
    until(
      `${path} of ${name} has the expected text`,
      async () => (await cluster().main.muster(['exec', name, '--', 'cat', path])).stdout === text,
    );
  /** The content of the files with this name in the volumes that earlier replicas have left. */
  async function leftFiles(name: string, file: string): Promise<string> {
    const read = ((await show(name)).left_volumes ?? []).map((volume) =>
      expect(
        'run',
        '--volume',
        `${volume}:/v`,
        '--',
        'find',
        '/v',
        '-name',
        file,
        '-exec',
        'cat',
        '{}',
        '+',
      ),
    );
    return (await Promise.all(read)).join('');
  }

  test('the old replica’s data wins, although it is written only when an update stops it', async () => {
    const script =
      '[ $V = 1 ] || [ -e db ] || echo empty >db; trap "[ $V = 2 ] || echo saved >db; exit" TERM; sleep 900 & wait';
    await deploy('late', script, '--env', 'V=1');
    await deploy('late', script, '--env', 'V=2');
    await untilRead('late', 'db', 'saved\n');
    assert.equal(await leftFiles('late', 'db'), 'empty\n');
  });

  test('logs, several replicas and a declaration leave a service stateless, and its files are kept', async () => {
    const cases = [
      ['logs', 'app.log', 'no_data_yet'],
      ['pair', 'db', 'stateless', '--replicas=2'],
      ['declared', 'db', 'stateless', '--stateless'],
    ] as const;
    await Promise.all(
      cases.map(async ([name, file, storage, ...flags]) => {
        await deploy(name, `echo old >${file}; exec sleep 900`, ...flags);
        await deploy(name, 'exec sleep 900', ...flags);
        await until(`the files of ${name} are kept`, async () =>
          (await leftFiles(name, file)).includes('old'),
        );
        assert.equal((await show(name)).storage, storage);
        await expect('services', 'remove', name, '--yes');
      }),
    );
    const volumes = await expect('volumes', 'list');
    assert.match(volumes, /declared-files-.*pair-files-/s);
    assert.doesNotMatch(volumes, /logs-files-/);
  });

  test('an image keeps its whole writable layer across a crash, and a restart with data', async () => {
    const script =
      'echo row | tee -a /tmp/rows db; [ $(wc -l </tmp/rows) -gt 1 ] && exec sleep 900';
    await deploy('layer', script, '--image', image, '--detach');
    await untilRead('layer', '/tmp/rows', 'row\nrow\n');
    await until('it holds data', async () => (await show('layer')).storage === 'stateful');
    await expect('services', 'restart', 'layer');
    for (const path of ['/tmp/rows', 'db']) await untilRead('layer', path, 'row\n'.repeat(3));
  });

  for (const [name, ...inputs] of [
    ['copied', '--input', 'queue'],
    ['synced', '--sync'],
  ] as const) {
    const deployIn = async (cwd: string, version: string) => {
      const flags = [...inputs, '--grace', '1s', '--env', version, '--', 'sleep', '900'];
      const { exitCode, stderr } = await cluster().main.muster(['deploy', name, ...flags], { cwd });
      assert.equal(exitCode, 0, stderr);
    };
    const run = (script: string) => expect('exec', name, '--', 'sh', '-ec', script);

    test(`${name} inputs that the service has removed or moved return only in another version`, async () => {
      const project = join(cluster().project, '..', name);
      const paths = ['gone/a', 'moved/b', 'emptied/c', 'renewed/d', 'é 1', 'kept'];
      writeTree(project, Object.fromEntries(paths.map((path) => [`queue/${path}`, 'old'])));
      await deployIn(project, 'V=1');
      await run('rm "queue/é 1"');
      await until('it holds data', async () => (await show(name)).storage === 'stateful');
      await run('cd queue; rm -r gone emptied/c renewed; mkdir renewed; mv moved done');
      const list = 'find queue | sort; cat queue/done/b';
      const left = await run(list);
      for (const version of ['V=2', 'V=3']) {
        await deployIn(project, version);
        assert.equal(await run(list), left);
      }
      writeTree(project, { 'queue/gone/a': 'new' });
      await deployIn(project, 'V=3');
      await untilRead(name, 'queue/gone/a', 'new');
      await run('echo changed >queue/kept');
      await cluster().main.muster(['exec', name, '--', 'tee', 'queue/kept'], { stdin: 'mine' });
      await expect('services', 'restart', name);
      await untilRead(name, 'queue/kept', 'mine');
    });
  }

  test('a stopped service resumes with the files that an earlier build has kept', async () => {
    const { main } = cluster();
    await expect('nodes', 'drain', 'nas');
    await deploy('stopped', 'exec sleep 900');
    await expect('nodes', 'resume', 'nas');
    const { service, version } = await manifestOf('stopped');
    await expect('services', 'stop', 'stopped');
    await upgradeWithSet(service, version);
    await until('it holds data', async () => (await show('stopped')).storage === 'stateful');
    await deploy('stopped', 'exec sleep 901');
    await expect('services', 'start', 'stopped');
    await untilRead('stopped', 'notes.db', 'earlier\n');
    assert.equal((await show('stopped')).tasks?.[0]?.node, main.name);
  });

  test('the files of another version that an earlier build has kept become a volume', async () => {
    await deploy('old', 'exec sleep 900', '--on', 'main');
    await upgradeWithSet((await manifestOf('old')).service, '0123456789abcdef');
    await until(
      'the files are in a volume',
      async () => (await leftFiles('old', 'notes.db')) === 'earlier\n',
    );
  });

  async function manifestOf(name: string) {
    const { main } = cluster();
    const taskId = (await show(name)).tasks?.[0]?.id;
    const path = `${main.home}/attempts/active/${taskId}.1/placed-files.json`;
    return JSON.parse(await main.machine.expect('cat', path));
  }

  /** Restarts the node with a file where earlier builds kept those of replicas. */
  async function upgradeWithSet(service: string, version: string): Promise<void> {
    const { main } = cluster();
    await main.kill();
    const set = `${main.home}/attempts/services/${service}/${version}.01767225600000`;
    await main.machine.expect('sh', '-c', 'mkdir -p "$0"; echo earlier >"$0/notes.db"', set);
    await main.up();
  }
});
