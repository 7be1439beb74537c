/** Node module that renews the node's certificate and follows CA rotations. */

import type { ControllerAddress } from '../../../domain/cluster/join-messages.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import { type Certifier, NodeCertificate } from './node.ts';

interface PkiDeps {
  /** Null if the controller runs on another machine. */
  controller(): Certifier | null;
  certifyProvisionally(requestPem: string): Promise<string | null>;
  /** Null if this node has no control link. */
  link(): { readonly link: LinkClient; isConnected(): boolean } | null;
  controllers(): readonly ControllerAddress[];
  /** Called when the node's certificate or its trusted CAs have changed. */
  changed(isNewCertificate: boolean): void;
}

export function pkiModule(context: NodeContext, deps: PkiDeps) {
  const certificate = new NodeCertificate(context, {
    ...deps,
    link() {
      const current = deps.link();
      return (
        current && {
          isConnected: current.isConnected(),
          renew: async (request) => (await current.link.request('renew', request)).certificate_pem,
        }
      );
    },
  });
  const module: NodeModule = { start: () => certificate.start(), stop: () => certificate.stop() };
  return { ...module, certificate };
}
