/** Tests that the uploads, tasks and downloads of a batch overlap, on a node with a small disk. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { musterCommand } from '../../../../tests/support/muster-program.ts';
import { createSmallDisk, smallDiskSkipReason } from '../../../../tests/support/small-disk.ts';
import { until } from '../../../../tests/support/until.ts';
import type { JobArrayView } from '../../../core/tasks/arrays/api.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { cliEnvironment, runCli, startCli } from '../../testing.ts';

const diskMiB = 96;
const quotaMiB = 8;
const command = 'tr a-m n-z <{} >{}.out';

describe('a streamed batch', { skip: smallDiskSkipReason }, () => {
  const bind = `127.32.${(process.pid >> 8) % 256}.${process.pid % 256}`;
  const scratch = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'stream-')));
  let disk: ReturnType<typeof createSmallDisk>;
  /** The environment of a user who has the quota. */
  let user = {};
  const optionsIn = (cwd: string, env = {}) => ({
    home: join(disk.directory, 'node'),
    cwd,
    env: { XDG_CACHE_HOME: join(scratch, 'cache'), ...env },
  });
  async function succeed(args: readonly string[], cwd = scratch, env = {}) {
    const result = await runCli(args, optionsIn(cwd, env));
    assert.equal(result.code, 0, result.stderr);
    return result;
  }
  const start = () =>
    succeed(['system', 'up', '--detach', '--bind', bind], scratch, {
      MUSTER_FILES_ACCOUNT_MAX: `${quotaMiB}m`,
    });
  const arrays = async (): Promise<JobArrayView[]> =>
    JSON.parse((await succeed(['arrays', 'list', '--format', 'json'])).stdout);
  async function newUser(name: string) {
    const created = await succeed(['keys', 'create', '--name', name, '--role', 'submitter', '-q']);
    user = { MUSTER_API_KEY: created.stdout.trim() };
  }

  before(async () => {
    disk = createSmallDisk(diskMiB);
    await start();
  });
  after(async () => {
    await runCli(['system', 'down', '--kill-tasks'], optionsIn(scratch));
    disk.remove();
    fs.rmSync(scratch, { recursive: true, force: true });
  });

  /** Creates files that do not compress. */
  function collection(count: number, sizeBytes: number) {
    const directory = fs.mkdtempSync(join(scratch, 'batch-'));
    const names = Array.from({ length: count }, (_, at) => `${at + 1}.bin`);
    const read = (name: string) => fs.readFileSync(join(directory, name));
    for (const name of names) fs.writeFileSync(join(directory, name), randomBytes(sizeBytes));
    function assertConverted(): void {
      for (const name of names) {
        const expected = read(name).map((byte) => (byte >= 97 && byte <= 109 ? byte + 13 : byte));
        assert.ok(read(`${name}.out`).equals(expected), name);
      }
    }
    return { directory, names, assertConverted };
  }

  test('--detach refuses files that exceed the quota before it uploads any', async () => {
    await newUser('detached');
    const { directory, names } = collection(30, 400_000);
    const countBlobs = () => fs.globSync('node/blobs/??/*', { cwd: disk.directory }).length;
    const { length: arrayCount } = await arrays();
    const blobCount = countBlobs();
    const refused = await runCli(
      ['map', '-d', 'wc {}', ':::', ...names],
      optionsIn(directory, user),
    );
    assert.match(refused.stderr, /do not fit on the controller[^]*without --detach/);
    assert.equal((await arrays()).length, arrayCount);
    assert.ok(countBlobs() <= blobCount);

    // The same files fit again, because the cluster has them.
    const args = ['map', '-d', 'sleep 600 <{}', ':::', ...names.slice(0, 15)];
    const ids = [await succeed(args, directory, user), await succeed(args, directory, user)];
    const submitted = (await arrays()).slice(0, 2);
    assert.deepEqual(
      submitted.map((array) => [array.count, array.awaited_items]),
      [
        [15, undefined],
        [15, undefined],
      ],
    );
    await succeed(['stop', ...ids.map(({ stdout }) => stdout.trim())]);
  });

  test('after its client has left, a batch names the waiting items, and fetch continues it', async () => {
    await newUser('leaving');
    const { directory, names, assertConverted } = collection(40, 500_000);
    // The first item holds up the others, so the upload stops at half of the quota.
    const script = `[ {#} != 1 ] || [ $MUSTER_CPUS = 0.2 ] || sleep 600; ${command}`;
    const args = ['map', '--cpus', '0.1', '--max-running', '1', script, ':::', ...names];
    const client = startCli(args, optionsIn(directory, user));
    let stderr = '';
    client.stderr?.on('data', (chunk) => (stderr += String(chunk)));
    const { id } = await until('the first item runs, and the upload has gone ahead', async () => {
      const [array] = await arrays();
      return (
        array?.count === 40 && array.running === 1 && array.awaited_items?.count === 32 && array
      );
    });
    client.kill('SIGTERM');
    await once(client, 'close');
    assert.match(stderr, /32 items wait for their files; .* muster fetch g\d+ --follow\n$/);
    const waiting = /items 9 to 40 wait for their files; .* muster fetch g\d+ --follow/;
    assert.match((await succeed(['arrays', 'show', id])).stdout, waiting);

    await succeed(['stop', id]);
    await runCli(['wait', id], optionsIn(scratch));
    await succeed(['system', 'down']);
    await start();
    await succeed(['retry', id, '--cpus', '0.2'], directory, user);
    const starved = await until('the uploaded items have ended', async () => {
      const [array] = await arrays();
      return array?.done === 8 && array;
    });
    assert.match(starved.reason ?? '', waiting);

    const fetched = await succeed(['fetch', id, '--follow'], directory, user);
    assert.match(fetched.stderr, /40 fetched, 0 failed, 0 missing, 0 unfinished\n$/);
    assertConverted();
    const again = await succeed(['map', '--reuse', ...args.slice(1)], directory, user);
    assert.match(again.stderr, /40 of 40 items are up to date/);
  });

  test('a missing file among the last items stops the batch before it starts', async () => {
    const { directory, names } = collection(5, 900_000);
    const { length: arrayCount } = await arrays();
    const args = ['map', '--input', '{}', 'wc {}', ':::', ...names, 'absent'];
    const { code, stderr } = await runCli(args, optionsIn(directory));
    assert.notEqual(code, 0);
    assert.match(stderr, /absent/);
    assert.equal((await arrays()).length, arrayCount);
  });

  for (const position of [0, 3])
    test(`item ${position + 1} fails alone if its file is larger than the store`, async () => {
      await newUser(`filming-${position}`);
      const { directory, names, assertConverted } = collection(6, 400_000);
      fs.writeFileSync(join(directory, 'video'), randomBytes((quotaMiB + 1) << 20));
      const args = ['map', command, ':::', ...names.toSpliced(position, 0, 'video')];
      const { code, stderr } = await runCli(args, optionsIn(directory, user));
      assert.equal(code, 1, stderr);
      assert.match(stderr, /item video .* failed: its files could not be sent: they need 9.* room/);
      assert.match(stderr, /repeating the command with --reuse/);
      assertConverted();
    });

  test('an item whose file never has its reported size fails alone, and the order is kept', async () => {
    const { directory } = collection(2, 10);
    // Like a growing file, it has more content than stat(2) has reported.
    fs.symlinkSync('/proc/uptime', join(directory, 'recording'));
    const args = ['map', '--keep-order', 'wc -c', ':::', '1.bin', 'recording', '2.bin'];
    const { code, stdout, stderr } = await runCli(args, optionsIn(directory));
    assert.deepEqual([code, stdout], [1, '10 1.bin\n10 2.bin\n'], stderr);
    assert.match(stderr, /item recording .* failed: .*changed while it was being sent/);
  });

  test('a retry replaces the file of a later item', async () => {
    const { directory, names } = collection(4, 700_000);
    fs.writeFileSync(join(directory, '4.bin'), '');
    const args = ['map', 'test -s {} && wc -c <{} >{}.out', ':::', ...names];
    const [, id = ''] =
      /retry (g\d+)/.exec((await runCli(args, optionsIn(directory))).stderr) ?? [];
    fs.writeFileSync(join(directory, '4.bin'), 'new');
    await succeed(['retry', id, '--update-inputs'], directory);
    await succeed(['fetch', id, '--follow'], directory);
    assert.equal(fs.readFileSync(join(directory, '4.bin.out'), 'utf8'), '3\n');
  });

  test('one progress line counts the items, the upload and the download while they overlap', async () => {
    await newUser('watching');
    // The files exceed the quota, so results arrive before the last input leaves.
    const { directory, names, assertConverted } = collection(30, 600_000);
    const line = shellWords([...musterCommand, 'map', command, ':::', ...names]);
    const env = { ...cliEnvironment(optionsIn(directory, user)), SHELL: '/bin/sh' };
    const terminal = ['-qec', `stty cols 120 rows 24; ${line}`, '/dev/null'];
    const { stdout } = await promisify(execFile)('script', terminal, { cwd: directory, env });
    assert.match(stdout, /\] \d\d? % \d+ of 30, uploaded \d\d? %, downloaded [\d.]+ [KM]iB/);
    assertConverted();
  });

  test('a collection that is larger than the disk runs in the foreground', async () => {
    const { directory, names, assertConverted } = collection(60, 1_700_001);
    await succeed(['map', command, ':::', ...names], directory);
    assertConverted();
    const again = await succeed(['map', '--reuse', command, ':::', ...names], directory);
    assert.match(again.stderr, /60 of 60 items are up to date/);
  });
});
