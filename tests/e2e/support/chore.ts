/** Task specs for the chaos test, each with a result that shows whether the task ran correctly. */
import { createHash } from 'node:crypto';
import type { TaskSpec } from '../../../src/domain/tasks/spec.ts';
import type { TaskState } from '../../../src/domain/tasks/states.ts';

/** A task spec and its expected result. */
interface WorkloadTask {
  readonly spec: TaskSpec;
  /** Data to send to the task's stdin, or null for none. */
  readonly stdin: string | null;
  readonly state: TaskState;
  readonly exitCode: number;
  readonly stdout: string;
  /** Expected content of the output file `out/result`, or null if the task has none. */
  readonly result: string | null;
}

const hash = 'printf %s "$1" | sha256sum';
const kinds = 8;

/**
 * Returns the task for a number. Consecutive numbers vary in isolation, duration, stdin, outputs
 * and exit code.
 * @param directory Where unsandboxed tasks append a line each time they start.
 */
export function workloadTask(number: number, directory: string): WorkloadTask {
  const text = `chore ${number}`;
  const digest = `${createHash('sha256').update(text).digest('hex')}  -\n`;
  const recordStart = `echo >>"${directory}/$MUSTER_TASK.$MUSTER_ATTEMPT_NUMBER"`;
  const sleep = `sleep 0.${1 + (number % 9)}`;
  const chore = (
    script: string,
    rest: Partial<TaskSpec>,
    expected: Partial<WorkloadTask> = {},
  ): WorkloadTask => ({
    spec: {
      name: `chore-${number}`,
      command: ['sh', '-c', script, 'sh', text],
      resources: { cpus: 0.2, memory_bytes: 32 << 20 },
      ...rest,
    },
    stdin: null,
    state: 'completed',
    exitCode: 0,
    stdout: digest,
    result: null,
    ...expected,
  });
  switch (number % kinds) {
    case 0:
      return chore(hash, {});
    case 1:
      return chore(`${sleep}; ${hash}`, {});
    case 2:
      return chore(`${recordStart}; ${sleep}; ${hash}`, { isolation: 'limits' });
    case 3:
      return chore(`${recordStart}; ${hash}`, { isolation: 'none' });
    case 4:
      return chore('sha256sum', { stdin: 'stream' }, { stdin: text });
    case 5: {
      const script = `${recordStart}; mkdir out && ${hash} >out/result`;
      const rest: Partial<TaskSpec> = { isolation: 'limits', outputs: ['out/*'] };
      return chore(script, rest, { stdout: '', result: digest });
    }
    case 6: {
      const exitCode = 1 + (number % 5);
      return chore(`${hash}; exit ${exitCode}`, {}, { state: 'failed', exitCode });
    }
    default:
      return chore(`${recordStart}; ${sleep}; ${hash}`, {
        isolation: 'limits',
        on_disconnect: 'exclusive',
      });
  }
}
