/** Tests that a command never takes an interruption of its input for the end of it. */
import assert from 'node:assert/strict';
import { chownSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { describe, test } from 'node:test';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const uid = 65_534;
/** Without root and without a sandbox, the kernel cannot kill all of an attempt's processes at once. */
const unsandboxed = {
  uid,
  env: { MUSTER_WORKER_ISOLATION_MAX: 'none', MUSTER_WORKER_ALLOW_UNCONFINED: 'on' },
};
const resources = { cpus: 0.1, memory_bytes: 64 << 20 };

describe('interrupted input', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let worker: MusterNode;

  useTestBed(async (created) => {
    bed = created;
    [controller] = await bed.cluster(['controller']);
    worker = await bed.node('worker');
    mkdirSync(worker.home);
    chownSync(worker.home, uid, uid);
    const { code } = await (await controller.client()).request('POST /join/codes', {});
    await worker.up({ ...unsandboxed, join: code });
    await untilOnline(controller, 2);
  });

  const isRunning = (text: string) =>
    worker.machine.processes().some(({ commandLine }) => commandLine.includes(text));

  test('no pipeline commits partial input after a stop of the daemon', async () => {
    const directory = await bed.sharedDirectory('stop');
    const client = await controller.client();
    const script = `cd ${directory}; cat | { cat >$MUSTER_TASK && : >committed; }`;
    // The race is short, so give it many chances.
    const ids = await client.submitTasks(
      Array.from({ length: 16 }, () => ({
        command: ['sh', '-c', script],
        stdin: 'stream' as const,
        resources,
        isolation: 'none' as const,
        requirements: { node: 'worker' },
      })),
    );
    for (const id of ids) {
      const input = new PassThrough();
      input.write('half');
      client.sendStdin(id, input).catch(() => {});
    }
    await until('all tasks have read their input', () =>
      ids.every((id) => readFileSync(join(directory, id), 'utf8') === 'half'),
    );
    await worker.stop();
    await controller.expect('tasks', 'cancel', ...ids);
    await until('the pipelines have ended', () => !isRunning(directory));
    await worker.up(unsandboxed);
    assert.ok(!readdirSync(directory).includes('committed'));
  });

  test('a crash of the daemon commits neither the input of exec nor half of a copy', async () => {
    const directory = await bed.sharedDirectory('crash');
    const at = (name: string) => join(directory, name);
    const flags = ['--on', 'worker', '--isolation', 'none'];
    const id = await controller.submit(flags, 'sleep', '600');
    await controller.untilTask(id, 'the task runs', ({ state }) => state === 'running');
    const script = `trap '' HUP; cd ${directory}; cat >input && : >committed`;
    const stdin = { stdin: Buffer.from('half'), keepStdinOpen: true };
    const exec = controller.start(['exec', id, '--', 'sh', '-c', script], stdin);
    await until('exec has read its input', () => statSync(at('input')).size === 4);
    const source = join(bed.directory, 'large');
    await controller.machine.expect('truncate', '--size', '20G', source);
    writeFileSync(at('existing'), 'precious');
    chownSync(at('existing'), uid, uid);
    const copy = controller.start(['cp', source, `${id}:${at('existing')}`]);
    await until('the copy has begun', () => readdirSync(directory).length === 3);

    await worker.kill();
    for (const client of [exec, copy]) assert.notEqual((await client.ended).exitCode, 0);
    await until('the commands have ended', () => !isRunning(directory) && !isRunning('__terminal'));
    assert.deepEqual(readdirSync(directory).toSorted(), ['existing', 'input']);
    assert.equal(readFileSync(at('existing'), 'utf8'), 'precious');
    await worker.up(unsandboxed);
  });

  test('muster run -t attaches to the next attempt after a crash', async () => {
    const run = ['run', '-t', '--on', 'controller', '--', 'sh'];
    const script = 'echo "ready$MUSTER_ATTEMPT_NUMBER"; read -r status; exit "$status"';
    const client = controller.startAtTerminal([...run, '-c', `'${script}'`]);
    await until('the first attempt is shown', () => client.stdout.includes('ready1'));
    process.kill(controller.privilegedPid(), 'SIGKILL');
    await until('the second attempt is shown', () => client.stdout.includes('ready2'));
    client.child.stdin?.write('7\n');
    assert.equal((await client.ended).exitCode, 7);
  });
});
