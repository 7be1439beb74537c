/** Test fixtures for the cluster CA. */
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { AuthorityKeys, SigningAuthority } from '../../identity/ports.ts';
import { ClusterCa, type ClusterCaDeps } from '../controller.ts';
import { createAuthority, openAuthority } from '../x509/authority.ts';

/** In-memory CA keys by fingerprint. Like files, they survive a simulated restart. */
export class MemoryAuthorityKeys implements AuthorityKeys {
  readonly authorities = new Map<string, SigningAuthority>();
  readonly #clock: Clock;

  constructor(clock: Clock, first: SigningAuthority) {
    this.#clock = clock;
    this.authorities.set(first.fingerprint, first);
  }

  async create(): Promise<SigningAuthority> {
    const wallNow = () => this.#clock.wallNow();
    const domain = 'muster.internal';
    const files = await createAuthority({ clusterName: 'home', domain, wallNow: wallNow() });
    const authority = openAuthority({ ...files, domain, wallNow });
    this.authorities.set(authority.fingerprint, authority);
    return authority;
  }

  async destroyAllExcept(fingerprint: string): Promise<void> {
    for (const other of this.authorities.keys())
      if (other !== fingerprint) this.authorities.delete(other);
  }
}

const silent = { debug() {}, info() {}, warn() {}, error() {} };

/** Creates a `ClusterCa` whose callbacks do nothing unless `deps` overrides them. */
export function testClusterCa(
  deps: Pick<ClusterCaDeps, 'store' | 'clock' | 'cluster' | 'signing' | 'replaceAuthority'> &
    Partial<ClusterCaDeps>,
): ClusterCa {
  return new ClusterCa({
    log: silent,
    keys: new MemoryAuthorityKeys(deps.clock, deps.signing),
    hasUnmigratedNodes: () => false,
    follow: async () => {},
    notifyNodes: () => {},
    revokeCredentials: () => [],
    keyCount: () => 0,
    changeGossipKey: () => {},
    emitEvents: () => {},
    ...deps,
  });
}
