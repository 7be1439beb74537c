/** Issues certificates for services from the cluster CA. */

import type { Authority } from '../../../cluster/membership/identity/ports.ts';
import { lanNames } from '../../../domain/cluster/certificates.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { MusterError } from '../../../lib/errors.ts';
import { isLoopback } from '../../../lib/ip-address.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { LanProbe } from '../../../lib/ports/network.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';

/**
 * How long the controller caches whether another host on the LAN uses a service's host name. A
 * check takes one second, and all nodes share its result.
 */
const namesCacheMs = 10 * 60_000;

interface ServiceCertificatesDeps {
  readonly authority: Authority;
  readonly clock: Clock;
  readonly lanProbe: LanProbe;
  /** The current members of the cluster. */
  nodes(): readonly Pick<NodeRecord, 'name' | 'addresses'>[];
  isService(name: string): boolean;
}

/** Issues the certificates that gateways present for services. */
export class ServiceCertificates {
  readonly #deps: ServiceCertificatesDeps;
  readonly #names = new Map<string, { readonly at: number; readonly names: Promise<string[]> }>();

  constructor(deps: ServiceCertificatesDeps) {
    this.#deps = deps;
  }

  /**
   * Signs a gateway's certificate signing request for a service. Rejects with NOT_FOUND for an
   * unknown service, CONFLICT if a node has the same name, and INVALID_ARGUMENT for an invalid
   * request.
   */
  async certify({ name, csr_pem: request }: DataOf<'certify_service'>) {
    const { authority, nodes, isService } = this.#deps;
    if (!isService(name)) throw new MusterError('NOT_FOUND', `service ${name} not found`);
    // Reject a service that is named like a node, because it would share a host name, and therefore
    // cookies, with that node's console.
    if (nodes().some((node) => node.name === name)) {
      throw new MusterError(
        'CONFLICT',
        `service name ${name} conflicts with a node of the same name`,
        {
          suggestion: 'rename the service',
        },
      );
    }
    const names = await this.#freeNames(name);
    const issued = await authority.issue(request, { nodeId: null, name, names, addresses: [] });
    return { certificate_pem: issued.pem };
  }

  /**
   * Returns the service's host names, except those that resolve to a host outside the cluster, such
   * as a printer. A certificate for such a name could impersonate that host to browsers that trust
   * the cluster CA.
   */
  #freeNames(service: string): Promise<string[]> {
    const { clock, lanProbe, nodes } = this.#deps;
    const now = clock.now();
    for (const [name, { at }] of this.#names) if (now - at > namesCacheMs) this.#names.delete(name);
    const cached = this.#names.get(service);
    if (cached !== undefined) return cached.names;
    const find = async (): Promise<string[]> => {
      const names = lanNames(service, lanProbe.domain());
      const owners = await Promise.all(names.map((name) => lanProbe.resolveName(name)));
      const clusterAddresses = new Set(nodes().flatMap(({ addresses }) => addresses));
      // A loopback address comes from the hosts file of the controller, and refers to the controller itself.
      const free = names.filter((_name, at) =>
        owners[at]?.every((owner) => clusterAddresses.has(owner) || isLoopback(owner)),
      );
      return [...free, `${service}.localhost`];
    };
    const names = find();
    this.#names.set(service, { at: now, names });
    return names;
  }
}
