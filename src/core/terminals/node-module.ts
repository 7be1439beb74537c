/** Node module for terminals and forwarded TCP connections. */

import type { Terminals, WorkerDriver } from '../../execution/ports.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { LocalPorts } from '../../lib/ports/network.ts';
import type { ControllerClient } from '../../platform/link/ports.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import { connectToPort } from '../worker/node/hooks/host-ports.ts';
import type { Worker } from '../worker/node/worker.ts';
import { serveConnection } from './node/port-forwarding.ts';
import { NodeTerminals } from './node/terminals.ts';
import type { TicketListener } from './ports.ts';

export interface TerminalAdapters {
  readonly driver: WorkerDriver;
  readonly terminals: Terminals;
  readonly ownPorts: LocalPorts;
  listenForTicket(): Promise<TicketListener>;
}

interface TerminalsDeps {
  readonly client: ControllerClient;
  readonly worker: Worker;
  isLent(this: void): boolean;
}

export function terminalsModule(
  { log }: NodeContext,
  adapters: TerminalAdapters,
  { client, worker, isLent }: TerminalsDeps,
): NodeModule & { onLendingChanged(): void } {
  const terminals = new NodeTerminals({
    terminals: adapters.terminals,
    driver: adapters.driver,
    log,
    offersShell: () => !isLent(),
    dial: (terminalId) => client.openChannel('terminals', terminalId),
  });
  return {
    stop: () => terminals.stop(),
    onLendingChanged: () => terminals.closeRefusedShells(),
    linkHandlers: {
      terminal_request: (request) => terminals.serve(request),
      connection_request(request) {
        const dial = () => client.openChannel('connections', request.connection_id);
        const connect = () => connectToPort(worker, adapters, request);
        const { direct_host: host } = request;
        const direct =
          host === undefined ? null : { host, listen: () => adapters.listenForTicket() };
        void serveConnection(dial, connect, direct, request.confirm).catch((error: unknown) => {
          log.debug('a forwarded connection failed', { problem: toMusterError(error).message });
        });
      },
    },
  };
}
