/** Downloads the files of tasks, and reports what happened to them. */

import { access, constants, mkdir, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type {
  Delivered,
  Delivery,
  DeliveryOptions,
  Withheld,
} from '../../client/delivery/delivery.ts';
import type { SavedFile } from '../../client/files.ts';
import type { Download, MusterClient } from '../../client/muster-client.ts';
import type { ResultBatches } from '../../client/result-batches.ts';
import { handoverBytesMin } from '../../core/task-files/model/handover.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { hasChangesOnNode } from '../../domain/tasks/results.ts';
import { counted } from '../../lib/counted-names.ts';
import { MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import { type Cli, commandName } from '../cli.ts';
import { withInterruptCleanup } from '../environment.ts';
import { OutputClosed } from '../output.ts';
import { showTransfer } from '../progress.ts';

/** Maximum number of file names in a message. */
const namesShownMax = 5;
/** From this size on, the summary gives the size of `.muster/replaced`. */
const largeReplacedBytes = 1 << 30;

/** Creates the directory if needed. Rejects with INVALID_ARGUMENT if it is not writable. */
export async function prepareDirectory(directory: string, flag = '--output-dir'): Promise<void> {
  try {
    await makeDirectory(directory);
    await access(directory, constants.W_OK | constants.X_OK);
  } catch (error) {
    throw new MusterError('INVALID_ARGUMENT', 'cannot write to the output directory', {
      details: error instanceof Error ? error.message : directory,
      suggestion: `choose another with ${flag} DIRECTORY`,
      cause: error,
    });
  }
}

/**
 * Like `mkdir -p`. The runtime's recursive `mkdir` hangs where directories cannot be created, as in
 * /proc.
 */
async function makeDirectory(directory: string): Promise<void> {
  const isDirectory = async () =>
    (await stat(directory).catch(() => undefined))?.isDirectory() ?? false;
  if (await isDirectory()) return;
  const parent = dirname(directory);
  if (parent !== directory) await makeDirectory(parent);
  await mkdir(directory).catch(async (error: unknown) => {
    // Another process may have created it concurrently.
    if (!(await isDirectory())) throw error;
  });
}

/** With `signal`, the caller handles Ctrl-C itself. */
type Options = Omit<DeliveryOptions, 'read' | 'onBytes'> & {
  /** The batches of several tasks. Default: those of the one task. */
  readonly batches?: ResultBatches | undefined;
};

const nothing: Delivered = {
  files: [],
  present: [],
  removed: [],
  appended: [],
  withheld: [],
  skippedLinks: [],
  missing: [],
};

/** Downloads the files of one task or job array into a directory. Call `finish` at the end. */
export class Downloads {
  readonly #cli: Cli;
  readonly #client: MusterClient;
  readonly #id: string;
  readonly #directory: string;
  /** Loaded on demand, because most commands download nothing. */
  #delivery: Delivery | undefined;
  /** The first change that was withheld for each reason, and their number. */
  readonly #withheld = new Map<string, { first: Withheld; count: number }>();
  /** The items of a job array tend to omit the same files. */
  #lastOmission = '';
  /** Whether a result is not in place. The command must then fail. */
  hasFailures = false;

  /** @param directory It must exist. */
  constructor(cli: Cli, client: MusterClient, id: string, directory: string) {
    this.#cli = cli;
    this.#client = client;
    this.#id = id;
    this.#directory = directory;
  }

  async delivery(): Promise<Delivery> {
    const { Delivery } = await import('../../client/delivery/delivery.ts');
    return (this.#delivery ??= new Delivery(this.#directory, this.#id));
  }

  /** Requests the content of a stored output. A controller on this machine may pass the open file. */
  #open({ id, outputs }: TaskView, path: string): Promise<Download> {
    const isLarge = outputs.some((it) => it.path === path && it.size_bytes >= handoverBytesMin);
    return this.#client.readOutput(id, path, isLarge ? this.#cli.openHandover : undefined);
  }

  /** Saves the stored outputs of a task. If one is gone, it saves the others and rejects with NOT_FOUND. */
  async outputs(task: TaskView, options: Options): Promise<Delivered> {
    const { outputs, output_metadata: metadata = {} } = task;
    if (metadata.omitted && metadata.omitted !== this.#lastOmission) {
      this.#lastOmission = metadata.omitted;
      await this.#cli.note(`muster: omitted from the outputs: ${printable(metadata.omitted)}`);
    }
    const hasLayout = Boolean(metadata.directories ?? metadata.links ?? metadata.originals);
    if (outputs.length === 0 && !hasLayout && !hasChangesOnNode(task)) return nothing;
    const { expectedOutputs } = await import('../../client/delivery/selection.ts');
    const { ResultBatches } = await import('../../client/result-batches.ts');
    const { Readable } = await import('node:stream');
    const batches =
      options.batches ??
      new ResultBatches(
        this.#client,
        expectedOutputs(task, options.selection).map((file) => ({ ...file, taskId: task.id })),
      );
    const read = async (path: string) => {
      const content = await batches.take(task.id, path);
      return content ? Readable.from([content]) : await this.#open(task, path);
    };
    const readRetained = () => this.#openRetained(task.id);
    const delivered = await this.#transfer(outputs, options.signal, (delivery, progress) =>
      delivery.saveTask(task, { ...options, read, readRetained, ...progress }),
    ).catch(this.#withFetchHint);
    this.#note(delivered.withheld);
    return delivered;
  }

  #note(withheld: readonly Withheld[]): void {
    for (const one of withheld) {
      const key = `${one.isFailure} ${one.reason}`;
      const { first = one, count = 0 } = this.#withheld.get(key) ?? {};
      this.#withheld.set(key, { first, count: count + 1 });
      this.hasFailures ||= one.isFailure;
    }
  }

  /** Like `outputs`, for the files of a checkpoint. */
  async files(files: readonly SavedFile[], options: DeliveryOptions): Promise<void> {
    await this.#transfer(files, options.signal, (delivery, progress) =>
      delivery.save(files, { ...options, ...progress }),
    ).catch(this.#withFetchHint);
  }

  /**
   * Downloads the files that the task's node retains.
   * @param glob Null selects all of them. Because these can have any name, an existing file is replaced only
   *   where an undeclared output could replace it.
   */
  async retained(
    task: TaskView,
    glob: string | null,
    options: Omit<Options, 'selection'> = {},
  ): Promise<Delivered> {
    const archive = await this.#openRetained(task.id, glob ?? '*');
    let inputs: Promise<ReadonlyMap<string, string>> | undefined;
    const inputAt = async (path: string) => (await (inputs ??= this.#inputsOf(task.id))).get(path);
    const delivered = await this.#transfer([archive.file], options.signal, (delivery, progress) =>
      delivery.saveRetained(task, archive, { ...options, ...progress, glob, inputAt }),
    );
    const skipped = delivered.withheld.filter(({ isFailure }) => isFailure);
    this.#note(
      delivered.withheld.filter((it) => !it.isFailure && !it.path.includes('__pycache__/')),
    );
    if (skipped.length === 0) return delivered;
    throw new MusterError('CONFLICT', 'skipped files that already exist', {
      details: namesOf(skipped, skipped.length),
      suggestion: 'name them to replace them, or choose another directory with --into',
    });
  }

  /** Resolves with the fingerprints of a task's inputs by path, or with none after their expiry. */
  async #inputsOf(id: string): Promise<ReadonlyMap<string, string>> {
    const { listInputs } = await import('../sweeps/run-inputs.ts');
    const { fingerprintOf } = await import('../../domain/tasks/originals.ts');
    // The result of an item has no spec.
    const inputs = await this.#client
      .request('GET /tasks/:id', { id })
      .then((task) => listInputs(this.#client, task))
      .catch(() => []);
    return new Map(
      inputs.map(({ path, sha256, link }) => [
        path,
        fingerprintOf({ sha256: sha256 ?? undefined, link: link ?? undefined }),
      ]),
    );
  }

  async #openRetained(id: string, glob?: string) {
    const { openRetained } = await import('../../client/delivery/retained-files.ts');
    const archive = await openRetained(this.#client, id, glob);
    if (archive.omitted)
      await this.#cli.note(`muster: omitted from the download: ${archive.omitted}`);
    return archive;
  }

  /** See `Delivery.confirm`. Resolves with false after a conflict. */
  async confirm(): Promise<boolean> {
    const conflicts = (await this.#delivery?.confirm(this.#client)) ?? [];
    this.#note(conflicts);
    return conflicts.length === 0;
  }

  /** Confirms the outputs, and prints which files were replaced and which were not saved. */
  async finish(): Promise<void> {
    await this.confirm();
    if (this.#delivery === undefined) return;
    const { describeWithheld } = await import('../../client/delivery/delivery.ts');
    const {
      replaced: { count, directories },
      removedCount,
    } = this.#delivery.directory;
    const places = printable(directories.map((it) => join(this.#directory, it)).join(' and '));
    const changes = Object.entries({ replaced: count - removedCount, removed: removedCount })
      .flatMap(([verb, number]) => (number > 0 ? `${verb} ${counted(number, 'file')}` : []))
      .join(' and ');
    // This is the only pointer to the user's own data, so `--quiet` does not hide it.
    if (count > 0)
      await this.#cli.err.write(`muster: ${changes}; the earlier content is in ${places}\n`);
    const kept = this.#delivery.directory.measureReplaced();
    if (kept && kept.sizeBytes >= largeReplacedBytes)
      await this.#cli.note(
        `muster: ${printable(join(this.#directory, kept.path))} holds at least ${formatSize(kept.sizeBytes)} of earlier content; delete what you no longer need`,
      );
    for (const { first, count: number } of this.#withheld.values()) {
      const remedy = first.reason.includes('did not receive')
        ? '; send the file with --input, or let the task replace it with --output'
        : first.savedIn === undefined
          ? `; download the files with: ${fetchHint(this.#id)} --into DIRECTORY`
          : '';
      const text = printable(describeWithheld(first, number, this.#directory));
      await this.#cli.err.write(`muster: ${text}${first.isFailure ? remedy : ''}\n`);
    }
  }

  async #transfer(
    files: readonly Pick<SavedFile, 'size_bytes'>[],
    signal: AbortSignal | undefined,
    save: (
      delivery: Delivery,
      progress: Pick<DeliveryOptions, 'signal' | 'onBytes'>,
    ) => Promise<Delivered>,
  ): Promise<Delivered> {
    const cli = this.#cli;
    const delivery = await this.delivery();
    const totalBytes = files.reduce((sum, file) => sum + file.size_bytes, 0);
    const bar = showTransfer(cli, 'downloading', totalBytes);
    const run = (stop: AbortSignal) => save(delivery, { signal: stop, onBytes: bar.add });
    let delivered: Delivered;
    try {
      delivered = await (signal ? run(signal) : withInterruptCleanup(cli.remoteCaller, run));
    } finally {
      await bar.end();
    }
    for (const link of delivered.skippedLinks)
      await cli.note(`muster: skipped the symbolic link ${printable(link)}`);
    if (delivered.missing.length > 0) throw delivered.missing[0];
    return delivered;
  }

  readonly #withFetchHint = (error: unknown): never => {
    if (error instanceof OutputClosed) throw error;
    const { code, suggestion } = toMusterError(error);
    // The error for the files on a node has its own command.
    if (suggestion?.endsWith(' --all')) throw error;
    const hints =
      code === 'NOT_FOUND'
        ? [`recreate the files with: ${commandName()} tasks retry ${this.#id}`]
        : [suggestion, `the files are still stored in the cluster: ${fetchHint(this.#id)}`];
    throw reworded(error, { suggestion: hints.filter(Boolean).join('; ') });
  };
}

/** Runs `work`, and reports on its downloads even if it fails. */
export async function withDownloads<Result>(
  downloads: Downloads,
  work: (downloads: Downloads) => Promise<Result>,
): Promise<Result> {
  try {
    return await work(downloads);
  } finally {
    await downloads.finish();
  }
}

function namesOf(files: readonly { readonly path: string }[], count: number): string {
  const names = files.slice(0, namesShownMax).map(({ path }) => path);
  return printable(names.join(', ') + (count > names.length ? ' …' : ''));
}

/** Returns the command that fetches a task's files. */
export function fetchHint(taskId: string): string {
  return `${commandName()} fetch ${taskId}`;
}

/** Prints the handles of the memory regions that hold a task's `mem:` outputs. */
export async function printOutputRegions(
  cli: Cli,
  client: MusterClient,
  taskId: string,
): Promise<void> {
  const regions = (await client.request('GET /memory')).flatMap((node) => node.regions);
  for (const { handle, label } of regions) {
    if (handle === null || !label.startsWith(`${taskId} `)) continue;
    const path = label.slice(taskId.length + 1);
    await cli.note(
      `muster: ${path} is kept in remote memory for one day: ${commandName()} mem read ${handle}`,
    );
  }
}
