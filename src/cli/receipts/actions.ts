/** Handlers for `muster receipt show`, `muster receipt export` and `muster tasks retry --compare`. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileError } from '../../client/errors.ts';
import type { RetryChanges } from '../../core/tasks/model/retry-changes.ts';
import type { ComparisonView, ReceiptView } from '../../core/tasks/receipts/api.ts';
import { signedBytes, sigstoreBundle } from '../../core/tasks/receipts/model/envelope.ts';
import { commandText } from '../../lib/command-text.ts';
import { formatDuration } from '../../lib/duration.ts';
import { errorText } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import type { Cli } from '../cli.ts';
import { onInterrupt } from '../environment.ts';
import { viewOf } from '../render/column.ts';
import { listInputs } from '../sweeps/run-inputs.ts';
import { waitFor } from '../tasks/actions.ts';
import { isFile } from '../tasks/implied-inputs.ts';
import { endNotice, printStatus, signalExitCode } from '../tasks/notices.ts';
import { prepareDirectory } from '../tasks/outputs.ts';
import { installedText } from '../tasks/views.ts';
import { exportedNames, sha256OfFile } from './files.ts';

type Arguments = readonly string[];

const receiptView = viewOf<ReceiptView>('task_id', {
  task_id: { title: 'task' },
  owner: {},
  command: { value: ({ command }) => commandText(command) },
  image: {
    value: ({ image, image_sha256: sha256 }) => (sha256 ? `${image} (sha256:${sha256})` : image),
  },
  installed_packages: {
    title: 'packages',
    value: ({ installed_packages: installed }) => (installed ? installedText(installed) : null),
  },
  node: { title: 'signed by', value: ({ node, node_id: id }) => `${node} (${id})` },
  started_at: { title: 'started', text: ({ started_at: at }) => at },
  ended_at: { title: 'ended', text: ({ ended_at: at }) => at },
  exit_code: {},
  usage: { value: ({ usage }) => usageText(usage) },
  // These fields appear in other rows, in the table of files, or only in JSON.
  attempt: [],
  node_id: [],
  image_sha256: [],
  inputs: [],
  outputs: [],
  stdout_sha256: [],
  envelope: [],
  public_key_pem: [],
  spec_salt: [],
});

const fileView = viewOf<{ role: string; path: string; sha256: string }>('path', {
  role: {},
  path: {},
  sha256: {},
});

const differenceView = viewOf<ComparisonView['differences'][number]>('name', {
  name: {},
  kind: { title: 'difference' },
});

function usageText(usage: ReceiptView['usage']): string | null {
  const { cpu_ms: cpuMs, memory_peak_bytes: peakBytes } = usage ?? {};
  const parts = [
    cpuMs !== undefined && `${formatDuration(cpuMs)} CPU time`,
    peakBytes !== undefined && `${formatSize(peakBytes)} peak memory`,
  ];
  return parts.filter(Boolean).join(', ') || null;
}

async function findReceipt(cli: Cli, taskOrFile: string): Promise<ReceiptView> {
  return isFile(taskOrFile) || taskOrFile.includes('/')
    ? await cli.request('GET /receipts/:sha256', { sha256: await sha256OfFile(taskOrFile) })
    : await cli.request('GET /tasks/:id/receipt', { id: taskOrFile });
}

/** A receipt covers a directory by the hashes of its archives, which name its files until they expire. */
async function inputsOf(
  cli: Cli,
  { task_id: id, inputs }: ReceiptView,
): Promise<ReceiptView['inputs']> {
  const task = await cli.request('GET /tasks/:id', { id });
  if ((task.spec?.sync ?? task.spec?.input_directories) === undefined) return inputs;
  try {
    const listed = await listInputs(await cli.client(), task);
    return listed.flatMap(({ path, sha256 }) => (sha256 === null ? [] : { path, sha256 }));
  } catch (error) {
    await cli.note(`muster: cannot list the files of its directory: ${errorText(error)}`);
    return inputs;
  }
}

