/**
 * The process that runs `muster map --share` on the node of the share. It is an ordinary task: its sandbox
 * has the batch's directories as mounts, and its token can run only this batch.
 */
import { connectAsAttempt } from '../../../client/attempt-client.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { ownDirectoryIn } from '../../../client/own-directory.ts';
import { retryWhileUnavailable } from '../../../client/reconnecting.ts';
import type { AttemptAccess } from '../../../domain/tasks/attempt-token.ts';
import { mountPointOf } from '../../../domain/tasks/share-batch.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';
import { Cli } from '../../cli.ts';
import { currentProcessContext, type Environment, onInterrupt } from '../../environment.ts';
import { signalExitCode } from '../../tasks/notices.ts';
import { ShareRun } from './share-run.ts';

/** Notices of outages that are closer together than this are omitted. */
const outageGapMs = 60_000;
/** After its first request, a coordinator waits for the controller without a limit. */
const firstContactMs = 120_000;

class CoordinatorCli extends Cli {
  readonly #client: MusterClient;

  constructor(env: Environment, client: MusterClient) {
    super({ ...currentProcessContext(null), env }, { format: 'table', quiet: false, color: false });
    this.#client = client;
  }

  override async client(): Promise<MusterClient> {
    return this.#client;
  }
}

function hasOnlyLoopback(access: string): boolean {
  // An attempt hook of the node has written this value.
  const { servers } = JSON.parse(access) as AttemptAccess;
  return servers.every((server) => /^https:\/\/(127\.|\[::1\]|localhost:)/.test(server));
}

function explainLoopback(error: unknown): never {
  if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
  throw new MusterError(
    'UNAVAILABLE',
    'the sandbox of the batch cannot reach a controller on loopback',
    {
      suggestion: 'let the controller listen on an address of the network',
    },
  );
}

/** Resolves with the exit code. */
export async function main(_args: readonly string[], env: Environment): Promise<number> {
  const { MUSTER_BATCH_API: access, MUSTER_TASK: id = '' } = env;
  if (access === undefined) throw new Error('only a node can start the coordinator of a batch');
  let lastOutageMs = Number.NEGATIVE_INFINITY;
  const onOutage = ({ message }: MusterError) => {
    if (performance.now() - lastOutageMs > outageGapMs)
      void cli.note(`muster: ${printable(message)}; reconnecting …`).catch(() => {});
    lastOutageMs = performance.now();
  };
  const client = connectAsAttempt(access, { onOutage });
  let cli = new CoordinatorCli(env, client);
  const stopping = new AbortController();
  // Closing the client ends the downloads, after which the saved results are recorded.
  onInterrupt(null, () => {
    stopping.abort();
    void client.close();
  });
  try {
    const read = () => client.request('GET /tasks/:id', { id });
    const task = hasOnlyLoopback(access)
      ? await retryWhileUnavailable(read, id, 0).catch(explainLoopback)
      : await retryWhileUnavailable(read, id, firstContactMs);
    // The wire type is a read-only TaskSpec.
    const spec = task.spec as TaskSpec | undefined;
    const batch = spec?.share_batch;
    if (!spec || !batch) throw new MusterError('NOT_FOUND', `the task ${id} has no batch`);
    const destination = mountPointOf(batch.destination ?? batch.directory);
    // The plan of a job array must outlast this attempt.
    const cache = `${destination}/${ownDirectoryIn(destination)}/cache`;
    cli = new CoordinatorCli({ ...env, XDG_CACHE_HOME: cache }, client);
    return await new ShareRun(cli, client, spec, batch, stopping.signal).run();
  } catch (error) {
    if (stopping.signal.aborted) return signalExitCode('SIGTERM');
    const { suggestion } = toMusterError(error);
    await cli.note(printable(`muster: ${errorText(error)}${suggestion ? `; ${suggestion}` : ''}`));
    return 1;
  }
}
