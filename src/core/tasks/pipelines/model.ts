/** Selects the outputs that a task receives from other tasks, and detects conflicts between them. */
import {
  destinationOf,
  entriesOf,
  isInnerLink,
  isRegularFile,
  resolveLinks,
} from '../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { AttemptOutcome } from '../../../domain/tasks/outcome.ts';
import { isPacked, type ReceivedInput } from '../../../domain/tasks/received-inputs.ts';
import type { TaskInput, TaskSpec, TreeEntry } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { followPatterns, isFullyMatched, startPatterns } from '../../../lib/glob.ts';
import { hasPlaceholder } from '../arrays/model/placeholders.ts';

/** Bounds the time that matching takes. With longer patterns, only the attempt reports a missing file. */
const matchedLengthMax = 400;

export function joinPaths(...paths: readonly string[]): string {
  return paths.filter((path) => path !== '.').join('/') || '.';
}

/** Returns the rest of a path that is `top` or below it. */
function pathBelow(top: string, path: string): string | undefined {
  if (top === '.') return path;
  if (path === top) return '.';
  return path.startsWith(`${top}/`) ? path.slice(top.length + 1) : undefined;
}

/** Whether these output patterns can match `source`, a parent of it, or a path below it. */
export function mayProduce(outputs: readonly string[] = [], source = '.'): boolean {
  const texts = [source, ...outputs];
  if (
    source === '.' ||
    texts.reduce((sum, { length }) => sum + length, 0) > matchedLengthMax ||
    texts.some(hasPlaceholder)
  )
    return outputs.length > 0;
  let states = startPatterns(outputs);
  const effort = { steps: 0 };
  for (const name of source.split('/')) {
    if (states.some(isFullyMatched)) return true;
    states = followPatterns(states, name, effort);
  }
  return states.length > 0;
}

/** Throws INVALID_ARGUMENT if the producer can never have the file, so that nothing waits for it in vain. */
export function checkProducer(spec: TaskSpec, { task, source }: TaskInput): void {
  const { outputs = [] } = spec;
  if (mayProduce(spec.output_changes ? [...outputs, '*'] : outputs, source)) return;
  throw new MusterError('INVALID_ARGUMENT', `${task} has no output${source ? ` ${source}` : 's'}`, {
    details: `its outputs are: ${outputs.join(', ').slice(0, 200) || 'none'}`,
    suggestion: `correct the path, or run ${task} with --output ${source ?? 'PATH'}`,
  });
}

/** Returns the outputs at or below `source`, moved to `path`. A link to another output becomes a copy. */
export function selectOutputs(
  {
    outputs = [],
    output_metadata: metadata = {},
  }: Pick<AttemptOutcome, 'outputs' | 'output_metadata'>,
  { task, source = '.', path = source }: TaskInput,
): readonly ReceivedInput[] {
  const { links = [], packed_times } = metadata;
  const archive = outputs.find((file) => file.packed_files !== undefined);
  if (archive !== undefined) {
    const archives = [{ sha256: archive.sha256, size_bytes: archive.size_bytes }];
    return [
      { path, archives, ...(source !== '.' && { source }), ...(packed_times && { packed_times }) },
    ];
  }
  const entries = new Map(entriesOf(outputs, metadata).map((entry) => [entry.path, entry]));
  const top = resolveLinks(links, source) || '.';
  return [...entries.values()].flatMap((entry) => {
    const inner = pathBelow(top, entry.path);
    if (inner === undefined) return [];
    const moved = joinPaths(path, inner);
    if (moved === '.')
      return entry.directory ? [] : { ...entry, path: source.replace(/^.*\//s, '') };
    const { link: target } = entry;
    if (target === undefined || (inner !== '.' && isInnerLink({ path: inner, target })))
      return { ...entry, path: moved };
    const file = entries.get(resolveLinks(links, destinationOf({ path: entry.path, target })));
    if (file && isRegularFile(file)) return { ...file, path: moved };
    throw new MusterError(
      'CONFLICT',
      `the output ${entry.path} of ${task} is a link that leaves ${source}`,
      {
        details: `request all outputs with --input ${task}:.`,
      },
    );
  });
}

/** Collects the files of several tasks. The advice is in `details`, which a task's status shows. */
export class MergedInputs {
  readonly received: ReceivedInput[] = [];
  /** A directory that only its files imply has no `entry`. */
  readonly #claims = new Map<string, { readonly origin: string; readonly entry?: TreeEntry }>();

  #selectedCount = 0;

  /** @param own The inputs in the task's spec. */
  constructor(own: readonly TreeEntry[] = []) {
    for (const entry of own) this.#claim(entry, 'the uploaded inputs');
  }

  /** Throws CONFLICT if a path has other content already. The node checks the content of archives. */
  add(inputs: readonly ReceivedInput[], origin: string): void {
    for (const input of inputs)
      if (isPacked(input) || this.#claim(input, origin)) this.received.push(input);
    // Duplicates and empty selections count too, which bounds the number of tasks that are read.
    this.#selectedCount += Math.max(1, inputs.length);
    if (this.#selectedCount <= taskLimits.receivedInputsMax) return;
    throw new MusterError('CONFLICT', 'the task would receive too many outputs of other tasks', {
      details: `the limit is ${taskLimits.receivedInputsMax}; select fewer, or let each task write one archive`,
    });
  }

  /** Returns false if the path has the same content already. */
  #claim(entry: TreeEntry, origin: string): boolean {
    const { path } = entry;
    for (let end = path.indexOf('/'); end > 0; end = path.indexOf('/', end + 1)) {
      const parent = this.#claims.get(path.slice(0, end));
      if (parent === undefined) this.#claims.set(path.slice(0, end), { origin });
      else if (contentOf(parent.entry) !== 'directory')
        throw conflict(path.slice(0, end), parent.origin, origin);
    }
    const earlier = this.#claims.get(path);
    if (earlier === undefined) this.#claims.set(path, { origin, entry });
    else if (contentOf(earlier.entry) !== contentOf(entry))
      throw conflict(path, earlier.origin, origin);
    return earlier === undefined;
  }
}

function contentOf(entry: TreeEntry | undefined): string {
  if (entry === undefined) return 'directory';
  return entry.directory ? 'directory' : `${entry.sha256} ${entry.link ?? ''}`;
}

function conflict(path: string, first: string, second: string): MusterError {
  return new MusterError('CONFLICT', `${first} and ${second} have different files at ${path}`, {
    details: `select the inputs, or give one another destination: --input ${second}:${path}:NEW_PATH`,
  });
}