export async function showReceipt(cli: Cli, [taskOrFile = '']: Arguments): Promise<void> {
  const receipt = await findReceipt(cli, taskOrFile);
  await cli.showOne(receiptView, receipt);
  if (cli.format !== 'table' || cli.quiet) return;
  await cli.out.write('\n');
  const files = [
    ...(await inputsOf(cli, receipt)).map((file) => ({ role: 'input', ...file })),
    ...receipt.outputs.map((file) => ({ role: 'output', ...file })),
    { role: 'stdout', path: '-', sha256: receipt.stdout_sha256 },
  ];
  await cli.showList(fileView, files, '');
}

export async function exportReceipt(
  cli: Cli,
  [taskOrFile = '']: Arguments,
  { into }: { readonly into?: string },
): Promise<void> {
  const {
    task_id: taskId,
    node_id: nodeId,
    envelope,
    ...receipt
  } = await findReceipt(cli, taskOrFile);
  const directory = into ?? `receipt-${taskId}`;
  const contents: Record<keyof typeof exportedNames, string | Buffer> = {
    envelope: `${JSON.stringify(envelope)}\n`,
    bundle: `${JSON.stringify(sigstoreBundle(envelope, nodeId))}\n`,
    publicKey: receipt.public_key_pem,
    signedBytes: signedBytes(Buffer.from(envelope.payload, 'base64')),
    signature: Buffer.from(envelope.signatures[0]?.sig ?? '', 'base64'),
  };
  const names: Readonly<Record<string, string>> = exportedNames;
  await prepareDirectory(directory, '--into');
  try {
    for (const [kind, content] of Object.entries(contents))
      await writeFile(join(directory, names[kind] ?? kind), content);
  } catch (error) {
    throw fileError(error, directory);
  }
  if (cli.format === 'json') await cli.writeJson({ task_id: taskId, directory });
  else await cli.out.write(`${directory}\n`);
}

/** Waits until a task has ended. The first Ctrl-C cancels the task, and the second exits at once. */
async function waitOrCancel(cli: Cli, id: string) {
  const client = await cli.client();
  let signal: NodeJS.Signals | undefined;
  const release = onInterrupt(cli.remoteCaller, (received) => {
    signal = received;
    release();
    printStatus(cli, `muster: cancelling ${id}; press Ctrl-C again to exit without waiting`);
    // If the request fails, the task continues, and so does the wait.
    client.request('POST /tasks/:id/cancel', { id }).catch(() => {});
  });
  printStatus(cli, `muster: waiting for task ${id}`);
  const task = await waitFor(client, id, Number.POSITIVE_INFINITY).finally(release);
  return { task, signal };
}

/** Repeats a task on another node. Returns 0 if the two results are identical, or else 1. */
export async function retryAndCompare(
  cli: Cli,
  id: string,
  changes: RetryChanges,
): Promise<number> {
  // Resolve a name now, because the new task gets the same name.
  const original = await cli.request('GET /tasks/:id', { id });
  const client = await cli.client();
  const submitted = await client.retryTask(original.id, { ...changes, elsewhere: true });
  const { task, signal } = await waitOrCancel(cli, submitted.id);
  const notice = endNotice(task);
  if (notice) await cli.note(notice);
  if (signal !== undefined) return signalExitCode(signal);
  const comparison = await cli.request('GET /tasks/:id/compare', {
    id: original.id,
    with: task.id,
  });
  const isEqual = comparison.differences.length === 0;
  if (cli.format === 'json' && !cli.quiet) await cli.writeJson(comparison);
  else {
    const runs = `${original.id} on ${original.node} and ${task.id} on ${task.node}`;
    if (cli.format === 'table' && !cli.quiet)
      await cli.out.write(`the results of ${runs} ${isEqual ? 'are identical' : 'differ'}\n`);
    if (!isEqual) await cli.showList(differenceView, comparison.differences, '');
  }
  return isEqual ? 0 : 1;
}
