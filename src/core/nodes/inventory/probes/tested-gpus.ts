/** Adds the results of self-tests to a node's GPUs. A failed test is repeated with backoff. */
import type { Gpu } from '../../../../domain/nodes/inventory.ts';
import {
  type GpuRuntime,
  type GpuTest,
  gpuFailures,
  gpuRuntimes,
} from '../../../../domain/runtimes/gpu-runtimes.ts';
import type { IsolationLevel } from '../../../../domain/runtimes/isolation.ts';
import { gpuTestImage } from '../../../../execution/gpu/test-image.ts';
import type { RuntimeImages, TestGpu } from '../../../../execution/ports.ts';
import { backoffMs } from '../../../../lib/backoff.ts';
import { errorText, MusterError, toMusterError } from '../../../../lib/errors.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import { lentGpu } from '../../../scheduler/placement/lent-gpu.ts';
import type { GpuProbe, GpuTestListener, GpuTests } from '../ports.ts';

const retestBackoff = { firstMs: 5000, maxMs: 600_000 };

const levelsOf: Readonly<Record<GpuRuntime, readonly IsolationLevel[]>> = {
  host: ['limits', 'none'],
  sandbox: ['sandbox'],
  image: ['sandbox'],
  engine: ['container'],
};

interface Entry {
  /** The version of the driver. Another one is tested again. */
  readonly version: string | undefined;
  result: GpuTest;
  finished: Promise<void>;
  failures: number;
  dueAtMs: number;
}

export function withSelfTests(
  probe: GpuProbe,
  { runtimeImages, testGpu }: { readonly runtimeImages: RuntimeImages; readonly testGpu: TestGpu },
  clock: Clock,
): GpuProbe {
  const entries = new Map<string, Entry>();
  let listener: GpuTestListener | undefined;
  let latest: readonly Gpu[] = [];
  let queue = Promise.resolve();

  async function findProblem(uuid: string, runtime: GpuRuntime, isolationLevel: IsolationLevel) {
    try {
      const { devices, env } = probe.access([uuid], runtime !== 'host');
      const image =
        (runtime === 'image' || runtime === 'engine') &&
        (await runtimeImages.pullImage({ ...(await gpuTestImage()), isolationLevel }, () => {}));
      const cudaDevice = env['CUDA_VISIBLE_DEVICES'] ?? '';
      const isConfined = isolationLevel === 'limits' && listener?.confinesTasks();
      return await testGpu({
        isolationLevel,
        ...(isConfined && { confinement: 'offline' }),
        devices,
        cudaDevice,
        ...(image && { image }),
      });
    } catch (error) {
      return errorText(toMusterError(error));
    }
  }

  /** Returns the GPU's entries, and queues the tests that are due. */
  function entriesOf(gpu: Gpu): Entry[] {
    const { uuid = '', driver: version } = gpu;
    const offered = (lentGpu(gpu) && listener?.levels()) ?? [];
    return gpuRuntimes.flatMap((runtime) => {
      const level = levelsOf[runtime].find((it) => offered.includes(it));
      if (level === undefined) return [];
      const known = entries.get(`${uuid} ${runtime}`);
      const entry: Entry =
        known && known.version === version
          ? known
          : {
              version,
              result: { runtime, state: 'pending' },
              finished: queue,
              failures: 0,
              dueAtMs: -Infinity,
            };
      entries.set(`${uuid} ${runtime}`, entry);
      if (clock.now() < entry.dueAtMs) return [entry];
      entry.dueAtMs = Infinity;
      queue = queue.then(async () => {
        const receiver = listener;
        if (!receiver) return;
        const problem = (await findProblem(uuid, runtime, level))
          ?.replace(/\s+/g, ' ')
          .slice(0, 256);
        entry.result = problem
          ? { runtime, state: 'failed', problem }
          : { runtime, state: 'passed' };
        if (problem) entry.dueAtMs = clock.now() + backoffMs(retestBackoff, entry.failures++);
        receiver.changed();
      });
      entry.finished = queue;
      return [entry];
    });
  }

  const resultsOf = (gpu: Gpu) => entriesOf(gpu).map(({ result }) => result);
  const tests: GpuTests = {
    begin(given) {
      listener = given;
    },
    async end() {
      listener = undefined;
      await queue;
    },
    results: () =>
      latest
        .map((gpu) => ({ name: `GPU ${gpu.id} (${gpu.model})`, tests: resultsOf(gpu) }))
        .filter((gpu) => gpu.tests.length > 0),
    async assertPassed(uuids, runtime) {
      for (const gpu of (await probe.gpus()).filter(({ uuid = '' }) => uuids.includes(uuid))) {
        const entry = entriesOf(gpu).find(({ result }) => result.runtime === runtime);
        await entry?.finished;
        const [failure] = gpuFailures(entry && [entry.result]);
        if (failure !== undefined) throw new MusterError('UNAVAILABLE', `GPU ${gpu.id} ${failure}`);
      }
    },
  };
  return {
    tests,
    start: () => probe.start(),
    stop: () => probe.stop(),
    setSampleInterval: (intervalMs) => probe.setSampleInterval(intervalMs),
    access: (uuids, isSandboxed) => probe.access(uuids, isSandboxed),
    async gpus() {
      latest = await probe.gpus();
      return latest.map((gpu) => {
        const results = resultsOf(gpu);
        return results.length > 0 ? { ...gpu, self_tests: results } : gpu;
      });
    },
  };
}
