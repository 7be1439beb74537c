/** Benchmark of a sweep of small trainings on one real NVIDIA GPU. */
import { availableParallelism } from 'node:os';
import { TestBed } from '../tests/e2e/support/test-bed.ts';
import { nodeKinds, python, query, startRig } from '../tests/gpu/rig.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { record } from './support/results.ts';

const itemCount = 48;
/** Items that run alone take equal times, so the time of this many is scaled to the whole sweep. */
const aloneCount = 4;
const training = [...python, 'train', '{}', ':::'];
const ratesOf = (count: number): string[] =>
  Array.from({ length: count }, (_, at) => String((at + 1) / 1000));

async function secondsOf(name: string, work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  const seconds = (performance.now() - startMs) / 1000;
  console.log(`${name}: ${seconds.toFixed(1)} s`);
  return seconds;
}

/**
 * Times 48 small trainings with `--gpu-memory auto`, beside one job for each GPU and the best
 * `parallel -j N`. The node has not measured the program before.
 * It needs what `npm run test:gpu` needs.
 */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap', 'iproute2', 'nftables', 'parallel', 'slirp4netns']);
  const gpu = query('name');
  const bed = await TestBed.create();
  try {
    const { node, directory, expect } = await startRig(bed, nodeKinds['as root']);
    const map = (flags: readonly string[], count: number): Promise<string> =>
      expect('map', ...flags, '--input', 'programs.py', ...training, ...ratesOf(count));
    const parallel = async (jobs: number, count: number): Promise<void> => {
      const args = ['--halt', 'now,fail=1', `-j${jobs}`, ...training, ...ratesOf(count)];
      const env = { PATH: process.env['PATH'] ?? '', CUDA_VISIBLE_DEVICES: '0' };
      const { exitCode, stderr } = await node.machine.start('parallel', args, {
        cwd: directory,
        env,
        isLongRunning: true,
      }).ended;
      if (exitCode !== 0) throw new Error(stderr);
    };
    // This fills the page cache.
    await parallel(1, 1);
    const alone = await secondsOf(`${aloneCount} with --gpus 1`, () =>
      map(['--gpus', '1'], aloneCount),
    );
    const packed = await secondsOf('--gpu-memory auto', () =>
      map(['--gpu-memory', 'auto'], itemCount),
    );
    let best = Infinity;
    for (let jobs = availableParallelism(); jobs >= 1; jobs = Math.floor(jobs / 2)) {
      // Too many jobs do not fit into the GPU's memory.
      const seconds = await secondsOf(`parallel -j${jobs}`, () => parallel(jobs, itemCount)).catch(
        () => Infinity,
      );
      if (seconds > best) break;
      best = seconds;
    }
    const name = `A sweep of small trainings on one ${gpu}: throughput relative to`;
    const ratios = [(alone * itemCount) / aloneCount / packed, best / packed] as const;
    console.log(
      `${ratios[0].toFixed(2)} × one job for each GPU, ${ratios[1].toFixed(2)} × the best parallel`,
    );
    record(`${name} one job for each GPU`, ratios[0], '×', { min: 3 });
    record(`${name} the best \`parallel -j N\``, ratios[1], '×', { min: 0.9 });
  } finally {
    await bed.destroy();
  }
}
