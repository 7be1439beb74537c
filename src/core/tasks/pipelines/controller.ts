/** Finds the outputs that tasks receive from other tasks, and protects them until those have ended. */
import { hash } from 'node:crypto';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import {
  isPacked,
  type ReceivedInput,
  receivedIdentity,
} from '../../../domain/tasks/received-inputs.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskInput, TaskSpec } from '../../../domain/tasks/spec.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { isArrayId } from '../../../lib/ids.ts';
import { forEachConcurrently } from '../../../lib/slots.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { isTrustedFor } from '../../scheduler/placement/trust.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import type { JobArrays } from '../arrays/controller/arrays.ts';
import { type ArrayRecord, filesBy } from '../arrays/model/array.ts';
import type { Uploads } from '../controller/uploads.ts';
import { joinPaths, MergedInputs, selectOutputs } from './model.ts';

interface PipelinesDeps {
  readonly store: Pick<Store, 'task' | 'elements' | 'commit'>;
  readonly dispatcher: Pick<DispatcherView, 'task' | 'node' | 'activeTasks'>;
  readonly arrays: Pick<JobArrays, 'all' | 'find' | 'progressOf'>;
  readonly uploads: Pick<Uploads, 'stat'>;
}

/** Tasks or files per lookup. The number is small because a single record can be 1 MB. */
const lookupsMax = 100;

const digestOf = (received: readonly ReceivedInput[]) => hash('sha256', receivedIdentity(received));

export class Pipelines {
  readonly #deps: PipelinesDeps;
  #neededFiles: readonly string[] = [];

  constructor(deps: PipelinesDeps) {
    this.#deps = deps;
  }

  /** Handles a `task_inputs_request`. Rejects with CONFLICT if the task can never get its files. */
  async fetch({ task_id: id, attempt, offset }: DataOf<'task_inputs_request'>, nodeId: string) {
    const { dispatcher, uploads } = this.#deps;
    const task = dispatcher.task(id);
    const node = dispatcher.node(nodeId);
    if (
      task?.attempt !== attempt ||
      !node?.allocation.tasks.has(id) ||
      !isTrustedFor(node, task.spec)
    )
      throw new MusterError('NOT_FOUND', 'the attempt is no longer current');
    const all = await this.#resolve(task.spec);
    const inputs = firstPage(all.slice(offset));
    const blobs = inputs.flatMap((it) =>
      blobsOf(isPacked(it) ? { input_directories: [it] } : { inputs: [it] }),
    );
    await forEachConcurrently(blobs, lookupsMax, async ({ path, sha256 }) => {
      if ((await uploads.stat(sha256)) === undefined) throw gone(`the input ${path}`);
    });
    return { inputs, total: all.length, sha256: digestOf(all) };
  }

  /** Resolves with the hash of `receivedIdentity` for a task whose dependencies have just ended. */
  async digest(spec: TaskSpec): Promise<string> {
    // An empty commit waits until their results are stored.
    await new Promise(setImmediate);
    await this.#deps.store.commit([]);
    return digestOf(await this.#resolve(spec));
  }

  /** Throws CONFLICT if unfinished work reads the outputs of this task. */
  assertUnneeded({ id, group }: TaskRecord): void {
    const reader = this.#readers().find(({ spec }) =>
      spec.task_inputs?.some(({ task }) => task === id || task === group?.id),
    );
    if (reader === undefined) return;
    throw new MusterError('CONFLICT', `${reader.id} still needs the outputs of this task`, {
      suggestion: `wait until it has ended, or cancel it: muster tasks cancel ${reader.id}`,
    });
  }

