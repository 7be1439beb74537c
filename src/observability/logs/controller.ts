/**
 * The endpoints that read daemon logs, either locally or from another node over its control link.
 */

import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { Logs } from '../../core/tasks/controller/logs/logs.ts';
import { MusterError } from '../../lib/errors.ts';
import { type LogLinesQuery, type LogLineView, parseLogLine } from '../../lib/log-line.ts';
import type { NodeLog } from '../../lib/ports/log.ts';
import type { AuthenticatedCaller } from '../../platform/http/api/caller.ts';
import type { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import { observabilityLimits } from '../limits.ts';

/** Receives log lines until the signal aborts. */
export interface LogLineReader {
  /** Called once, when the request has been accepted. */
  onAccepted(): void;
  emit(line: LogLineView): Promise<void>;
  readonly signal: AbortSignal;
}

/**
 * Reads this daemon's log. The log contains addresses and paths, so it requires the admin role.
 */
export class LocalLogOperations {
  readonly #nodeLog: NodeLog;

  constructor(nodeLog: NodeLog) {
    this.#nodeLog = nodeLog;
  }

  async read(query: LogLinesQuery, { onAccepted, emit, signal }: LogLineReader): Promise<void> {
    onAccepted();
    for await (const line of this.#nodeLog.read(query, signal)) await emit(line);
  }
}

/** Reads the log of any node's daemon. */
export class NodeLogOperations {
  readonly #deps: {
    readonly nodeDirectory: NodeDirectory;
    readonly logs: Logs;
    readonly readerQuota: CallerQuota;
    readonly ownId: string;
  };
  readonly own: LocalLogOperations;

  constructor(deps: {
    readonly nodeDirectory: NodeDirectory;
    readonly logs: Logs;
    readonly nodeLog: NodeLog;
    node(): { readonly id: string };
    /** The quota shared by all log readers. */
    readonly readerQuota: CallerQuota;
  }) {
    this.#deps = { ...deps, ownId: deps.node().id };
    this.own = new LocalLogOperations(deps.nodeLog);
  }

  /**
   * Rejects with NOT_FOUND, or with UNAVAILABLE if the node is disconnected or does not respond.
   */
  async read(
    caller: AuthenticatedCaller,
    nameOrId: string,
    query: LogLinesQuery,
    reader: LogLineReader,
  ): Promise<void> {
    const { nodeDirectory, logs, readerQuota, ownId } = this.#deps;
    const { id } = nodeDirectory.find(nameOrId);
    if (id === ownId) return await this.own.read(query, reader);
    await readerQuota.withSlot(caller, () => readNodeLog(logs, id, query, reader));
  }
}

/**
 * Requests a node's log and passes each line to `emit` in order. Resolves when the node ends the
 * stream. Rejects with the errors of `Logs.receive`, or with UNAVAILABLE if the node is not
 * connected.
 */
export async function readNodeLog(
  logs: Logs,
  nodeId: string,
  { sinceMs, requestId, ...query }: LogLinesQuery,
  { onAccepted, emit, signal }: LogLineReader,
): Promise<void> {
  const filter = {
    ...(sinceMs !== null && { since_ms: sinceMs }),
    ...(requestId !== undefined && { request_id: requestId }),
  };
  const requestFor = (id: string) =>
    ({ message_type: 'node_log_request', data: { stream_id: id, ...query, ...filter } }) as const;
  let rest = '';
  let hasBegun = false;
  let remainingBytes = query.follow ? Infinity : observabilityLimits.logFetchBytesMax;
  const decoder = new TextDecoder();
  await logs.receive(nodeId, requestFor, signal, async (chunk) => {
    if (!hasBegun) onAccepted();
    hasBegun = true;
    remainingBytes -= chunk.length;
    if (remainingBytes < 0) throw logTooLargeError(nodeId);
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n');
    rest = lines.pop() ?? '';
    // The node's data is untrusted: drop oversized and malformed lines.
    if (rest.length > observabilityLimits.logLineBytesMax) rest = '';
    for (const text of lines) {
      const line = text.length > observabilityLimits.logLineBytesMax ? null : parseLogLine(text);
      if (line !== null) await emit(line);
    }
  });
}

function logTooLargeError(nodeId: string): MusterError {
  return new MusterError('UNAVAILABLE', 'the log output from the node exceeds the size limit', {
    details: `node ${nodeId} sent more than ${observabilityLimits.logFetchBytesMax} bytes`,
    suggestion: 'request fewer lines, or follow the log',
  });
}
