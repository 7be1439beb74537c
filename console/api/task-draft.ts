/** Loads and submits the values of the form that submits a task or a job array. */
import type { JobArrayView, TaskSpec, TaskView } from '../../src/client/client.ts';
import { invalidField } from '../../src/lib/errors.ts';
import { isArrayId } from '../../src/lib/ids.ts';
import { definedFields } from '../../src/lib/pick.ts';
import { type Elements, elementFieldsOf, elementsOf } from '../model/array-form.ts';
import {
  emptyForm,
  formOf,
  specOf,
  type TaskForm,
  withDefaultOutputs,
} from '../model/task-form.ts';
import { request, toApiError, unwrapForm } from './api.ts';
import { type InputFile, upload } from './files.ts';
import { cancelJob, submitTask } from './tasks.ts';

export interface TaskDraft extends TaskForm {
  /** Selected files that have not been uploaded yet. */
  readonly files: readonly File[];
  readonly cancelsOriginal: boolean;
}

/** The task or job array that the form edits. */
export interface Original {
  readonly id: string;
  readonly values: TaskDraft;
  readonly elements?: Elements;
  /** The index, if the form has only one item of the job array. */
  readonly item?: number;
  /** Whether it has yet to start, so that a correction replaces it. */
  readonly isWaiting: boolean;
}

export const emptyDraft: TaskDraft = { ...emptyForm, files: [], cancelsOriginal: true };

export async function loadOriginal(id: string, signal: AbortSignal): Promise<Original> {
  const task = isArrayId(id) ? undefined : await request('GET /tasks/:id', { id }, { signal });
  if (task?.array === null) {
    const isWaiting = hasNotStarted(task);
    return { id, isWaiting, values: valuesOf(task.spec, isWaiting) };
  }
  const array = await request('GET /arrays/:id', { id: task?.array ?? id }, { signal });
  // The items of a batch in a share have the files of that day, and nothing would save their results.
  if (array.batch !== undefined) return await loadOriginal(array.batch, signal);
  // The spec of an element has its values substituted, in a form that is not meant for editing.
  return task
    ? {
        ...(await loadArray({ id: array.id, index: task.index ?? 0 }, false, signal)),
        item: task.index ?? 0,
      }
    : await loadArray({ id }, hasNotStarted(array), signal);
}

/** Work is also `queued` between its items or attempts. */
function hasNotStarted(work: TaskView | JobArrayView): boolean {
  if ('outputs' in work) return ['pending', 'queued'].includes(work.state) && work.attempt === 0;
  return work.state === 'queued' && work.done + work.failed + work.running === 0;
}

async function loadArray(
  input: { readonly id: string; readonly index?: number },
  isWaiting: boolean,
  signal: AbortSignal,
): Promise<Original> {
  const { spec, ...elements } = await request('GET /arrays/:id/definition', input, { signal });
  const values = { ...valuesOf(spec, isWaiting), ...elementFieldsOf(elements) };
  return { id: input.id, isWaiting, elements, values };
}

/** A replacement waits for the same tasks and the same time as the original. */
function valuesOf(view: TaskView['spec'], isWaiting: boolean): TaskDraft {
  // The two types differ only in being readonly.
  const spec = view as TaskSpec;
  const form = formOf(spec);
  const waits = isWaiting && definedFields({ after: spec.after, start_at: spec.start_at });
  return { ...emptyDraft, ...form, extraSpec: { ...form.extraSpec, ...waits } };
}

/** Submitting the same values twice creates only one task. */
const idempotencyKeys = new WeakMap<TaskDraft, string>();

/** Uploads the input files and submits the draft. Resolves with the id of the task or job array. */
export async function submitDraft(draft: TaskDraft, original: Original | null): Promise<string> {
  const key = idempotencyKeys.get(draft) ?? crypto.randomUUID();
  idempotencyKeys.set(draft, key);
  const parsed = withDefaultOutputs(unwrapForm(specOf(draft)).spec);
  const elements = unwrapForm(elementsOf(draft, original?.elements)).value;
  const inputs: InputFile[] = [...(draft.extraSpec.inputs ?? [])];
  for (const file of draft.files) inputs.push(await upload(file));
  const spec = { ...parsed, ...(inputs.length > 0 && { inputs }) };
  const { id } = await (elements === null
    ? submitTask(spec, key).catch(async (error: unknown) => {
        if (spec.share_batch && toApiError(error).code === 'UNSATISFIABLE')
          await checkShares(spec.share_batch);
        throw error;
      })
    : request('POST /arrays', { spec, ...elements, idempotency_key: key }));
  // The original stays if the correction is rejected.
  if (original?.isWaiting && draft.cancelsOriginal) await cancelUnlessStarted(original.id);
  return id;
}

async function cancelUnlessStarted(id: string): Promise<void> {
  const work = await request(isArrayId(id) ? 'GET /arrays/:id' : 'GET /tasks/:id', { id });
  if (hasNotStarted(work)) await cancelJob(id);
}

/** Points at the field that names a share wrongly. The scheduler would only find no node for the batch. */
async function checkShares({
  directory,
  destination,
}: NonNullable<TaskSpec['share_batch']>): Promise<void> {
  const shares = await request('GET /shares', {});
  const sharesOf = (field: string, path: string): typeof shares => {
    const roots = (it: (typeof shares)[number]): string[] => [
      it.path,
      ...(it.name ? [it.name] : []),
    ];
    const found = shares.filter((it) =>
      roots(it).some((root) => `${path}/`.startsWith(`${root}/`)),
    );
    if (found.length > 0) return found;
    const names = [...new Set(shares.map((it) => it.name ?? it.path))];
    throw invalidField(field, {
      details: `no share has this directory; the shares are: ${names.join(', ') || 'none'}`,
    });
  };
  const sources = sharesOf('directory', directory);
  const targets = destination === undefined ? sources : sharesOf('destination', destination);
  if (!targets.some((it) => it.is_writable))
    throw invalidField('destination', {
      details: `${destination ?? directory} is read-only; enter a share that tasks may write`,
    });
}
