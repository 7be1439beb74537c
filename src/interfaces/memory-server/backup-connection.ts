/** The connection over which a primary replicates a region to its backup. */

import type { MemoryAccessView } from '../../apps/memory/api.ts';
import { commands, type Handle, memoryErrors } from '../../apps/memory/model/frames.ts';
import type { BackupEvents, BackupTransport } from '../../apps/memory/model/replication.ts';
import type { MemoryClient } from '../../client/memory-client.ts';

/** A backup that is silent for this long is considered failed. */
const silenceTimeoutMs = 4000;
/**
 * Size limit for a response, which is only an acknowledgement or an error. There may be a thousand
 * connections, each buffering a partial response.
 */
const responseBytesMax = 4096;

/**
 * Connects to the node that will hold a region's backup.
 * @param access Resolves with a `MemoryAccessView` as JSON, or with a code from `memoryErrors`.
 */
export function connectBackup(
  handle: Handle,
  access: Promise<string | number>,
  events: BackupEvents,
): BackupTransport {
  let client: MemoryClient | null = null;
  let isClosed = false;
  const close = (code: number) => {
    if (isClosed) return;
    isClosed = true;
    client?.close();
    events.closed(code);
  };
  const open = async () => {
    const result = await access;
    if (typeof result === 'number') {
      close(result);
      return;
    }
    // The daemon passes on the controller's response as JSON.
    const target = JSON.parse(result) as MemoryAccessView;
    // Loaded lazily, because most nodes never replicate a region.
    const { MemoryClient: Client } = await import('../../client/memory-client.ts');
    const opened = await Client.open(target, silenceTimeoutMs, responseBytesMax);
    if (isClosed) opened.close();
    else {
      client = opened;
      events.opened(target.node_id);
    }
  };
  void open().catch(() => close(memoryErrors.TIMEOUT));
  return {
    send: (payload) => {
      client?.request(commands.COPY, handle, payload).then(
        () => isClosed || events.confirmed(),
        () => close(memoryErrors.NOMEM),
      );
    },
    close: () => close(memoryErrors.NETWORK),
  };
}