  /** The ids of the tasks and job arrays that unfinished work waits for or reads from. */
  dependencies(): ReadonlySet<string> {
    return new Set(
      this.#readers().flatMap(({ spec }) => [
        ...Object.keys(spec.after ?? {}),
        ...(spec.task_inputs ?? []).map(({ task }) => task),
      ]),
    );
  }

  /** The hashes of the outputs that unfinished work reads, as of the last `refresh`. */
  neededFiles(): readonly string[] {
    return this.#neededFiles;
  }

  /** Call this before deleting files. */
  async refresh(): Promise<void> {
    const inputs = this.#readers().flatMap(({ spec }) => spec.task_inputs ?? []);
    const needed: string[] = [];
    for (const id of new Set(inputs.map(({ task }) => task)))
      for await (const { outcome } of this.#tasksOf(id))
        for (const { sha256 } of outcome?.outputs ?? []) needed.push(sha256);
    this.#neededFiles = needed;
  }

  #readers(): readonly Pick<TaskRecord, 'id' | 'spec'>[] {
    const { arrays, dispatcher } = this.#deps;
    const unfinished = arrays.all.filter((array) => arrays.progressOf(array).endedAt === null);
    return [...unfinished, ...dispatcher.activeTasks()];
  }

  async #resolve(spec: TaskSpec): Promise<readonly ReceivedInput[]> {
    const merged = new MergedInputs(spec.inputs);
    for (const input of spec.task_inputs ?? []) await this.#collect(input, merged);
    return merged.received;
  }

  async #collect(input: TaskInput, merged: MergedInputs): Promise<void> {
    const { arrays } = this.#deps;
    const array = isArrayId(input.task) ? arrays.find(input.task) : undefined;
    const progress = array && arrays.progressOf(array);
    if (progress?.endedAt === null) {
      throw new MusterError('CONFLICT', `the job array ${input.task} is running again`, {
        details: 'retry this task, which then waits for the new results',
      });
    }
    const { source = '.', path = '.' } = input;
    const found = { name: input.task, tasks: 0, completed: 0, files: 0 };
    for await (const { spec, state, outcome, group } of this.#tasksOf(input.task)) {
      found.name = spec.name ?? input.task;
      const task = array ? `${array.id}.${group?.index}` : found.name;
      const directory = array && directoryOf(array, group?.index ?? 0);
      const files = selectOutputs(outcome ?? {}, {
        ...input,
        task,
        ...(directory && { path: joinPaths(path, directory, source) }),
      });
      // A result that is computed from only some of the elements would look complete.
      const isExpected =
        array && ['index', 'node'].includes(filesBy(array)) && state === 'completed';
      if (isExpected && source !== '.' && files.length === 0) throw notProduced(task, source, task);
      merged.add(files, task);
      found.tasks += 1;
      found.completed += state === 'completed' ? 1 : 0;
      found.files += files.length;
    }
    const isMissing = progress
      ? found.completed < progress.done
      : found.tasks === 0 || isArrayId(input.task);
    if (isMissing) throw gone(`a result of ${input.task}`);
    if (found.files > 0 || source === '.') return;
    throw notProduced(found.name, source, input.task);
  }

  /** Yields a stored task, or the latest task of each element of a job array. */
  async *#tasksOf(id: string): AsyncGenerator<TaskRecord> {
    const { store } = this.#deps;
    if (!isArrayId(id)) return yield* [(await store.task(id)) ?? []].flat();
    for (let after: number | undefined = -1; after !== undefined;) {
      const page = await store.elements(id, { by: 'index', after, limit: lookupsMax });
      yield* page;
      after = page.at(-1)?.group?.index;
    }
  }
}

/** The subdirectory for the outputs of an element, as in `muster fetch`. */
function directoryOf(array: ArrayRecord, index: number): string | undefined {
  const key = filesBy(array);
  if (key === 'rank') return index === 0 ? undefined : `rank-${index}`;
  return key === 'name' ? undefined : String(index);
}

/** Returns the inputs that fit in one control link message, and at least one. */
function firstPage(inputs: readonly ReceivedInput[]): ReceivedInput[] {
  let bytes = 0;
  const end = inputs.findIndex((input) => {
    bytes += Buffer.byteLength(JSON.stringify(input)) + 1;
    return bytes > taskLimits.outputListBytesMax;
  });
  return inputs.slice(0, end < 0 ? undefined : Math.max(1, end));
}

function notProduced(name: string, source: string, id: string): MusterError {
  return new MusterError('CONFLICT', `${name} did not produce ${source}`, {
    details: `see its outputs with: muster tasks show ${id}`,
  });
}

function gone(subject: string): MusterError {
  return new MusterError('CONFLICT', `${subject} has expired or was deleted`, {
    details: 'run the task that produced it again, and then submit this task again',
  });
}
