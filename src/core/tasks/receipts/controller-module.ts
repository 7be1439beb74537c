/** Controller module for receipts and for reusing results. */

import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import { receipts as receiptEndpoints } from './api.ts';
import { type ReceiptDeps, ReceiptOperations } from './controller/operations.ts';
import { Reuse, type ReuseDeps } from './controller/reuse.ts';

type Deps = Pick<ReceiptDeps, 'access' | 'tasks' | 'enrolment'> &
  Pick<ReuseDeps, 'accountOf' | 'fileSize' | 'receivedSha256' | 'onLookup'> & {
    readonly links: Links;
  };

export function receiptsModule({ store, clock, log }: ControllerContext, deps: Deps) {
  async function softwareChangedAt(nodeId: string): Promise<number> {
    const { links } = deps;
    if (!links.get(nodeId)) return 0;
    return (await links.request(nodeId, 'software_request', {})).changed_at_ms;
  }
  const reuse = new Reuse({
    ...deps,
    store,
    clock,
    log,
    softwareChangedAt,
    nodeOf: (id) => deps.enrolment.node(id),
  });
  const operations = new ReceiptOperations({ ...deps, store, clock });
  const module: ControllerModule = {
    start: () => reuse.start(),
    stop: () => reuse.stop(),
    addEndpoints: (endpoints) => endpoints.add(receiptEndpoints, operations.endpoints),
  };
  return { ...module, reuse };
}
