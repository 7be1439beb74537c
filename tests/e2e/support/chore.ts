import { createHash } from 'node:crypto';
import type { TaskSpec } from '../../../src/tasks/model/spec.ts';
import type { TaskState } from '../../../src/tasks/model/states.ts';

/** Commands for tasks whose result shows whether they ran as they should. */
interface Chore {
  readonly spec: TaskSpec;
  /** Sent as its stdin; null when it has none. */
  readonly stdin: string | null;
  readonly state: TaskState;
  readonly exitCode: number;
  readonly stdout: string;
  /** Content of its output `out/result`; null when it has none. */
  readonly result: string | null;
}

const hash = 'printf %s "$1" | sha256sum';
const kinds = 8;

/**
 * The task of a number, as different from its neighbours as tasks are: sandboxed or not, short or less
 * short, with stdin, with outputs, failing.
 * @param directory where those that are not sandboxed leave a line for every time they are begun
 */
export function choreOf(number: number, directory: string): Chore {
  const text = `chore ${number}`;
  const digest = `${createHash('sha256').update(text).digest('hex')}  -\n`;
  const begun = `echo >>"${directory}/$MUSTER_TASK.$MUSTER_ATTEMPT_NUMBER"`;
  const sleep = `sleep 0.${1 + (number % 9)}`;
  const chore = (script: string, rest: Partial<TaskSpec>, ends: Partial<Chore> = {}): Chore => ({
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
    ...ends,
  });
  switch (number % kinds) {
    case 0:
      return chore(hash, {});
    case 1:
      return chore(`${sleep}; ${hash}`, {});
    case 2:
      return chore(`${begun}; ${sleep}; ${hash}`, { isolation: 'limits' });
    case 3:
      return chore(`${begun}; ${hash}`, { isolation: 'none' });
    case 4:
      return chore('sha256sum', { stdin: 'stream' }, { stdin: text });
    case 5: {
      const script = `${begun}; mkdir out && ${hash} >out/result`;
      const rest: Partial<TaskSpec> = { isolation: 'limits', outputs: ['out/*'] };
      return chore(script, rest, { stdout: '', result: digest });
    }
    case 6: {
      const exitCode = 1 + (number % 5);
      return chore(`${hash}; exit ${exitCode}`, {}, { state: 'failed', exitCode });
    }
    default:
      return chore(`${begun}; ${sleep}; ${hash}`, {
        isolation: 'limits',
        on_disconnect: 'exclusive',
      });
  }
}
