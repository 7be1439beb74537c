/** Counts the system calls and commits of short tasks in bundles. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

/** Traces the existing threads of a process. Returns a function that stops, and lists their system calls. */
async function trace(pid: number, file: string) {
  const threads = readdirSync(`/proc/${pid}/task`).map((id) => `-p${id}`);
  const tracer = spawn('strace', ['-qq', '-e', 'raw=all', '-o', file, ...threads], {
    stdio: 'ignore',
  });
  await until('strace has attached', () =>
    /TracerPid:\s+[1-9]/.test(readFileSync(`/proc/${pid}/status`, 'utf8')),
  );
  return async () => {
    tracer.kill();
    await once(tracer, 'exit');
    return readFileSync(file, 'utf8').match(/(?<=^\d+ +)\w+(?=\()/gm) ?? [];
  };
}

describe('short tasks on one node', () => {
  let bed: TestBed;
  let node: MusterNode;
  useTestBed(async (testBed) => {
    bed = testBed;
    [node] = await bed.cluster(['alone'], { env: { MUSTER_WORKER_CPUS: '2' } });
  });

  test('an item costs at most half a commit and 100 system calls of root', async () => {
    const count = 1000;
    const stdin = Array.from({ length: count }, (_, at) => `${at + 1}\n`).join('');
    // One process at a time: tracing root slows every item, so that fewer of them would share a commit.
    const callsOf = async (pid: number) => {
      const stop = await trace(pid, join(bed.directory, `${pid}.trace`));
      const { exitCode, stderr } = await node.muster(['map', 'true'], { stdin });
      assert.equal(exitCode, 0, stderr);
      return await stop();
    };
    const calls = (await callsOf(node.privilegedPid())).length / count;
    // Each commit syncs at least once.
    const syncs =
      (await callsOf(await node.pid())).filter((name) => name.endsWith('sync')).length / count;
    const summary = `${calls} system calls and ${syncs} syncs per item`;
    console.log(summary);
    assert.ok(calls > 0 && calls <= 100 && syncs > 0 && syncs <= 0.5, summary);
  });
});
