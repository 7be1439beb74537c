/** Holds the last status of each node's gateway. */

import type { Links } from '../../../platform/link/controller/links.ts';
import { type PublishedPort, publishedPortKey } from '../model/routes.ts';
import { type GatewayStatus, isPortFailure, type PortStatus } from '../model/status.ts';

export class GatewayStatuses {
  readonly #links: Pick<Links, 'get' | 'maySend'>;
  readonly #byNode = new Map<string, GatewayStatus>();

  constructor(links: Pick<Links, 'get' | 'maySend'>) {
    this.#links = links;
  }

  /** The statuses of the connected nodes, by node id. */
  get all(): ReadonlyMap<string, GatewayStatus> {
    for (const nodeId of this.#byNode.keys())
      if (this.#links.get(nodeId) === undefined) this.#byNode.delete(nodeId);
    return this.#byNode;
  }

  set(nodeId: string, status: GatewayStatus): void {
    this.#byNode.set(nodeId, status);
  }

  /** Has the gateways try the ports again, and forgets their earlier failures. See `retry_ports`. */
  retryPorts(ports: PublishedPort[], liftsGuard: boolean): void {
    if (ports.length === 0) return;
    const keys = new Set(ports.map(publishedPortKey));
    const retried = (one: PortStatus): PortStatus =>
      isPortFailure(one.state) && keys.has(publishedPortKey(one))
        ? { ...one, state: 'opening' }
        : one;
    const data = { ports, lifts_guard: liftsGuard };
    for (const [nodeId, status] of this.all) {
      if (!this.#links.maySend(nodeId, 'retry_ports')) continue;
      this.#links.get(nodeId)?.send({ message_type: 'retry_ports', data });
      this.set(nodeId, { ...status, ports: status.ports.map(retried) });
    }
  }
}
