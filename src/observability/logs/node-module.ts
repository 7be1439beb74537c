/** Node module that streams the daemon's log to the controller on request. */
import { Readable } from 'node:stream';
import { toMusterError } from '../../lib/errors.ts';
import { type LogLinesQuery, logLineJson } from '../../lib/log-line.ts';
import type { NodeLog } from '../../lib/ports/log.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { ControllerFiles } from '../../platform/link/ports.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';

export function nodeLogModule(
  { nodeLog, log }: NodeContext,
  { client }: { readonly client: Pick<ControllerFiles, 'sendOutput'> },
): NodeModule {
  const stopping = new AbortController();

  /** Sends JSON lines until the reader disconnects or the module stops. Never rejects. */
  async function send({
    stream_id: streamId,
    since_ms: sinceMs,
    request_id: requestId,
    ...request
  }: DataOf<'node_log_request'>): Promise<void> {
    const filter = {
      ...request,
      sinceMs: sinceMs ?? null,
      ...(requestId !== undefined && { requestId }),
    };
    const body = Readable.from(jsonLines(nodeLog, filter, stopping.signal));
    try {
      await client.sendOutput(streamId, body, 0);
    } catch (error) {
      // Log only at debug level, because the reader has either disconnected or will retry.
      log.debug('the log could not be sent', { problem: toMusterError(error).message });
    } finally {
      body.destroy();
    }
  }

  return {
    stop: () => stopping.abort(),
    linkHandlers: { node_log_request: (request) => void send(request) },
  };
}

async function* jsonLines(
  nodeLog: NodeLog,
  filter: LogLinesQuery,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  // Send an empty line first, so that the reader knows at once that the stream is open.
  yield Buffer.from('\n');
  for await (const line of nodeLog.read(filter, signal)) {
    yield Buffer.from(`${logLineJson(line)}\n`);
  }
}
