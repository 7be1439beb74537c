import type { MemoryClient } from '../../client/memory-client.ts';
import type { MemoryAccessView } from '../api.ts';
import { commands, type Handle, memoryErrors } from '../model/frames.ts';
import type { BackupEvents, BackupWire } from '../model/replication.ts';

/** A machine that is silent for so long is taken for gone. */
const silentMs = 4000;
/** It confirms, or says why not. There may be a thousand of them, and what they begin to say is kept. */
const answerBytesMax = 4096;

/**
 * Connects with a machine that is to have a region, too.
 * @param access the way there, as JSON, or why there is none: a code of `memoryErrors`
 */
export function connectBackup(
  handle: Handle,
  access: Promise<string | number>,
  events: BackupEvents,
): BackupWire {
  let client: MemoryClient | null = null;
  let isClosed = false;
  const close = (code: number) => {
    if (isClosed) return;
    isClosed = true;
    client?.close();
    events.closed(code);
  };
  const open = async () => {
    const way = await access;
    if (typeof way === 'number') {
      close(way);
      return;
    }
    // The daemon of this node has it from the cluster.
    const there = JSON.parse(way) as MemoryAccessView;
    // Most machines never need it.
    const { MemoryClient: Client } = await import('../../client/memory-client.ts');
    const opened = await Client.open(there, silentMs, answerBytesMax);
    if (isClosed) opened.close();
    else {
      client = opened;
      events.opened(there.node_id);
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
