/** Loads and submits the values of the form that submits a task or a job array. */
import type { TaskSpec, TaskView } from '../../src/client/client.ts';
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
import { request, unwrapForm } from './api.ts';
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
  /** Whether it has yet to start, so that a correction replaces it. */
  readonly isWaiting: boolean;
}

export const emptyDraft: TaskDraft = { ...emptyForm, files: [], cancelsOriginal: true };

export async function loadOriginal(id: string, signal: AbortSignal): Promise<Original> {
  if (isArrayId(id)) {
    const { state } = await request('GET /arrays/:id', { id }, { signal });
    return await loadArray({ id }, state === 'queued', signal);
  }
  const { spec, state, array, index } = await request('GET /tasks/:id', { id }, { signal });
  // The spec of an element has its values substituted, in a form that is not meant for editing.
  if (array !== null && index !== null) return await loadArray({ id: array, index }, false, signal);
  const isWaiting = state === 'pending' || state === 'queued';
  return { id, isWaiting, values: valuesOf(spec, isWaiting) };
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
    ? submitTask(spec, key)
    : request('POST /arrays', { spec, ...elements, idempotency_key: key }));
  // The original stays if the correction is rejected.
  if (original?.isWaiting && draft.cancelsOriginal) await cancelJob(original.id);
  return id;
}
