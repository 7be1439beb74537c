/**
 * The recovery drill: the application of a household outlasts one failure after another.
 * Each recovery uses only the commands that Muster prints.
 */
import assert from 'node:assert/strict';
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { before, test } from 'node:test';
import type { ReplicationView, VolumeView } from '../../../src/apps/volumes/api.ts';
import { defaultTiming } from '../../../src/domain/tasks/timing.ts';
import { until } from '../../support/until.ts';
import type { Household } from './household.ts';
import type { MusterNode } from './muster-node.ts';

/**
 * Adds the drill to the enclosing `describe`, for a household with a backup. Returns its last step, which the
 * caller declares as a test, because the security page links to that test by its file and name.
 */
export function useRecoveryDrill(household: () => Household): () => Promise<void> {
  let house: Household;
  let home: MusterNode;
  let standby: MusterNode;
  let isAutomatic: boolean;
  before(() => {
    house = household();
    home = house.home;
  });

  async function output(...args: readonly string[]): Promise<string> {
    const { stdout, stderr } = await house.main.muster(args);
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
    return house.main.expect(...command.trim().split(' '), ...flags);
  }

  const copy = () =>
    until('a copy is complete', () => house.main.expect('volumes', 'replicate', 'shop'));
  const setAside = async (path: string) =>
    (await house.main.json<VolumeView[]>('volumes', 'list')).filter(
      (it) => it.set_aside_from === join(house.directory, path),
    );

  async function returnHome(): Promise<void> {
    await paste(await output('nodes', 'undrain', 'home'), 'volumes promote', '--yes');
    await house.untilServing(home);
  }

  test('the project is replicated', async () => {
    await house.queueBacklog(5);
    // A replication copies every mount to the system disk.
    house.usesLibrary = false;
    await house.deploy('v1', '--allow=storage-change');
    await house.untilIntact(home);
    await paste(await output('status'), 'volumes replicate', '--max-pause=60s');
    const [replication] = await house.main.json<ReplicationView[]>('volumes', 'replicate');
    standby = house.bed.nodes.find(({ name }) => name === replication?.to) ?? assert.fail();
    isAutomatic = replication?.failover === 'auto';
  });

  test('a dead source loses only the writes since the copy, and sets them aside when it returns', async () => {
    await house.whileWriting(copy);
    await copy();
    await house.write(home);
    const lost = house.acknowledged.pop();
    await house.bed.cutPower(home);
    if (!isAutomatic)
      await paste(
        await untilPrints(/run: muster volumes promote/, 'status'),
        'volumes promote shop',
        '--yes',
      );
    await house.untilIntact(standby);
    await house.write(standby);
    await house.boot(home);
    await returnHome();
    await house.untilIntact(home);
    // Earlier restores have set files aside too.
    const [kept] = (await setAside('uploads')).toSorted(
      (a, b) => Date.parse(b.created_at) - Date.parse(a.created_at),
    );
    await house.main.expect('run', `--volume=${kept?.name}:/v`, '--', 'test', '-e', `/v/${lost}`);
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
    await house.main.expect('projects', 'stop', 'shop');
    await rm(house.directory, { recursive: true });
    await house.main.muster(['projects', 'start', 'shop']);
    await paste(
      await untilPrints(/the copy is kept/, 'volumes', 'replicate', 'shop'),
      'volumes promote',
      '--yes',
    );
    await house.untilIntact(standby);
    await returnHome();
    await house.untilIntact(home);
  });

  test('a clean reboot loses nothing', async () => {
    await copy();
    await house.write(home);
    await home.expect('down', '--stop-tasks');
    await house.bed.cutPower(home);
    if (isAutomatic) await house.untilIntact(standby);
    await house.boot(home);
    if (isAutomatic) await returnHome();
    await house.untilIntact(home);
  });

  test('a dead copy does not interrupt the application', async () => {
    await copy();
    await house.bed.cutPower(standby);
    const since = await house.sql(home, 'select now()');
    for (let isOver = false; !isOver;) {
      await house.write(home);
      isOver =
        (await house.sql(
          home,
          `select now() > timestamptz '${since}' + '${defaultTiming.leaseMs + 5000} ms' from pg_sleep(0.5)`,
        )) === 't';
    }
    if (house.bed.nodes.length > 2)
      assert.match(await home.expect('status'), /the node of its copy is not online/);
    await house.boot(standby);
    await house.untilIntact(home);
  });

  test('a drain and a return lose nothing, and set aside only what has changed at home', async () => {
    const counts = async () => [
      (await setAside('data')).length,
      (await setAside('uploads')).length,
    ];
    const [data = 0, uploads = 0] = await counts();
    assert.match(await output('nodes', 'remove', 'home', '--yes'), /exists nowhere else[^]*shop/);
    await house.whileWriting(async () => {
      await house.main.expect('nodes', 'drain', 'home');
      await house.untilServing(standby);
      await writeFile(join(house.directory, 'uploads', 'stray'), '');
      await returnHome();
    }, [home, standby]);
    await house.untilIntact(home);
    await house.write(home);
    assert.ok(
      (await readdir(join(house.directory, 'uploads'))).includes(String(house.acknowledged.at(-1))),
    );
    assert.deepEqual(await counts(), [data, uploads + 1]);
  });

  test('a bad update is undone together with its data', async () => {
    const printed = await house.deploy('v2', '--pull');
    await house.untilServing(home, 'v2');
    await house.sql(home, 'drop table t');
    await paste(printed, 'restore');
    await house.untilIntact(home);
    await copy();
  });

  return async () => {
    await house.main.expect('volumes', 'replicate', 'shop', '--off');
    house.usesLibrary = true;
    await house.deploy('v1', '--allow=storage-change');
    await house.untilIntact(home);
    const listFiles = 'stat -c "%u %a %s" *photos*/* *uploads*/*; cat *photos*/cat.jpg *uploads*/*';
    const filesOn = ({ machine }: MusterNode) =>
      machine.expect(
        'sh',
        '-ec',
        `cd ${house.directory}; ${listFiles.replaceAll('*photos*', house.library)}`,
      );
    await house.write(home);
    await house.main.expect('backup', 'shop');
    const files = await filesOn(home);
    await house.replaceMachines();
    const restore = [
      'restore',
      'shop',
      `--from=${house.repository}`,
      `--allow=write:${house.library}`,
    ];
    const refusal = await untilPrints(/Repeat the command with/, ...restore);
    assert.match(refusal, /--node-directory/);
    await assert.rejects(readdir(house.directory), { code: 'ENOENT' });
    const [, flags = ''] = /Repeat the command with: (.*)/.exec(refusal) ?? [];
    await house.main.expect(...restore, ...flags.replaceAll("'", '').split(' '));
    await house.untilIntact(house.main);
    assert.equal(await filesOn(house.main), files);

    const guide = await readFile(
      new URL('../../../docs/guides/application-backups.md', import.meta.url),
      'utf8',
    );
    const [, commands] = /## Restore without Muster.*?```sh\n(.*?)```/s.exec(guide) ?? [];
    const plain = `cd ${house.library}/..; rm photos/holiday.mov
      export RESTIC_REPOSITORY=${house.repository} RESTIC_PASSWORD=pw RESTIC_CACHE_DIR=cache
      { ${commands} } >&2; grep -q compose.yaml restored/manifest.json; cd restored/data; ${listFiles}`;
    assert.equal(await house.main.machine.expect('sh', '-ec', plain), files);
  };
}
