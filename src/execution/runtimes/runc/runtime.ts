/** The runtime that runs an image as an OCI container, with runc. */

import { join } from 'node:path';
import { MusterError } from '../../../lib/errors.ts';
import { helperEnvironment } from '../../../lib/system/programs.ts';
import { type Attempt, pidOfRunner } from '../../exec-driver/attempt.ts';
import { scanProcesses } from '../../exec-driver/attempt-processes.ts';
import { defaultProcessLimit } from '../../exec-driver/host/process-limit.ts';
import { noSupport } from '../../exec-driver/host/self-test.ts';
import { readError } from '../../exec-driver/launch/start-errors.ts';
import { effectiveSignal, signalAttempt } from '../../exec-driver/signal-attempt.ts';
import { writableCopiesDirectory } from '../../images/model/image-paths.ts';
import { keepWorkdirFiles, reclaimWork } from '../../images/workdir-files.ts';
import type { Launch } from '../../ports.ts';
import type { Runtime, RuntimeContext } from '../runtime.ts';
import { runcTraits } from './model/traits.ts';
import { prepareContainer } from './prepare-container.ts';
import {
  containerProcesses,
  enterContainer,
  firstProcess,
  privilegedCgroup,
  signalContainer,
  wasCreated,
} from './running-container.ts';
import { availableOciFeatures } from './support.ts';

/** An rlimit also counts what Go maps and never uses: about 40 MiB, and 8 MiB for each of runc's threads. */
const rlimitBytesMin = 192 << 20;

export function runcRuntime({ host, clock }: RuntimeContext): Runtime {
  async function processes(attempt: Attempt) {
    if (pidOfRunner(attempt, host.bootId) === undefined) return [];
    const table = (await scanProcesses()).table.filter(({ isZombie }) => !isZombie);
    const first = await firstProcess(host, attempt);
    return first ? containerProcesses(table, first.pid) : [];
  }

  return {
    traits: runcTraits,
    secretFormat: 'image',
    // The host was tested when it was prepared, because its image store depends on the result.
    test: async () => ({
      ...noSupport,
      ...(host.oci && { features: { ociFeatures: availableOciFeatures(host.programs) } }),
    }),
    withOverhead,
    async prepare(place, launch) {
      const { image } = launch;
      if (image === undefined)
        throw new MusterError('INVALID_ARGUMENT', 'a container needs an image');
      const {
        command,
        stopSignal,
        imageCheck,
        writable,
        layer,
        rootId,
        workdir,
        launcher,
        holder,
      } = await prepareContainer({ ...place, host, launch: { ...launch, image } });
      return {
        command,
        env: helperEnvironment,
        wrapper: [],
        record: {
          ...(writable.length > 0 && { writable }),
          ...(layer && { layer }),
          stopSignal,
          imageCheck,
          container: { ...(launcher ? { launcher } : { rootId }), ...(workdir && { workdir }) },
        },
        abandon: () => holder[Symbol.dispose](),
      };
    },
    processes,
    ownCgroup: (attempt, when) =>
      attempt.facts.record.container?.launcher && privilegedCgroup(host, clock, attempt, when),
    async signal(attempt, requested) {
      const signal = effectiveSignal(attempt, requested);
      const isSent = await signalContainer(host, clock, attempt, signal, () => processes(attempt));
      if (!isSent && signal === 'SIGKILL') await signalAttempt(host, clock, attempt, signal);
    },
    enter: (attempt, entry) => enterContainer(host, clock, attempt, entry),
    async settle(files, { container, isService }) {
      const { workdir } = container ?? {};
      if (workdir)
        await keepWorkdirFiles(files, join(writableCopiesDirectory, 'upper', workdir), workdir);
      await reclaimWork(files, isService);
    },
    async startProblem(exited) {
      if (exited.status !== 1 || wasCreated(exited.files)) return undefined;
      const prefix = /^runc run failed: (unable to start container process: )?/;
      return (await readError(exited)).replace(prefix, '');
    },
  };
}

/** Adds the threads and memory of `runc run` and one `runc exec`, which share the attempt's cgroup. */
function withOverhead(launch: Launch, hasMemoryCgroup: boolean): Launch {
  const { pids = defaultProcessLimit(), memoryBytes } = launch;
  const bytesMin = hasMemoryCgroup ? 0 : rlimitBytesMin;
  return {
    ...launch,
    pids: pids + 32,
    ...(memoryBytes !== undefined && { memoryBytes: Math.max(bytesMin, memoryBytes + (24 << 20)) }),
  };
}
