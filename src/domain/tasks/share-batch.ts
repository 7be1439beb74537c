/**
 * A batch whose directory is in a share. Its spec describes the items, and has the field `share_batch`. The
 * task that the controller creates for such a spec is the batch's *coordinator*, which runs the code of
 * `muster map` on the share's node.
 */
import { counted } from '../../lib/counted-names.ts';
import { pick } from '../../lib/pick.ts';
import { taskLimits } from './limits.ts';
import type { BatchSummary } from './outcome.ts';
import type { HostMount, ShareBatch, TaskSpec } from './spec.ts';

/** The fields that concern the batch as a whole, and so only its coordinator. */
const wholeBatchFields = ['after', 'start_at', 'notify', 'notify_on'] as const;

export const coordinatorCommand = ['/bin/sh', '-c', '$MUSTER_EXECUTABLE __batch'] as const;

/** Where the coordinator sees a directory of a share. */
export const mountPointOf = (source: string): string => `/shares/${source.replace(/^\//, '')}`;

export function batchMountsOf({ directory, destination = directory }: ShareBatch): HostMount[] {
  const mount = (source: string) => ({ source, target: mountPointOf(source) });
  return destination === directory
    ? [{ ...mount(directory), writable: true }]
    : [mount(directory), { ...mount(destination), writable: true, create: true }];
}

/** Returns the spec of the task that a submitted spec creates. Only a batch in a share has another one. */
export function taskSpecOf(spec: TaskSpec): TaskSpec {
  if (spec.share_batch === undefined) return spec;
  return {
    // The command is only shown. See `assignedSpec`.
    ...pick(spec, ['name', 'command', 'priority', 'role_max', 'queue_if_unsatisfiable']),
    ...pick(spec, wholeBatchFields),
    // The coordinator reads the scripts, and keeps the common files stored until the items need them.
    ...pick(spec, ['inputs', 'input_directories']),
    mounts: batchMountsOf(spec.share_batch),
    network: true,
    isolation: 'sandbox',
    // A second coordinator must not write to the directory while the first one may still be running.
    on_disconnect: 'wait',
    coordinates: spec,
  };
}

/** The reverse of `taskSpecOf`. */
export const submittedSpecOf = (spec: TaskSpec): TaskSpec => spec.coordinates ?? spec;

/**
 * Returns the spec of a batch's job arrays. It is private like a mount, because it shows a share's files.
 * It has another name, so that the batch's name means the coordinator.
 */
export function itemSpecOf(batch: TaskSpec): TaskSpec {
  const { share_batch: _batch, ...spec } = batch;
  for (const field of wholeBatchFields) delete spec[field];
  const name = spec.name && `${spec.name}-items`.slice(-taskLimits.taskNameLengthMax);
  return { ...spec, ...(name && { name }), private: true };
}

export function describeBatch({
  items,
  up_to_date: current,
  completed,
  failed,
}: BatchSummary): string {
  return `${counted(items, 'item')}: ${current} up to date, ${completed} completed, ${failed} failed`;
}

/** Whether a word of a list is a pattern. Any other word is an item as it is. */
export function isPattern(word: string): boolean {
  const enclosed = (opener: string, closer: string) =>
    word.includes(opener) ? word.slice(word.indexOf(opener) + 1, word.lastIndexOf(closer) + 1) : '';
  return /[*?]/.test(word) || enclosed('[', ']').length > 1 || enclosed('{', '}').includes(',');
}
