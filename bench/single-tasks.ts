/** Benchmark of the CPU time of tasks that have a sandbox of their own. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { ensurePackages } from '../tests/setup/prepare.js';
import { cpuMsOf } from './support/cpu-time.ts';
import { buildMuster } from './support/executable.ts';
import { median, spread } from './support/median.ts';
import { startNode } from './support/node.ts';
import { record } from './support/results.ts';

const execute = promisify(execFile);
const rounds = 3;
const count = 150;
const occasionalRounds = 7;
/** Long enough for the node to delete the directories of a round, and to check /etc for the next task. */
const pauseMs = 2500;
/** The number of independent chains in the pipeline. */
const width = 10;

/** Each task reads the output of the previous one in its chain. No output equals one of another round. */
function pipelineOf(round: number): string {
  const tasks = Array.from({ length: count }, (_, at) => {
    const after = at < width ? [] : [`t${at - width}`];
    const command = `(cat /dev/null ${after.join(' ')}; echo ${round} ${at}) >t${at}`;
    return [`t${at}`, { command, output: `t${at}`, ...(after.length > 0 && { after }) }];
  });
  return JSON.stringify(Object.fromEntries(tasks));
}

/**
 * CPU time of a single task and of a pipeline's task, beside a bare bubblewrap sandbox. It covers the client,
 * every process of the node and the command. It needs root.
 */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap']);
  await using cleanup = new AsyncDisposableStack();
  const cwd = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  cleanup.defer(() => rmSync(cwd, { recursive: true }));
  const program = buildMuster(cwd);
  const node = await startNode('127.0.0.71', { MUSTER_WORKER_CPUS: '2' });
  cleanup.defer(() => node.stop());
  const env = { PATH: '/usr/bin:/bin', HOME: cwd, MUSTER_HOME: node.home, PROGRAM: program };
  const shell = (script: string) => execute('sh', ['-ec', script], { env, cwd });

  async function runSingle(times: number) {
    for (let done = 0; done < times; done++) {
      const { id } = await node.client.submitTask({ command: ['true'], isolation: 'sandbox' });
      const { state } = await node.client.waitTask(id, 60_000);
      if (state !== 'completed') throw new Error(`the task ${id} is ${state}`);
    }
  }
  async function runPipeline(round: number) {
    writeFileSync(join(cwd, 'pipeline.json'), pipelineOf(round));
    await shell('ids=$("$PROGRAM" apply -q -f pipeline.json); "$PROGRAM" wait $ids');
  }
  const bwrap = 'bwrap --unshare-all --ro-bind / / --tmpfs /tmp --proc /proc --dev /dev true';
  const runPeer = () => shell(`for i in $(seq ${count}); do ${bwrap}; done`);
  const msEach = async (work: () => Promise<unknown>) =>
    (await cpuMsOf(() => work().then(() => delay(pauseMs)))) / count;

  // The first tasks start the node's helper processes and compile its schemas.
  await runSingle(20);
  await runPipeline(0);
  const peer: number[] = [];
  const single: number[] = [];
  const pipeline: number[] = [];
  for (let round = 1; round <= rounds; round++) {
    single.push(await msEach(() => runSingle(count)));
    pipeline.push(await msEach(() => runPipeline(round)));
    peer.push((await cpuMsOf(runPeer)) / count);
  }
  const occasional: number[] = [];
  for (let round = 0; round < occasionalRounds; round++) {
    await delay(pauseMs);
    occasional.push(await cpuMsOf(() => runSingle(1)));
  }

  console.log(`a bare bubblewrap sandbox: ${spread(peer)} ms of CPU time`);
  for (const [work, times] of [
    ['a single task that directly follows another', single],
    ['a single task on an idle node, until its result', occasional],
    ['a pipeline task with one input and one output', pipeline],
  ] as const) {
    console.log(`${work}: ${spread(times)} ms of CPU time`);
    record(`CPU time of ${work}`, median(times), 'ms');
    record(`CPU time of ${work}, relative to bubblewrap`, median(times) / median(peer), '×');
  }
}
