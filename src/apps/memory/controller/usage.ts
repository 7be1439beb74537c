/** Collects the usage and the request counters of all memory servers, for node lists and metrics. */

import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { NodeStatus } from '../../../core/scheduler/node-status.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { LinkResponse } from '../../../platform/link/model/messages.ts';

/** A node that does not respond within this time is left out. */
const reportTimeoutMs = 3000;

/** The report of one memory server. A node has separate servers for main memory and GPU memory. */
export type MemoryReport = LinkResponse<'memory_usage_request'> & {
  readonly node: NodeStatus;
  readonly isGpu: boolean;
};

interface UsageDeps {
  readonly nodeDirectory: NodeDirectory;
  readonly links: Pick<Links, 'request'>;
  readonly clock: Clock;
}

/** Returns the reports of the online nodes that lend memory, ordered by node name. Never rejects. */
export async function memoryReports(
  { nodeDirectory, links, clock }: UsageDeps,
  { includesGpus }: { readonly includesGpus: boolean },
): Promise<readonly MemoryReport[]> {
  const { promise: timeout, resolve } = Promise.withResolvers<null>();
  const cancel = clock.after(reportTimeoutMs, () => resolve(null));
  const request = async (node: NodeStatus, isGpu: boolean) => {
    const response = links.request(node.id, 'memory_usage_request', { is_gpu: isGpu });
    const report = await Promise.race([response.catch(() => null), timeout]);
    return report === null || report.port === 0 ? [] : [{ ...report, node, isGpu }];
  };
  const reports = nodeDirectory
    .list()
    .filter(({ state }) => state === 'online')
    .toSorted((a, b) => compareNames(a.name, b.name))
    .flatMap((node) => [
      request(node, false),
      ...(includesGpus && node.gpus.length > 0 ? [request(node, true)] : []),
    ]);
  return (await Promise.all(reports).finally(cancel)).flat();
}
