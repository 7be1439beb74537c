/** Adds the vendor's driver to launches with GPUs, and tests it in the runtimes. */

import { hash } from 'node:crypto';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isSandboxed } from '../../domain/runtimes/isolation.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isSingleExecutable, moduleAddress, runtimeFlags } from '../../lib/subprocess.ts';
import { driverDirectoryName } from '../exec-driver/host/host.ts';
import { explain, runProbe } from '../exec-driver/host/self-test.ts';
import { isContainerImage } from '../images/image-store.ts';
import type { LaunchStep } from '../launch-steps.ts';
import type { Driver, DriverEvents, GpuTestRequest, Launch, TestGpu } from '../ports.ts';
import { runtimeFor } from '../runtimes/model/runtimes.ts';
import { describeDriver, loadUnifiedMemory } from './host-driver.ts';
import { gpuDirectory, imageBinds } from './model.ts';
import type { GpuSelfTest } from './self-test.ts';

/** Returns the command of the self-test, and the mounts that it needs in a sandbox. */
function selfTestProgram(isInSandbox: boolean) {
  const runtime = { source: process.execPath, target: `${gpuDirectory}/test` };
  const pathOf = ({ source, target }: typeof runtime) => (isInSandbox ? target : source);
  if (isSingleExecutable(import.meta.url))
    return { command: [pathOf(runtime), '__gpu'], binds: [runtime] };
  const source = fileURLToPath(moduleAddress('execution/gpu/self-test', import.meta.url));
  const script = { source, target: `${gpuDirectory}/test.ts` };
  return { command: [pathOf(runtime), ...runtimeFlags, pathOf(script)], binds: [runtime, script] };
}

/** Gives a container as much /dev/shm as a sandbox has. PyTorch's data loaders need more than 64 MiB. */
function withSharedMemory(launch: Launch): Launch {
  const { image, isolationLevel, container, memoryBytes = Math.floor(totalmem() / 2) } = launch;
  const { takesContainerSettings } = runtimeFor(isolationLevel, isContainerImage(image));
  if (image === undefined || !takesContainerSettings || container?.host_ipc) return launch;
  return { ...launch, container: { shm_bytes: memoryBytes, ...container } };
}

/** Must be the last step, because its tests use `driver` directly and other steps must not see them. */
export function gpuStep(
  driver: Pick<Driver, 'launch' | 'signal'>,
  attemptsDirectory: string,
  clock: Clock,
): LaunchStep & { readonly testGpu: TestGpu } {
  /** The receivers of the tests' events, by task id. */
  const tests = new Map<string, DriverEvents>();
  let lastTest: Promise<unknown> = Promise.resolve();

  async function saveLoaderFile(text: string): Promise<string> {
    const name = join(driverDirectoryName, `loader-${hash('sha256', text)}`);
    using attempts = Directory.open(attemptsDirectory);
    if (attempts.stat(name)?.size !== Buffer.byteLength(text))
      await attempts.writeFile(name, text, 0o644);
    await attempts.chmod(name, 0o644);
    return join(attemptsDirectory, name);
  }

  async function launch(next: Driver['launch'], request: Launch): Promise<void> {
    if (!request.devices?.length) return await next(request);
    if (request.devices.includes('/dev/nvidia-uvm')) await loadUnifiedMemory();
    const { devices, files } = describeDriver(request.devices);
    const saved = (request.image === undefined ? [] : files).map(
      async ({ source, target, text }) => ({
        source: text === undefined ? source : await saveLoaderFile(text),
        target,
      }),
    );
    const gpuBinds = [...imageBinds(await Promise.all(saved)), ...(request.gpuBinds ?? [])];
    await next({ ...withSharedMemory(request), devices, gpuBinds });
  }

  async function test({ cudaDevice, ...request }: GpuTestRequest): Promise<string | null> {
    const { vendors, devices, files } = describeDriver(request.devices);
    // Without this device, ROCm finds no GPU, and programs use the CPU.
    if (
      vendors.includes('amd') &&
      Directory.exists('/sys/class/kfd') &&
      !devices.includes('/dev/kfd')
    )
      return '/dev/kfd is missing; in a container, pass that device to it';
    const onHost = files.findLast(({ target }) => target.endsWith('/libcuda.so.1'))?.source;
    const cuda =
      vendors.includes('nvidia') && ((request.image ? undefined : onHost) ?? 'libcuda.so.1');
    const env = { CUDA_DEVICE_ORDER: 'PCI_BUS_ID', CUDA_VISIBLE_DEVICES: cudaDevice };
    const { command, binds } = selfTestProgram(isSandboxed(request.isolationLevel));
    const tested = {
      signal: driver.signal.bind(driver),
      async launchUnchecked(probe: Launch, events: DriverEvents) {
        tests.set(probe.key.taskId, events);
        await launch(driver.launch.bind(driver), {
          ...probe,
          ...request,
          env,
          gpuBinds: binds,
        }).catch((error: unknown) => {
          tests.delete(probe.key.taskId);
          throw error;
        });
      },
    };
    const { exit, stdout, stderr } = await runProbe(
      { driver: tested, host: { attemptsDirectory }, clock },
      request.isolationLevel,
      [...command, JSON.stringify({ cuda, devices } satisfies GpuSelfTest)],
    );
    if (exit.exitCode === 0) return null;
    const problem = stdout.trim().slice(0, 160) || explain(exit, stderr);
    return request.confinement
      ? `${problem}; if it works outside Landlock, get a sandbox with: sudo muster setup`
      : problem;
  }

  return {
    start: (next, events) =>
      next({
        ...events,
        started: (key, ...times) => (tests.get(key.taskId) ?? events).started(key, ...times),
        exited(key, exit) {
          (tests.get(key.taskId) ?? events).exited(key, exit);
          tests.delete(key.taskId);
        },
      }),
    launch,
    // Tests do not count towards the owner's limits, so only one runs at a time.
    testGpu(request) {
      const result = lastTest.then(() => test(request));
      lastTest = result.catch(() => undefined);
      return result;
    },
  };
}
