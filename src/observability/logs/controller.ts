import { findNode } from '../../cluster/nodes/controller.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { NodeLog } from '../../lib/ports/log.ts';
import type { KnownCaller } from '../../platform/http/api/caller.ts';
import type { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import type { Logs } from '../../tasks/controller/logs/logs.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import { type LogLinesWanted, type LogLineView, parseLogLine } from './model/log-line.ts';

/** Who takes the lines of a log, until the signal aborts. */
export interface LogLineReader {
  /** Called once, when nothing stands in the way any more. */
  begun(): void;
  emit(line: LogLineView): Promise<void>;
  readonly signal: AbortSignal;
}

/** The log of the daemon that answers. It tells addresses and paths: operators read it. */
export class OwnLogOperations {
  readonly #nodeLog: NodeLog;

  constructor(nodeLog: NodeLog) {
    this.#nodeLog = nodeLog;
  }

  async read(wanted: LogLinesWanted, { begun, emit, signal }: LogLineReader): Promise<void> {
    begun();
    for await (const line of this.#nodeLog.read(wanted, signal)) await emit(line);
  }
}

/** The logs of all daemons. */
export class NodeLogOperations {
  readonly #deps: {
    readonly queue: Queue;
    readonly logs: Logs;
    readonly places: CallerQuota;
    readonly ownId: string;
  };
  readonly own: OwnLogOperations;

  constructor(deps: {
    readonly queue: Queue;
    readonly logs: Logs;
    readonly nodeLog: NodeLog;
    node(): { readonly id: string };
    /** For all who read logs. */
    readonly places: CallerQuota;
  }) {
    this.#deps = { ...deps, ownId: deps.node().id };
    this.own = new OwnLogOperations(deps.nodeLog);
  }

  /** Rejects with NOT_FOUND, UNAVAILABLE (it is not connected, or does not answer). */
  async read(
    caller: KnownCaller,
    nameOrId: string,
    wanted: LogLinesWanted,
    reader: LogLineReader,
  ): Promise<void> {
    const { queue, logs, places, ownId } = this.#deps;
    const { id } = findNode(queue, nameOrId);
    if (id === ownId) return await this.own.read(wanted, reader);
    await places.during(caller, () => readNodeLog(logs, id, wanted, reader));
  }
}

/**
 * Hands every line of a node's log to `emit`, one after the other, as the node sends them. Resolves when
 * the node ended them; rejects as `Logs.receive` does, and with UNAVAILABLE: it is not connected.
 */
async function readNodeLog(
  logs: Logs,
  nodeId: string,
  { sinceMs, ...wanted }: LogLinesWanted,
  { begun, emit, signal }: LogLineReader,
): Promise<void> {
  const since = sinceMs === null ? {} : { since_ms: sinceMs };
  const ask = (id: string) =>
    ({ message_type: 'node_log_request', data: { stream_id: id, ...wanted, ...since } }) as const;
  let rest = '';
  let hasBegun = false;
  let leftBytes = wanted.follow ? Infinity : limits.logBytesShownMax;
  const decoder = new TextDecoder();
  await logs.receive(nodeId, ask, signal, async (piece) => {
    if (!hasBegun) begun();
    hasBegun = true;
    leftBytes -= piece.length;
    if (leftBytes < 0) throw tooMuch(nodeId);
    const lines = (rest + decoder.decode(piece, { stream: true })).split('\n');
    rest = lines.pop() ?? '';
    // It is another machine's word: what does not fit is dropped.
    if (rest.length > limits.logLineBytesMax) rest = '';
    for (const text of lines) {
      const line = text.length > limits.logLineBytesMax ? null : parseLogLine(text);
      if (line !== null) await emit(line);
    }
  });
}

function tooMuch(nodeId: string): MusterError {
  return new MusterError('UNAVAILABLE', 'the node sent more of its log than can be shown at once', {
    details: `node ${nodeId}, more than ${limits.logBytesShownMax} bytes`,
    suggestion: 'ask for fewer lines, or follow the log',
  });
}
