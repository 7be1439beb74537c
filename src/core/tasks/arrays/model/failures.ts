/** Groups the failed elements of a job array by cause. */
import { lastErrorOf } from '../../../../domain/tasks/last-error.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';

/** The number of elements that a group names. */
const examplesMax = 8;
/** The number of groups. More would not help to find the common cause. */
const groupsMax = 20;
/** Each value costs a regular expression on the controller's main thread, and an item can have 1,000. */
const maskedValuesMax = 8;

/** It names the task and its node, which are no part of the cause. */
const retainedNote = /; its files are retained on [^;]*/;

export interface Failure {
  readonly index: number;
  readonly taskId: string;
  /** The values of the element's item. */
  readonly values: readonly string[];
  readonly exitCode: number | null;
  readonly reason: string;
  /** The end of the standard error. */
  readonly stderr: string;
}

/** Returns the most frequent causes first. Differences in the item or in numbers do not count. */
export function groupFailures(failures: readonly Failure[]) {
  const inOrder = failures
    .map((failure) => ({ ...failure, reason: failure.reason.replace(retainedNote, '') }))
    .sort((a, b) => a.index - b.index);
  return [...Map.groupBy(inOrder, causeOf).values()]
    .toSorted((a, b) => b.length - a.length)
    .slice(0, groupsMax)
    .map((group) => ({
      reason: group[0]?.reason ?? '',
      last_error: lastErrorOf(group[0]?.stderr ?? ''),
      count: group.length,
      is_identical:
        new Set(group.map((it) => `${it.reason}\n${lastErrorOf(it.stderr)}`)).size === 1,
      examples: group
        .slice(0, examplesMax)
        .map(({ index, taskId }) => ({ index, task_id: taskId })),
    }));
}

function causeOf({ values, exitCode, reason, stderr }: Failure): string {
  return `${exitCode} ${masked(reason, values)}\n${masked(lastErrorOf(stderr) ?? '', values)}`;
}

/** Replaces the numbers and the item's values in an error, so that similar errors become equal. */
export function masked(text: string, values: readonly string[]): string {
  let error = text.replace(retainedNote, '');
  for (const value of values.slice(0, maskedValuesMax)) {
    // A form that is longer than the error cannot match, and would take long to compile.
    const forms = formsOf(value).filter(({ length }) => length > 0 && length <= text.length);
    if (forms.length === 0) continue;
    const pattern = forms.map((form) => RegExp.escape(form)).join('|');
    // Only a whole word is replaced, because a short value such as "a" also occurs inside others.
    error = error.replaceAll(new RegExp(`(?<![a-z])(?:${pattern})(?![a-z])`, 'gi'), '0');
  }
  return error.replaceAll(/\d+(\.\d+)?/g, '0');
}

/** A value as `{}`, `{.}`, `{/}` and `{/.}` insert it. */
function formsOf(value: string): readonly string[] {
  if (value.length > taskLimits.pathLengthMax) return [value];
  const forms = [value, value.slice(value.lastIndexOf('/') + 1)];
  return [...new Set(forms.flatMap((form) => [form, form.replace(/\.\w+$/, '')]))];
}
