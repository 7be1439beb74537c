/**
 * The runtime that runs an image as a virtual machine, with QEMU in a sandbox. Most of its code is loaded
 * only on a machine that has QEMU.
 */

import { isAtLeast } from '../../../domain/runtimes/isolation.ts';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import { withMicrovmOverhead } from '../../../domain/runtimes/microvm.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { ProcessStat } from '../../../lib/system/process-table.ts';
import type { Attempt } from '../../exec-driver/attempt.ts';
import { sandboxProcesses } from '../../exec-driver/attempt-processes.ts';
import { enterAttempt } from '../../exec-driver/enter-attempt.ts';
import { noSupport, type Support } from '../../exec-driver/host/self-test.ts';
import { shellQuote } from '../../exec-driver/runner/runner.ts';
import { signalAttempt } from '../../exec-driver/signal-attempt.ts';
import { isContainerImage } from '../../images/image-store.ts';
import type { Launch } from '../../ports.ts';
import type { EntryMode } from '../../pty/ports.ts';
import { invokeSandbox, sandboxStartProblem } from '../bubblewrap/invocation.ts';
import type { Runtime, RuntimeContext } from '../runtime.ts';
import type { Microvms } from './microvms.ts';
import { readMicrovmResult } from './result.ts';
import { microvmTraits } from './traits.ts';

export function microvmRuntime(context: RuntimeContext): Runtime {
  const { host, clock, levelMax, microvmKernel } = context;
  /** Undefined if the machine lacks what microVMs need. */
  let microvms: Microvms | undefined;

  /** Enters the sandbox around the guest, and runs session.sh or pipes.sh there as a relay. */
  function relay(
    attempt: Attempt,
    mode: EntryMode | 'main' | 'console',
    command: readonly string[] = [],
  ) {
    const { busybox = 'busybox' } = host.programs;
    const quoted = command.map(shellQuote).join(' ');
    if (mode === 'pipes')
      return enterAttempt(
        host,
        attempt,
        { command: [busybox, 'sh', '/vm/scripts/pipes.sh', quoted], mode },
        clock,
      );
    return enterAttempt(
      host,
      attempt,
      { command: [busybox, 'sh', '/vm/scripts/session.sh', mode, quoted], mode: 'terminal' },
      clock,
    );
  }

  return {
    traits: microvmTraits,
    secretFormat: 'image',
    requires: 'sandbox',
    get images() {
      return microvms?.images;
    },
    async test(changed) {
      if (microvms) return supportOf(microvms);
      const isInstalled = (host.programs['qemu-system-x86_64'] ?? microvmKernel) !== undefined;
      if (!isAtLeast(levelMax, 'microvm') || !isInstalled) return noSupport;
      const { findMicrovmRequirements } = await import('./requirements.ts');
      const requirements = await findMicrovmRequirements(host.programs, microvmKernel);
      // QEMU is often installed for other purposes, so only a configured kernel merits a warning.
      if ('problem' in requirements)
        return microvmKernel ? failure(requirements.problem) : noSupport;
      const loaded = await import('./microvms.ts');
      const started = new loaded.Microvms({ ...context, requirements });
      microvms = started;
      await started.start(() => changed(supportOf(started)));
      return supportOf(started);
    },
    ready: async () => await microvms?.ready(),
    stop: async () => await microvms?.stop(),
    withOverhead: withQemuLimits,
    async prepare(place, task) {
      if (!microvms) throw new MusterError('UNSATISFIABLE', 'this node cannot run microVMs');
      if (isContainerImage(task.image)) {
        const details = task.image;
        throw new MusterError('INVALID_ARGUMENT', 'the image was not unpacked for a microVM', {
          details,
        });
      }
      const { launch, user, binds, writable, imageCheck } = await microvms.prepare(place, task);
      // There is no `secretsFile`. Only the guest reads it, so that no secret sets a variable for QEMU.
      return {
        ...(await invokeSandbox(host, place, launch, { user, binds })),
        record: { ...(writable.length > 0 && { writable }), imageCheck },
      };
    },
    processes: (attempt) => sandboxProcesses(host, attempt),
    // QEMU would exit at once, so only the launcher receives the signal, and forwards it to the guest.
    signal: (attempt, signal) => signalAttempt(host, clock, attempt, signal, oldestOf),
    async enter(attempt, { command, mode, ...settings }) {
      // The relay takes its request from the command line, which must not contain the values of variables.
      if (Object.keys(settings).length > 0) {
        throw new MusterError(
          'UNSATISFIABLE',
          'a microVM supports none of --user, --workdir and --env',
          {
            suggestion: 'open a shell, and change these there',
          },
        );
      }
      const isMain = command.length === 0 && attempt.facts.record.terminal === true;
      if (isMain) return { ...(await relay(attempt, 'main')), isMainCommand: true };
      return await relay(attempt, mode, command);
    },
    enterConsole: (attempt) => relay(attempt, 'console'),
    settle: readMicrovmResult,
    startProblem: sandboxStartProblem,
  };
}

/** The level is offered while the test boot is still running. */
function supportOf({ mode, problem }: Microvms): Support {
  if (problem !== undefined) return { ...failure(problem), hasFailed: true };
  return { levels: ['microvm'], limitations: [], features: { microvm: mode } };
}

function failure(problem: string): Support {
  return { levels: [], limitations: [{ topic: 'microvm', reason: problem }] };
}

/**
 * Returns the limits for QEMU. The guest enforces the task's own. A guest can make QEMU allocate memory,
 * for example with 9p handles, so QEMU always needs a limit. Unlike a cgroup, an rlimit also counts
 * memory that is mapped but never used.
 */
export function withQemuLimits(
  { memoryBytes, pids: _pids, ...launch }: Launch,
  hasMemoryCgroup: boolean,
): Launch {
  const taskBytes = memoryBytes ?? driverLimits.microvmMemoryBytesDefault;
  const unusedBytes = hasMemoryCgroup ? 0 : driverLimits.microvmUnusedBytes;
  return { ...launch, memoryBytes: withMicrovmOverhead(taskBytes) + unusedBytes };
}

/** Returns the first of the processes that started. A parent counts as older than its child. */
function oldestOf(table: readonly ProcessStat[], pids: readonly number[]): number[] {
  const tops = table.filter(
    ({ pid, parentPid }) => pids.includes(pid) && !pids.includes(parentPid),
  );
  const oldestFirst = tops.toSorted((a, b) => a.startTicks - b.startTicks);
  return oldestFirst.slice(0, 1).map(({ pid }) => pid);
}
