/** Controller module for the cluster CA and its rotation. */

import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import type { Step } from '../../../platform/store/controller/collection.ts';
import type { Keys } from '../../accounts/controller/keys.ts';
import type { Events } from '../../events/controller.ts';
import type { Enrolment } from '../enrolment/controller/enrolment.ts';
import type { GossipKeyRotation } from '../gossip/controller.ts';
import type { AuthorityKeys, SigningAuthority } from '../identity/ports.ts';
import { ca as caEndpoints } from './api.ts';
import { ClusterCa, caOperations, type NodeList } from './controller.ts';

/** The CA that currently signs, and the keys of all CAs that the cluster trusts. */
export interface OpenAuthority {
  readonly signing: SigningAuthority;
  readonly keys: AuthorityKeys;
}

interface PkiDeps {
  readonly authority: OpenAuthority;
  readonly events: Events;
  readonly nodeDirectory: NodeList;
  /** Applies the current CAs to the local node. Never rejects. */
  followCa(): Promise<void>;
  later(): {
    readonly enrolment: Enrolment;
    readonly keys: Keys;
    /** See `ClusterCaDeps.revokeCredentials`. */
    revokeCredentials(): readonly Step[];
    readonly keyRotation: GossipKeyRotation;
    broadcastClusterInfo(): void;
    onCaChanged(): void;
  };
}

export function pkiModule(context: ControllerContext, deps: PkiDeps) {
  const { store, clock, log, cluster, node } = context;
  const { authority, events, nodeDirectory, followCa, later } = deps;
  const ca = new ClusterCa({
    store,
    clock,
    log,
    cluster,
    signing: authority.signing,
    keys: authority.keys,
    replaceAuthority: (replace) => later().enrolment.replaceAuthority(replace),
    hasUnmigratedNodes() {
      const { enrolment } = later();
      return nodeDirectory.list().some(({ id, state }) => {
        const isExpected = state !== 'offline' && state !== 'left';
        return isExpected && id !== node().id && !enrolment.usesCurrentCa(id);
      });
    },
    follow: followCa,
    notifyNodes() {
      later().broadcastClusterInfo();
      later().onCaChanged();
    },
    revokeCredentials: () => later().revokeCredentials(),
    keyCount: () => later().keys.list().length,
    changeGossipKey: () => later().keyRotation.begin(),
    emitEvents: (all) => events.record(all),
  });
  const module: ControllerModule = {
    start: () => ca.start(),
    stop: () => ca.stop(),
    addEndpoints: (endpoints) =>
      endpoints.add(caEndpoints, caOperations({ ...later(), nodeDirectory, ca })),
  };
  return { ...module, ca };
}
