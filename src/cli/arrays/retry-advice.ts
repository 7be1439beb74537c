/** Advises how to complete a job array. A plain retry is of no use if the same failure would recur. */
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { JobArrayView } from '../../core/tasks/arrays/api.ts';
import { type Cli, commandName } from '../cli.ts';
import { describeChanges, uploadsOf } from '../tasks/changed-inputs.ts';

/** What must come before a retry, or be added to it, for each cause that would recur. */
const remedies = {
  out_of_memory: { first: 'add a node with more memory, or free some, and then ', flags: '' },
  disk_full: { first: 'add a node with more disk space, or free some, and then ', flags: '' },
  memory_limit: { first: 'choose a higher memory limit, and ', flags: ' --memory SIZE' },
} as const;

function causeOf({ reason_code: code, usage }: TaskView): keyof typeof remedies | null {
  if (code === 'out_of_memory' || code === 'disk_full') return code;
  return usage?.oom_kills ? 'memory_limit' : null;
}

export class RetryAdvice {
  readonly #causes = new Set<ReturnType<typeof causeOf>>();
  /** A retry cannot supply the files of an item that has never had them. */
  #hasUnsent = false;

  /** Call this for each result. */
  readonly add = (task: TaskView): void => {
    if (task.state !== 'completed') this.#causes.add(causeOf(task));
    this.#hasUnsent ||= task.state === 'failed' && task.attempt === 0;
  };

  /** @param action The words before the command, such as `retry them`. */
  async text(cli: Cli, { id, count, done, failed }: JobArrayView, action: string): Promise<string> {
    if (this.#hasUnsent)
      return `correct the cause, and ${action} by repeating the command with --reuse`;
    const command = `${action} with: ${commandName()} tasks retry ${id}`;
    // The advice is optional, and only the owner may list the inputs.
    const uploads = await uploadsOf(cli, id, 'array').catch(() => undefined);
    const changes = failed > 0 && uploads ? await describeChanges(uploads) : undefined;
    if (changes) return `${changes}; ${command} --update-inputs`;
    const [cause] = this.#causes;
    if (cause && this.#causes.size === 1 && done + failed === count)
      return remedies[cause].first + command + remedies[cause].flags;
    return failed > 0 && uploads?.files.length
      ? `${command}\nmuster: if you correct an input file first, add --update-inputs`
      : command;
  }
}
