/** End-to-end tests of checkpoints, preemption, and downloads from running tasks. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { makeImage, needsBusybox } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

/** Prints the saved step, and exits if there is one. Otherwise saves on SIGTERM and exits with 0. */
const savesOnTerm = `cat ckpt/step 2>/dev/null && exit
  trap 'echo saved >ckpt/step; exit 0' TERM; echo ready >&2; while :; do sleep 0.1; done`;
const everySecond = ['--checkpoint', 'ckpt', '--checkpoint-interval', '1s'];

describe('checkpoints', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let worker: MusterNode;

  useTestBed(async (given) => {
    bed = given;
    [controller, worker] = await bed.cluster(['controller', 'worker']);
  });

  const submit = (flags: readonly string[], script: string) =>
    controller.submit(flags, 'sh', '-c', script);
  const untilState = (id: string, wanted: string) =>
    controller.untilTask(id, `is ${wanted}`, ({ state }) => state === wanted);
  const untilReady = (id: string) =>
    until('the script is ready', async () =>
      (await controller.muster(['logs', id])).stderr.includes('ready'),
    );
  const untilSaved = (id: string, files: number) =>
    controller.untilTask(
      id,
      `has saved ${files} files`,
      ({ checkpoint }) => checkpoint?.files === files,
    );
  const stdoutOf = (id: string) => controller.expect('tasks', 'logs', id, '--stdout');
  async function fetched(name: string, id: string, ...patterns: readonly string[]) {
    const directory = await bed.sharedDirectory(name);
    await controller.expect('fetch', id, ...patterns, '--into', directory);
    return { directory, read: (path: string) => readFile(join(directory, path), 'utf8') };
  }

  test('failed attempts and later tasks resume, with modes and links', async () => {
    const script = `cd "$MUSTER_CHECKPOINT"; echo $MUSTER_ATTEMPT_NUMBER >>log
      if [ -L latest ]; then latest/run; cat log; else
        mkdir a; echo 'echo ran' >a/run; chmod +x a/run; ln -s "$PWD/a" latest; touch half.tmp; fi
      [ $(wc -l <log) -ge 3 ]`;
    const id = await submit(['--checkpoint', 'ckpt', '--retries', '1'], script);
    await untilState(id, 'failed');
    const retried = (await controller.expect('tasks', 'retry', id)).trim();
    await untilState(retried, 'completed');
    assert.equal(await stdoutOf(retried), 'ran\n1\n2\n1\n');
    const { directory, read } = await fetched('final', retried);
    assert.equal(await read('ckpt/log'), '1\n2\n1\n');
    assert.deepEqual((await readdir(join(directory, 'ckpt'))).toSorted(), ['a', 'latest', 'log']);
    const stale = ['--input', `${directory}/ckpt:other/place`];
    const resume = ['--no-stdin', '--checkpoint', 'other/place', '--resume', id.slice(0, 12)];
    assert.equal(
      await controller.expect('run', ...stale, ...resume, '--', 'cat', 'other/place/log'),
      '1\n2\n',
    );
  });

  test('a retried element of a job array resumes from its own checkpoint', async () => {
    const script = 'cat ckpt/n built 2>/dev/null && exit; echo $MUSTER_INDEX >ckpt/n; exit 1';
    const setup = ['--setup', '[ ! -e ckpt ] && touch built'];
    const id = await submit(['--array', '7,2%1', '--checkpoint', 'ckpt', ...setup], script);
    assert.equal((await controller.muster(['wait', id])).exitCode, 1);
    await controller.expect('tasks', 'retry', id);
    await controller.expect('wait', id, '--exit-code');
    assert.equal(await controller.expect('tasks', 'logs', id), '2\n7\n');
  });

  test('all ranks of a preempted job resume from the checkpoint of rank 0', async () => {
    const cpus = String(Math.min(...(await controller.nodes()).map((node) => node.cpus)));
    const script = `cat ckpt/step 2>/dev/null && exit
      trap '[ $MUSTER_RANK = 0 ] && echo saved >ckpt/step; exit 0' TERM; echo ready >&2; while :; do sleep 0.1; done`;
    const id = await submit(
      ['--nodes', '2', '--cpus', cpus, '--preemptible', '--checkpoint', 'ckpt'],
      script,
    );
    const ranks = [`${id}.0`, `${id}.1`];
    await Promise.all(ranks.map(untilReady));
    await submit(['--priority', 'urgent', '--cpus', cpus], 'true');
    await controller.expect('wait', id, '--exit-code');
    assert.deepEqual(await Promise.all(ranks.map(stdoutOf)), ['saved\n', 'saved\n']);
    const sharded = await submit(
      ['--nodes', '2', '--checkpoint', 'ckpt'],
      'sleep 0.1; touch ckpt/shard',
    );
    await controller.muster(['wait', sharded]);
    assert.match((await controller.task(`${sharded}.1`)).reason ?? '', /only rank 0 can save/);
  });

  test('a task that saves at its timeout and exits with 0 is retried', async () => {
    const id = await submit(
      ['--checkpoint', 'ckpt', '--timeout', '3s', '--retries', '5'],
      savesOnTerm,
    );
    const { attempts } = await untilState(id, 'completed');
    assert.deepEqual([attempts?.[0]?.state, await stdoutOf(id)], ['timeout', 'saved\n']);
  });

  test('a preempted task saves, waits for the urgent task, and resumes without a retry', async () => {
    const cpus = (await controller.nodes()).find(({ name }) => name === 'worker')?.cpus;
    const whole = ['--on', 'worker', '--cpus', String(cpus)];
    const id = await submit(
      [...whole, '--name', 'spot', '--preemptible', '--checkpoint', 'ckpt'],
      savesOnTerm,
    );
    await untilReady(id);
    const urgent = [...whole, '--priority', 'urgent'];
    assert.match(
      await controller.expect('plan', ...urgent),
      /the task preempts spot \(.*\) on worker/,
    );
    const urgentId = await submit(urgent, 'true');
    const { retries, attempts = [] } = await untilState(id, 'completed');
    assert.deepEqual(
      [retries, attempts.map(({ state }) => state)],
      [0, ['preempted', 'completed']],
    );
    assert.ok(attempts[0]?.reason?.includes(urgentId));
    assert.equal(await stdoutOf(id), 'saved\n');
    assert.match(await controller.expect('events'), /preempted by the urgent task/);
  });

  test('a file that is open for writing never replaces the checkpoint, and running files can be fetched', async () => {
    const script = `echo good >ckpt/model; echo 0.5 >loss.csv; until [ -e go ]; do sleep 0.1; done
      exec 3>ckpt/model; echo torn >&3; sleep 600`;
    const id = await submit([...everySecond, '--output', '*.csv', '--output', 'later'], script);
    await untilSaved(id, 1);
    await controller.expect('attach', id, '--', 'touch', 'go');
    const { checkpoint } = await controller.untilTask(id, 'reports the writer', (task) =>
      Boolean(task.checkpoint?.problem),
    );
    assert.match(checkpoint?.problem ?? '', /ckpt\/model is open for writing/);
    const { read } = await fetched('running', id);
    assert.deepEqual([await read('ckpt/model'), await read('loss.csv')], ['good\n', '0.5\n']);
    await controller.expect('cancel', id);
  });

  test('a checkpoint reveals no file outside its directory, and an unsaved one stays on the node', async () => {
    const id = await submit(
      ['--checkpoint', 'ckpt'],
      'echo work >ckpt/model; ln -s /etc ckpt/etc; touch ckpt/locked; chmod 0 ckpt/locked',
    );
    const { reason, checkpoint } = await untilState(id, 'failed');
    assert.match(reason ?? '', /locked cannot be read.*; its files are retained/);
    assert.equal(checkpoint?.saved_at, null);
    await until('the files are retained', async () =>
      (await controller.muster(['tasks', 'outputs', id])).stdout.includes('model'),
    );
    const directory = join(bed.directory, 'unsaved');
    const { exitCode, stderr } = await controller.muster(['fetch', id, '--into', directory]);
    assert.equal(exitCode, 1);
    assert.match(stderr, /ckpt\/locked \(the file cannot be read\)/);
    assert.deepEqual(
      [
        await readdir(join(directory, 'ckpt')),
        await readFile(join(directory, 'ckpt/model'), 'utf8'),
      ],
      [['model'], 'work\n'],
    );
  });

  test('a container that is not root saves while it runs, and can change its restored files', async (t) => {
    if (!needsBusybox(t)) return;
    const script = `umask 077; [ -e ckpt/a/log ] && { echo 2 >>ckpt/a/log && touch ckpt/a/new && cat ckpt/a/log; exit; }
      mkdir ckpt/a; echo 1 >ckpt/a/log; sleep 600`;
    const id = await submit(
      [...everySecond, '--image', await makeImage(t), '--user', '1000', '--grace', '1s'],
      script,
    );
    await untilSaved(id, 1);
    await controller.expect('cancel', id);
    await untilState(id, 'cancelled');
    const retried = (await controller.expect('tasks', 'retry', id)).trim();
    await controller.expect('wait', retried, '--exit-code');
    assert.equal(await stdoutOf(retried), '1\n2\n');
  });

  test('a task resumes on another node when its owner reclaims the machine', async () => {
    await worker.expect('lend', 'set', '--when-closed', 'return');
    await controller.expect('nodes', 'drain', 'controller');
    const id = await submit(['--checkpoint', 'ckpt'], savesOnTerm);
    await untilReady(id);
    await controller.expect('nodes', 'undrain', 'controller');
    await worker.expect('lend', 'off');
    const { node } = await untilState(id, 'completed');
    assert.deepEqual([node, await stdoutOf(id)], ['controller', 'saved\n']);
    await worker.expect('lend', 'on');
  });

  test('a task saves when its node shuts down, and resumes without a retry', async () => {
    const flags = ['--checkpoint', 'ckpt', '--retries', '0', '--node', 'worker'];
    const id = await submit(flags, savesOnTerm);
    await untilReady(id);
    await worker.down('--stop-tasks');
    await untilSaved(id, 1);
    await worker.up();
    const { attempts } = await untilState(id, 'completed');
    assert.deepEqual([attempts?.[0]?.state, await stdoutOf(id)], ['returned', 'saved\n']);
  });

  test('the last periodic save survives the loss of the node, and replaced files are deleted', async () => {
    const script = `cat ckpt/step 2>/dev/null && exit
      save() { echo $1 >ckpt/step.tmp; mv ckpt/step.tmp ckpt/step; }
      save first; until [ -e go ]; do sleep 0.1; done; save second; touch ckpt/more; sleep 600`;
    await controller.expect('nodes', 'drain', 'controller');
    const id = await submit([...everySecond, '--replace-after', '1s'], script);
    await untilSaved(id, 1);
    await controller.expect('nodes', 'undrain', 'controller');
    const hash = createHash('sha256').update('first\n').digest('hex');
    const blob = join(controller.home, 'blobs', hash.slice(0, 2), hash);
    assert.ok(existsSync(blob));
    await controller.expect('attach', id, '--', 'touch', 'go');
    await untilSaved(id, 2);
    await until('the replaced file is deleted', () => !existsSync(blob));
    await worker.powerOff();
    // The node has the only copies of the unsaved checkpoints of an earlier test.
    await controller.expect('nodes', 'remove', 'worker', '--yes', '--accept-loss');
    const { node } = await untilState(id, 'completed');
    assert.deepEqual([node, await stdoutOf(id)], ['controller', 'second\n']);
  });
});
