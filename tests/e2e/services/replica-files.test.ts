/** Tests that a service keeps the files that its replicas write, and which of them hold it on a node. */
import assert from 'node:assert/strict';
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

  test('a directory of inputs that the service has renamed is data', async () => {
    const { main, project } = cluster();
    writeTree(project, { 'lib/code': 'code' });
    const script = '[ -e renamed ] || mv lib renamed; exec sleep 900';
    for (const version of ['V=1', 'V=2']) {
      const flags = ['--sync', '--grace', '1s', '--env', version, '--', 'sh', '-c', script];
      const { exitCode, stderr } = await main.muster(['deploy', 'mover', ...flags], {
        cwd: project,
      });
      assert.equal(exitCode, 0, stderr);
      await untilRead('mover', 'renamed/code', 'code');
    }
  });

  test('the files that an earlier build has kept become a volume', async () => {
    const { main } = cluster();
    await deploy('old', 'exec sleep 900', '--on', 'main');
    const taskId = (await show('old')).tasks?.[0]?.id;
    const attempts = `${main.home}/attempts`;
    const manifest = await main.machine.expect(
      'cat',
      `${attempts}/active/${taskId}.1/placed-files.json`,
    );
    await main.kill();
    const set = `${attempts}/services/${JSON.parse(manifest).service}/0123456789abcdef.01767225600000`;
    await main.machine.expect('sh', '-c', 'mkdir -p "$0"; echo earlier >"$0/notes.db"', set);
    await main.up();
    await until(
      'the files are in a volume',
      async () => (await leftFiles('old', 'notes.db')) === 'earlier\n',
    );
  });
});
