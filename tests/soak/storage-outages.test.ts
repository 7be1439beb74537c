/** Outages of the PostgreSQL server and the S3 bucket in which a cluster keeps its state. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { slowDown, untilLeader, untilRedundant } from '../e2e/support/controllers.ts';
import type { Machine } from '../e2e/support/machine.ts';
import type { MusterNode } from '../e2e/support/muster-node.ts';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';
import { startGarage, type TestGarage } from '../support/garage.ts';
import { startPostgres, type TestPostgres } from '../support/postgres.ts';
import { until } from '../support/until.ts';

for (const count of [3, 1]) {
  describe(`PostgreSQL and S3, with ${count} of 4 nodes as controllers`, () => {
    let bed: TestBed;
    let worker: MusterNode;
    let database: Machine;
    let bucket: Machine;
    let disk: string;
    let env: Record<string, string>;
    let postgres: TestPostgres | undefined;
    let garage: TestGarage | undefined;
    after(() => Promise.all([postgres?.stop(), garage?.stop()]));

    useTestBed(async (testBed) => {
      bed = testBed;
      database = await bed.machine('database', { hasDisk: true });
      bucket = await bed.machine('bucket');
      disk = join(database.directory, 'disk');
      await database.expect('install', '-d', '-o', 'postgres', `${disk}/data`);
      postgres = await startPostgres({
        host: bed.lan.addressOf(database),
        wrapper: ['nsenter', `--target=${database.firstPid}`, '--net', '--mount', '--'],
        data: `${disk}/data`,
        isDurable: true,
      });
      await database.expect('sync', '-f', disk);
      garage = await startGarage({ host: bed.lan.addressOf(bucket), pid: bucket.firstPid });
      const credentials = join(bed.directory, 'credentials');
      await writeFile(credentials, `${garage.accessKeyId}:${garage.secretAccessKey}`, {
        mode: 0o600,
      });
      env = {
        MUSTER_STORE: postgres.url(await postgres.createDatabase()),
        MUSTER_STORE_PASSWORD_FILE: postgres.passwordFile,
        MUSTER_FILES_S3: 's3://files/cluster',
        MUSTER_FILES_S3_ENDPOINT: garage.endpoint,
        MUSTER_FILES_S3_REGION: garage.region,
        MUSTER_FILES_S3_CREDENTIALS_FILE: credentials,
      };
      const nodes = await bed.cluster(['nas', 'desktop', 'pi', 'worker'], { env }, async (node) => {
        if (node.name === 'pi') await slowDown(node);
      });
      worker = nodes[3];
      if (count === 1) return;
      await nodes[0].expect('controllers', 'add', 'desktop', 'pi');
      await untilRedundant(worker);
    });

    /** One task runs through the fault, and one ends during it. Neither may run again or lose its file. */
    async function survive(begin: () => Promise<unknown>, end: () => Promise<unknown>) {
      const ids: string[] = [];
      for (const seconds of [35, 8]) {
        const flags = ['--on=worker', '--cpus=0.05', '--output=out'];
        const id = await worker.submit(
          flags,
          'sh',
          '-c',
          `sleep ${seconds}; echo $MUSTER_TASK >out`,
        );
        await worker.untilTask(id, 'is running', ({ state }) => state === 'running');
        ids.push(id);
      }
      await begin();
      await delay(20_000);
      await end();
      for (const id of ids) {
        const { state, attempt } = await worker.untilTask(
          id,
          'has ended',
          (it) => it.ended_at !== null,
        );
        assert.deepEqual([state, attempt], ['completed', 1]);
        const directory = await bed.sharedDirectory(id);
        await until('the output is downloaded', () =>
          worker.expect('tasks', 'fetch', id, '--into', directory),
        );
        assert.equal(await worker.machine.expect('cat', join(directory, 'out')), `${id}\n`);
      }
    }

    test('a hung disk of the database loses no work', () =>
      survive(
        () => database.expect('fsfreeze', '--freeze', disk),
        () => database.expect('fsfreeze', '--unfreeze', disk),
      ));

    test('a full disk of the database loses no work', () =>
      survive(
        async () => {
          await database.execute('fallocate', ['-l', '2G', `${disk}/filler`]);
          // The next commit then needs a new segment of the log.
          await postgres?.sql('postgres', 'select pg_switch_wal()').catch(() => undefined);
        },
        async () => await postgres?.restart(() => database.expect('rm', `${disk}/filler`)),
      ));

    test('a dead disk of the database loses no work', () =>
      survive(
        async () => await database.disk?.discardUnsynced(),
        async () =>
          await postgres?.restart(async () => {
            await until(
              'the disk is unmounted',
              async () => (await database.expect('umount', disk)) === '',
            );
            await database.disk?.mount(database.firstPid);
          }),
      ));

    test('an unreachable bucket and a power cut of the leader lose no output', async () => {
      const leader = await untilLeader(worker, bed.nodes);
      await survive(
        () => bed.lan.cut(bucket),
        async () => {
          await bed.cutPower(leader);
          await bed.lan.heal(bucket);
          await bed.powerOn(leader);
          await leader.up({ env });
        },
      );
    });
  });
}
