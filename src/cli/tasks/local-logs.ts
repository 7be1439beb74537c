/** Reads the output of the replicas on the local node while no controller is reachable. */
import { setTimeout as delay } from 'node:timers/promises';
import type { OutputStreamName } from '../../core/tasks/api/logs.ts';
import type { LocalReplicaView } from '../../core/worker/api.ts';
import { toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';

/** Poll interval while following a log. */
const pollMs = 500;

/**
 * Returns the matching replicas on the local node if their logs cannot be read through a controller, and
 * prints their state. Otherwise returns an empty list.
 */
export async function replicasWithoutController(
  cli: Cli,
  isMatch: (replica: LocalReplicaView) => boolean,
): Promise<readonly LocalReplicaView[]> {
  if (!(await cli.isLocal())) return [];
  // Only the owner of the node may use this endpoint.
  const local = await (await cli.localClient()).request('GET /node/replicas').catch(() => null);
  const replicas = local?.replicas.filter(isMatch) ?? [];
  const [first] = replicas;
  if (first === undefined) return [];
  // The control link notices a dead controller only after several heartbeats, so test it directly.
  const isReachable = await cli.request('GET /tasks/:id', { id: first.task_id }).then(
    () => true,
    (error: unknown) => !['UNAVAILABLE', 'TIMEOUT'].includes(toMusterError(error).code),
  );
  if (isReachable) return [];
  await cli.note('no controller is reachable; showing only the replicas on this node');
  for (const { task_id: id, state, reason } of replicas)
    if (reason !== null) await cli.note(printable(`replica ${id} is ${state}: ${reason}`));
  return replicas;
}

interface LocalLogQuery {
  readonly id: string;
  readonly stream: OutputStreamName;
  readonly tailBytes?: number;
}

/** Reads one chunk. `end` is the offset at which the next chunk starts. */
async function readLocalChunk(cli: Cli, { id, stream, tailBytes }: LocalLogQuery, offset = 0) {
  const tail = tailBytes !== undefined && { tail_bytes: tailBytes };
  const chunk = await (await cli.localClient()).request('GET /node/replicas/:id/output', {
    id,
    stream,
    offset,
    ...tail,
  });
  const bytes = Buffer.from(chunk.base64, 'base64');
  return { bytes, end: chunk.offset + bytes.length };
}

/** Reads the last `tailBytes` of a stream. `end` is the offset after them. */
export async function readLocalTail(cli: Cli, query: LocalLogQuery, tailBytes: number) {
  let chunk = await readLocalChunk(cli, { ...query, tailBytes });
  const chunks = [chunk.bytes];
  for (
    const goal = chunk.end - chunk.bytes.length + tailBytes;
    chunk.bytes.length > 0 && chunk.end < goal;
  ) {
    chunk = await readLocalChunk(cli, query, chunk.end);
    chunks.push(chunk.bytes);
  }
  return { bytes: Buffer.concat(chunks), end: chunk.end };
}

/** Copies a stream of a local replica to the same stream of this process. */
export async function copyLocalLog(
  cli: Cli,
  query: LocalLogQuery,
  { follow, offset = 0 }: { readonly follow: boolean; readonly offset?: number },
): Promise<void> {
  const output = query.stream === 'stderr' ? cli.err : cli.out;
  for (let at = offset; ;) {
    const { bytes, end } = await readLocalChunk(cli, query, at);
    at = end;
    if (bytes.length > 0) await output.writeTaskOutput(bytes);
    else if (follow) await delay(pollMs);
    else return;
  }
}
