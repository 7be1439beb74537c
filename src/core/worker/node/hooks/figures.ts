/** Reports the figures of a task that has printed much more after them than the tail of its stdout holds. */
import { text } from 'node:stream/consumers';
import { figureLimits, figuresIn, figuresOf } from '../../../../domain/tasks/figures.ts';
import { isWholeTail } from '../../../../domain/tasks/results.ts';
import type { ReadLog } from '../../../task-files/ports/attempt-directories.ts';
import type { AttemptHook } from '../attempt-hook.ts';

export function figuresHook({ readLog }: { readonly readLog: ReadLog }): AttemptHook {
  return {
    name: 'figures',
    async exited({ assignment, directory }, report) {
      const { stdout } = report.outcome;
      if (
        assignment.spec.lifetime === 'service' ||
        !stdout ||
        isWholeTail(stdout) ||
        figuresOf(stdout)
      )
        return report;
      const offsetBytes = Math.max(0, stdout.size_bytes - figureLimits.searchedBytesMax);
      // The result is complete without its figures.
      const end = await readLog(directory, 'stdout', { offsetBytes, ended: null })
        .then(({ body }) => text(body))
        .catch(() => '');
      const found = figuresIn(end, offsetBytes === 0);
      if (found === undefined) return report;
      const figures_json = JSON.stringify(Object.fromEntries(found));
      return { ...report, outcome: { ...report.outcome, stdout: { ...stdout, figures_json } } };
    },
  };
}
