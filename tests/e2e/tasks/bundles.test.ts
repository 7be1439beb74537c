/** End-to-end tests of short tasks in bundles: their files and output, also through failures. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import {
  closeSync,
  constants,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { JobArrayView } from '../../../src/core/tasks/arrays/api.ts';
import { testDiskSkipReason } from '../../../src/platform/store/testing/disk.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const env = { MUSTER_WORKER_CPUS: '2' };
const numbers = (count: number) => Array.from({ length: count }, (_, at) => String(at + 1));

describe('short tasks on one node', () => {
  let bed: TestBed;
  let node: MusterNode;
  useTestBed(async (testBed) => {
    bed = testBed;
    [node] = await bed.cluster(['alone'], { env });
  });

  async function map(items: readonly string[], ...args: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await node.muster(['map', ...args], {
      stdin: `${items.join('\n')}\n`,
    });
    assert.equal(exitCode, 0, stderr);
    return stdout;
  }

  test('each has its own files and output, whether it needs a directory or not', async () => {
    const script = `ls -A /work /tmp | grep left; : >/tmp/left; case {} in
      *17) sleep 0.2;; *23) seq 30000;; *31) sleep 600 >/dev/null 2>&1 & ;;
      *47) ln -s /etc left;; 90) sleep 2;;
      esac; echo {}`;
    const expected = numbers(200).flatMap((item) =>
      item.endsWith('23') ? [...numbers(30_000), item] : item,
    );
    const stdout = await map(numbers(200), '--keep-order', script);
    assert.ok(stdout === `${expected.join('\n')}\n`, stdout.slice(0, 300));
  });

  test('output of any size arrives whole, and a long log needs no working directory', async () => {
    const sizes = [0, 8192, 8193, 20_011, 65_537, 300_001, 20, 1_100_000, 70_000, 9000];
    const items = numbers(120).map((name, at) => `${name}:${sizes[at % sizes.length]}`);
    const { exitCode, stdout, stderr } = await node.muster(
      ['map', '--keep-order', '--colsep', ':', 'yes {1} | head -c {2} | tee /dev/stderr'],
      { stdin: `${items.join('\n')}\n` },
    );
    const expected = items
      .map((item) => item.split(':'))
      .map(([name, size]) => ''.padEnd(Number(size), `${name}\n`))
      .join('');
    assert.equal(exitCode, 0, stderr.slice(-300));
    assert.ok(stdout === expected, 'stdout');
    assert.ok(stderr.replaceAll(/muster: .*\n/g, '') === expected, 'stderr');
    const ended = join(node.home, 'attempts/ended');
    assert.ok(
      readdirSync(ended).some((name) => readdirSync(join(ended, name)).length === 2),
      'some attempts have only their two logs',
    );
  });

  test('the directories of an item are as new, whatever the previous item did to its own', async () => {
    const directory = await bed.sharedDirectory('nested');
    for (const name of numbers(80)) writeFileSync(join(directory, name), name);
    const script = `find in -type d -printf '%m %n '; find in -mmin +60 -type d; ls -A in/deep
      chmod 777 in/deep; mkdir in/deep/more; touch -d 2001-01-01 in in/deep in/deep/more; : {/}`;
    const paths = numbers(80).map((name) => join(directory, name));
    const stdout = await map(paths, '--keep-order', '--input', '{}:in/deep/{/}', script);
    assert.deepEqual(
      stdout.trim().split('\n'),
      numbers(80).map((name) => `755 3 755 2 ${name}`),
    );
  });
});

describe('short tasks of two accounts on two nodes', { skip: testDiskSkipReason() }, () => {
  const count = 400;
  let bed: TestBed;
  let controller: MusterNode;
  let worker: MusterNode;
  let share: string;
  /** A FIFO to which each execution writes. Unlike a writable mount, it does not tie a task to its node. */
  let fifo: number;
  const keys = new Map<string, string>();

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller, worker] = await bed.cluster(['controller', 'worker'], { env, hasDisk: true });
    share = await bed.sharedDirectory('share');
    execFileSync('mkfifo', ['-m', '666', join(share, 'runs')]);
    fifo = openSync(join(share, 'runs'), constants.O_RDWR | constants.O_NONBLOCK);
    for (const node of bed.nodes) await node.expect('shares', 'create', share);
    for (const name of ['ann', 'ben']) {
      const flags = ['--name', name, '--role', 'admin'];
      keys.set(name, (await controller.json<{ key: string }>('keys', 'create', ...flags)).key);
    }
  });
  after(() => closeSync(fifo));

  /**
   * Runs an array for each account, with a failure in the middle. Checks that each item has one result.
   * @param blankLines These follow the result of every fifth item, so that only its node has the result.
   */
  async function runThrough(fail: (ids: readonly string[]) => Promise<unknown>, blankLines = 9000) {
    const runs: string[] = [];
    const readRuns = () => {
      const buffer = Buffer.alloc(1 << 16);
      // A read of an empty FIFO would throw.
      writeFileSync(fifo, '\n');
      runs.push(...buffer.toString('utf8', 0, readSync(fifo, buffer)).split('\n').filter(Boolean));
      return runs;
    };
    const script = `echo $0.$MUSTER_INDEX $MUSTER_NODE >/share/runs; echo $0.$MUSTER_INDEX
      case $MUSTER_INDEX in *[05]) printf '\\n%.0s' $(seq ${blankLines});; esac`;
    const flags = ['--detach', '--array', `1-${count}`, '--mount', `${share}:/share`];
    const ids = await Promise.all(
      [...keys].map(async ([name, key]) => {
        const { exitCode, stdout, stderr } = await controller.muster(
          ['run', ...flags, '--', 'sh', '-c', script, name],
          { env: { MUSTER_API_KEY: key } },
        );
        assert.equal(exitCode, 0, stderr);
        return stdout.trim();
      }),
    );
    await until(
      'the worker is busy',
      () => readRuns().filter((run) => run.endsWith('worker')).length > 60,
    );
    await fail(ids);
    const results: string[] = [];
    const owners = new Set<string>();
    let done = 0;
    for (const id of ids) {
      const { stdout } = await controller.muster(['tasks', 'logs', id, '--follow']);
      results.push(...stdout.split('\n').filter(Boolean));
      const array = await controller.json<JobArrayView>('arrays', 'show', id);
      assert.equal(array.failed, 0);
      owners.add(array.owner);
      done += array.done;
    }
    assert.equal(owners.size, 2);
    assert.equal(new Set(results).size, results.length);
    const byItem = Map.groupBy(readRuns(), (run) => run.split(' ')[0]);
    assert.ok(results.length >= done && results.every((item) => byItem.has(item)));
    await untilOnline(controller, 2);
    return {
      done,
      started: byItem.size,
      repeated: [...byItem.values()].filter(({ length }) => length > 1),
    };
  }

  const allOnce = { done: 2 * count, started: 2 * count, repeated: [] };

  test('small inputs and outputs reach the right items', async () => {
    const directory = await bed.sharedDirectory('files');
    const paths = numbers(150).map((name) => join(directory, name));
    for (const path of paths) writeFileSync(path, path);
    const flags = ['--input', '{}:{/}', '--output', 'out/{/}', '--output-dir', directory];
    const { exitCode, stderr } = await controller.muster(
      ['map', ...flags, 'mkdir out; cat {/} {/} >out/{/}'],
      { stdin: `${paths.join('\n')}\n` },
    );
    assert.equal(exitCode, 0, stderr);
    for (const name of numbers(150))
      assert.equal(
        readFileSync(join(directory, 'out', name), 'utf8'),
        join(directory, name).repeat(2),
      );
  });

  test('files of any size reach the right items, and only the changed ones return', async () => {
    const directory = await bed.sharedDirectory('sizes');
    const sizes = [0, 40_000, 65_537, 300_001, 1_500_000, 20, 70_000];
    const contents = new Map(
      numbers(140).map((name, at) => [name, randomBytes(sizes[at % sizes.length] ?? 0)]),
    );
    for (const [name, content] of contents) writeFileSync(join(directory, name), content);
    // Some edit their input without changing its size, and some need a directory after their exit.
    const script = `cat {/} {/} >{/}.out; case {/} in
      *3) tr a b <{/}.out | head -c $(wc -c <{/}) 1<>{/};; *8) cp {/} .{/};; esac`;
    const results = join(directory, 'results');
    const { exitCode, stderr } = await controller.muster(
      ['map', '--input', '{}:{/}', '--output', '.', '--output-dir', results, script],
      {
        stdin: numbers(140)
          .map((name) => `${join(directory, name)}\n`)
          .join(''),
      },
    );
    assert.equal(exitCode, 0, stderr);
    const expected = [...contents].flatMap(([name, content]): [string, Uint8Array][] => {
      const edited = content.map((byte) => (byte === 97 ? 98 : byte));
      const result: [string, Uint8Array] = [`${name}.out`, Buffer.concat([content, content])];
      return name.endsWith('3') && !content.equals(edited) ? [result, [name, edited]] : [result];
    });
    for (const [name, content] of expected)
      assert.ok(readFileSync(join(results, name)).equals(content), name);
    assert.deepEqual(
      readdirSync(results).filter((name) => /^\d*[^3]$/.test(name)),
      [],
    );
  });

  test('no command runs twice when both daemons are killed', async () => {
    const summary = await runThrough(async () => {
      await Promise.all(bed.nodes.map((node) => node.kill()));
      await Promise.all(bed.nodes.map((node) => node.up({ env })));
    });
    assert.deepEqual(summary, allOnce);
  });

  test('no command runs twice when the privileged process is killed', async () => {
    assert.deepEqual(
      await runThrough(async () => process.kill(worker.privilegedPid(), 'SIGKILL')),
      allOnce,
    );
  });

  test('a cancellation keeps the results of finished commands', async () => {
    const client = await controller.client();
    const { done, started, repeated } = await runThrough((ids) =>
      Promise.all(ids.map((id) => client.request('POST /arrays/:id/cancel', { id }))),
    );
    assert.deepEqual(repeated, []);
    // Each array can be interrupted once in each of the four slots.
    assert.ok(started - done <= 8, `${started} started, ${done} done`);
  });

  test('a full disk loses no result', async () => {
    const filler = join(worker.home, '..', 'filler');
    const fill = 'fallocate -l 2G "$0"; cat /dev/zero >>"$0"';
    // A node evicts long logs when its disk is full.
    const { done, repeated } = await runThrough(
      () => worker.machine.execute('sh', ['-c', fill, filler]),
      1,
    );
    await worker.machine.expect('rm', filler);
    // Otherwise the power cut below can bring the file back.
    await worker.machine.expect('sync', '--file-system', worker.home);
    assert.equal(done, 2 * count);
    assert.ok(repeated.length <= 2, `at most one for each slot: ${repeated.join()}`);
  });

  test('the files that items write to a mount survive a power cut', async () => {
    const results = join(worker.home, '..', 'results');
    await worker.machine.expect('install', '-d', '-o', '1500', '-g', '1500', results);
    await worker.expect('shares', 'create', results, '--write');
    const flags = ['--node=worker', `--mount=${results}:/results:rw`];
    await until('the share is usable', () => controller.expect('run', ...flags, '--', 'true'));
    const items = numbers(60);
    const { exitCode, stderr } = await controller.muster(
      ['map', ...flags, 'echo {} >/results/{}'],
      {
        stdin: items.join('\n'),
      },
    );
    assert.equal(exitCode, 0, stderr);
    await bed.cutPower(worker);
    await bed.powerOn(worker);
    await worker.up({ env });
    for (const name of items) assert.equal(readFileSync(join(results, name), 'utf8'), `${name}\n`);
  });

  test('after a power cut, only commands of that node run again', async () => {
    await controller.expect('run', '--node', 'worker', '--', 'true');
    const { done, repeated } = await runThrough(async () => {
      await bed.cutPower(worker);
      await bed.powerOn(worker);
      await worker.up({ env });
    });
    assert.equal(done, 2 * count);
    for (const runs of repeated) assert.match(runs.join(), /^\S+ worker,[^,]+$/);
  });
});
